/**
 * The state that the members of a cluster replicate.
 */
import type { ClientSessions } from '../../../protocols/sessions/sessions.ts'
import type { Keyspace } from './keyspace.ts'
import type { OrderedMap } from './ordered-map.ts'

export interface MachineState {
  clusterId: string
  timeMs: number
  /** How far the wall clocks of leaders were ahead of `timeMs`, at most. */
  wallOffsetMs: number
  /**
   * The last token, incarnation or version of any namespace. It starts at the wall clock × 1,024, so it also grows from
   * one store to the next.
   */
  lastNumber: bigint
  /** The term from which stamps are accepted. */
  clockTerm: number
  /** Where clients reach each member that ever led. */
  readonly doors: Map<string, string>
  readonly sessions: ClientSessions<string>
  readonly keyspaces: OrderedMap<Keyspace>
  restoring: PendingRestore | undefined
}

/** A restore in progress. It is replicated, because a member may restart before it ends. */
export interface PendingRestore {
  readonly id: string
  readonly texts: readonly string[]
}
