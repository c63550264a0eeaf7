/**
 * Replay: the state of a key from its snapshot and the events after it. A snapshot is only a shortcut, so one that cannot
 * be read or written fails no command.
 */
import { errorFields } from '../../../core/errors/describe-error.ts'
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { catchRejection } from '../../../core/runtime/lifecycle/guarded-call.ts'
import { textOf } from '../../../core/sql/join/runner.ts'
import type { VersionedOptions } from '../../../core/values/versioned.ts'
import type { EventStore } from './event-store.ts'
import { pageMax, readStream } from './event-tables.ts'
import { createSnapshots } from './snapshots.ts'

export interface StateDefinition<State, Event> {
  /** The state of a key without events. Plain data: each replay gets a structured clone. */
  readonly initial: State
  /** Pure and synchronous. It runs again whenever the state is read. */
  readonly apply: (state: State, event: Event) => State
  /**
   * Enables snapshots, for which the state must be plain data or what `codec` keeps. Raise it whenever a change gives a different state
   * for the same `version`. 1 to 1_000_000. Without it, each call replays all events of its key.
   */
  readonly snapshotVersion?: number
}

export interface ReplayResult<State> {
  readonly state: State
  readonly revision: number
  /** The `seq` of the command that has the id already. */
  readonly repeated: string | undefined
}

export type Replayer<State> = (key: string, id?: string) => Promise<ReplayResult<State>>

/** A replay of at least this many commands saves a snapshot. */
const snapshotEvery = 32
/** No snapshot is in this slot. */
const noSlot = 0

export function createReplayer<State, Event>(
  node: HoldfastNode,
  store: EventStore<Event>,
  options: StateDefinition<State, Event> & VersionedOptions<Event>,
): Replayer<State> {
  const { initial, apply, snapshotVersion, version = 1, codec } = options
  const snapshots =
    snapshotVersion === undefined
      ? undefined
      : createSnapshots<State>(node, store, { snapshotVersion, version, codec })

  function reportFailure(key: string, error: unknown): undefined {
    const fields = { aggregate: store.name, key, ...errorFields(error) }
    node.observer.event('aggregateSnapshotFailed', fields)
  }
  function restore(key: string, revision: number, body: string): State | undefined {
    try {
      return snapshots?.parse(key, revision, body)
    } catch (error) {
      return reportFailure(key, error)
    }
  }

  return async (key, id = '') => {
    const stream = [store.path, key]
    let state = structuredClone(initial)
    let revision = 0
    let replayed = 0
    let isSnapshotErased = false
    // Only the first query asks for the snapshot. The next ones read further pages, or begin anew if it is unreadable.
    for (let slot = snapshots?.slot ?? noSlot; ; slot = noSlot) {
      const wanted = [...stream, slot]
      const values = [...wanted, ...stream, ...wanted, revision, ...stream, id]
      const rows = await store.query(readStream, ...values)
      const snapshot = rows.find(({ kind }) => kind === 'snapshot')
      if (snapshot !== undefined) {
        const restored = restore(key, Number(snapshot.number), textOf(snapshot.body))
        if (restored === undefined) continue
        state = restored
        revision = Number(snapshot.number)
      }
      const commands = rows.filter(({ kind }) => kind === 'command' || kind === 'erasure')
      for (const { kind, number, body } of commands) {
        revision = Number(number)
        state =
          kind === 'erasure'
            ? structuredClone(initial)
            : fold(apply, state, await store.decode({ key, revision, events: textOf(body) }))
      }
      replayed += commands.length
      // One that was saved during an erasure outlasts it if the erasing process then dies.
      isSnapshotErased ||= snapshot !== undefined && commands.some(({ kind }) => kind === 'erasure')
      if (commands.length === pageMax) continue
      if (replayed >= snapshotEvery || isSnapshotErased) {
        await snapshots?.save(key, revision, state).catch((error) => reportFailure(key, error))
      }
      const repeat = rows.find(({ kind }) => kind === 'repeat')
      return { state, revision, repeated: repeat && String(repeat.number) }
    }
  }
}

export function fold<State, Event>(
  apply: (state: State, event: Event) => State,
  from: State,
  events: readonly Event[],
): State {
  return events.reduce((state, event) => {
    const next = apply(state, event)
    if (next !== undefined && !catchRejection(next, () => {})) return next
    throw new InvalidArgumentError(
      `apply returned ${next === undefined ? next : 'a promise'}; expected the next state`,
    )
  }, from)
}
