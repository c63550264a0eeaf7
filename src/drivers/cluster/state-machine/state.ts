/**
 * The state that the members of a cluster replicate.
 */
import type { ClientSessions } from '../../../core/protocols/sessions/sessions.ts'
import type { Keyspace } from './keyspace.ts'
import type { OrderedMap } from './ordered-map.ts'

/** The part of the state that precedes the tables in a snapshot. */
export interface MachineHeader
  extends Pick<MachineState, 'clusterId' | 'timeMs' | 'wallOffsetMs' | 'lastNumber' | 'clockTerm'> {
  readonly doors: readonly (readonly [id: string, address: string])[]
}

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
  /** The number of pieces so far. */
  pieces(): number
  add(text: string): void
  /** @throws {CorruptDataError} The pieces are not a whole backup. @throws {FormatTooNewError} */
  end(): { readonly machine: MachineHeader; readonly keyspaces: ReadonlyMap<string, Keyspace> }
  /** Frees what was loaded, because the cluster was written to and the restore cannot end any more. */
  abandon(): void
  sizeBytes(): number
  /** The pieces for a snapshot. Later pieces do not affect them. */
  texts(): Iterable<string>
}
