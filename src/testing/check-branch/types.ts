/**
 * The public types of `checkBranch`.
 */
import type { BranchProtocol, RemoteBranch } from '../../core/primitives/remote-branch/types.ts'

export interface CheckBranchOptions<Input> {
  /** The participant to test, from `remoteBranch`. */
  readonly remote: RemoteBranch<Input>
  /** The protocol that the participant implements. */
  readonly protocol: BranchProtocol
  /** Every branch gets this input. The service must be able to apply it ten times. */
  readonly input: NoInfer<Input>
  /**
   * Returns the committed data that the operations change, such as `{ free, held, sold }`. An undo must restore it, so
   * omit timestamps and logs.
   */
  read(): unknown
  /**
   * The time limit of a request, and of repeats after a 425. 1 to 3_600_000.
   * @defaultValue 10_000
   */
  readonly timeoutMs?: number
}

export interface BranchViolation {
  /** The guide to unit tests explains each kind. */
  readonly kind:
    | 'repeat'
    | 'empty-rollback'
    | 'hanging'
    | 'race'
    | 'incomplete-undo'
    | 'no-effect'
    | 'early-commit'
    | 'response'
  /** The requests, their responses, and what `read` returned. */
  readonly message: string
  /** The transaction, to find it in the service's logs. */
  readonly gid: string
}

export interface BranchReport {
  readonly violations: readonly BranchViolation[]
  /** Checks that could not be made, with the reason. */
  readonly skipped: readonly string[]
}
