/**
 * A replicated log: what a member asks of Raft or Paxos. The protocols know members by name alone, and a name is looked up
 * for each connection, so a member may come back at another address.
 */
import { ClosedError, ConfigurationError } from '../../../../core/errors/errors.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import type { Disk } from '../../../../core/runtime/disk.ts'
import type { Protocol } from '../protocol.ts'
import type { GroupPeers, LogPort } from './group-peers.ts'
import type { Replica } from './replica.ts'

export interface LogOptions {
  readonly node: HoldfastNode
  readonly peers: GroupPeers
  readonly replica: Replica
  readonly disk: Disk
  readonly folder: string
  readonly founders: readonly string[]
  readonly bootstrap: Protocol['bootstrap']
  readonly groupId: string
  /** The group, for messages. */
  readonly subject: string
  /** A tenth as many entries are kept after a snapshot, for slow members. */
  readonly snapshotEveryEntries: number
  readonly electionMs: number
  readonly heartbeatMs: number
  /** The time limit of one attempt. */
  readonly timeoutMs: number
}

export interface ReplicatedLog {
  /** Where it listens, if it has a port of its own. */
  readonly port?: LogPort
  /** Appends the entry at most once. It resolves when this member's replica has it. */
  append(entry: Uint8Array): Promise<void>
  /** Resolves when this member's replica has all that was committed before the call. */
  barrier(): Promise<void>
  /** Only on the leader. */
  changeMembers(members: readonly string[]): Promise<void>
  status(): LogStatus
  /** Whether the log has ever had an entry. Only Raft implements it. */
  hasLog?(): boolean
  /** Resolves with the reason when the log stops. A `ClosedError` is a normal stop. */
  readonly stopped: Promise<Error>
  close(): Promise<void>
}

export interface LogStatus {
  readonly leader: string | undefined
  readonly members: readonly string[]
  readonly retired: readonly string[]
  /** A change of members has begun and is not final. */
  readonly isChanging: boolean
  /** The entries that no snapshot has replaced. */
  readonly entries: number
}

export function toStopError({
  kind,
  error,
}: {
  readonly kind: string
  readonly error?: unknown
}): Error {
  if (error !== undefined) return error as Error
  if (kind !== 'lost-disk') return new ClosedError(`this member of the group was ${kind}`)
  return new ConfigurationError(
    'this member has lost its folder, and with it its votes; give the process a new name, and add that by changeMembers',
  )
}
