/**
 * The parsed arguments of the `holdfast cluster` commands.
 */
import type { ClusterCredentials } from '../../../drivers/cluster/credentials.ts'

/** The credentials and the output format. */
export interface ClusterAccess {
  readonly credentials: ClusterCredentials
  readonly asJson: boolean
}

export interface OperatorRequest extends ClusterAccess {
  /** Seed addresses, through which the other members are discovered. */
  readonly members: readonly string[]
  readonly operands: readonly string[]
  /** For a backup: the folder of a stopped member, instead of `members`. */
  readonly folder?: string | undefined
  readonly waits: boolean
  readonly force: boolean
  readonly voters: readonly string[]
  readonly learners: readonly string[]
}
