/**
 * Replay: the state of a key from its snapshot and the events after it. A snapshot is only a shortcut, so one that cannot
 * be read or written fails no command.
 */
import { errorFields } from '../../errors/describe-error.ts'
import { InvalidArgumentError } from '../../errors.ts'
import { requireLength, shownValue } from '../../ports/arguments.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import { textOf } from '../../primitives/join/runner.ts'
import { catchRejection } from '../../runtime/lifecycle/guarded-call.ts'
import type { EventStore } from './event-store.ts'
import { deleteOlderSnapshots, pageMax, readStream, saveSnapshot } from './event-tables.ts'

export interface StateDefinition<State, Event> {
  /** The state of a key without events. Plain data: each replay gets a structured clone. */
  readonly initial: State
  /** Pure and synchronous. It runs again whenever the state is read. */
  readonly apply: (state: State, event: Event) => State
  /**
   * Enables snapshots, for which the state must be JSON. Raise it whenever a change to `initial`, `apply` or `upgrade`
   * gives a different state. 1 to 1_000_000. Without it, each call replays all events of its key.
   */
  readonly snapshotVersion?: number
}

export interface ReplayResult<State> {
  readonly state: State
  readonly revision: number
  /** The `seq` of the command that has the id already. */
  readonly repeated: string | undefined
}

/** A replay of at least this many commands saves a snapshot. */
const snapshotEvery = 32
const stateLengthMax = 1_048_576
/** No snapshot has this version. */
const noVersion = 0

export function createReplayer<State, Event>(
  { encryption, observer }: HoldfastNode,
  name: string,
  store: EventStore<Event>,
  { initial, apply, snapshotVersion = noVersion }: StateDefinition<State, Event>,
): (key: string, id?: string) => Promise<ReplayResult<State>> {
  const cipherContext = (key: string, revision: number) =>
    ['snapshot', name, key, snapshotVersion, revision].map(String)
  const reportFailure = (key: string, error: unknown): void =>
    observer.event('aggregateSnapshotFailed', { aggregate: name, key, ...errorFields(error) })

  async function save(key: string, revision: number, state: State): Promise<void> {
    const text = JSON.stringify(state, losslessReplacer)
    requireLength('the state, as JSON', text, stateLengthMax)
    const stored = encryption.encrypt(text, cipherContext(key, revision))
    await store.query(saveSnapshot, store.path, key, snapshotVersion, revision, stored)
    if (snapshotVersion > 1)
      await store.query(deleteOlderSnapshots, store.path, key, snapshotVersion)
  }

  return async (key, id = '') => {
    const stream = [store.path, key]
    let state = structuredClone(initial)
    let revision = 0
    let replayed = 0
    for (let version = snapshotVersion; ; version = noVersion) {
      const wanted = [...stream, version]
      const values = [...wanted, ...stream, ...wanted, revision, ...stream, id]
      const rows = await store.query(readStream, ...values)
      const snapshot = rows.find(({ kind }) => kind === 'snapshot')
      if (snapshot !== undefined) {
        try {
          const place = cipherContext(key, Number(snapshot.number))
          state = JSON.parse(encryption.decrypt(textOf(snapshot.body), place))
          revision = Number(snapshot.number)
        } catch (error) {
          reportFailure(key, error)
          continue
        }
      }
      const commands = rows.filter(({ kind }) => kind === 'command')
      for (const { number, body } of commands) {
        revision = Number(number)
        state = fold(apply, state, await store.decode({ key, revision, events: textOf(body) }))
      }
      replayed += commands.length
      if (commands.length === pageMax) continue
      if (snapshotVersion !== noVersion && replayed >= snapshotEvery) {
        await save(key, revision, state).catch((error: unknown) => reportFailure(key, error))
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

/** A Map, a Date or NaN would come back from JSON as something else, and later decisions would be wrong. */
function losslessReplacer(
  this: Record<string, unknown>,
  field: string,
  converted: unknown,
): unknown {
  const value = this[field]
  const isKept =
    typeof value === 'object'
      ? value === null || Array.isArray(value) || isPlain(value)
      : typeof value === 'string' || typeof value === 'boolean' || Number.isFinite(value)
  if (isKept || (value === undefined && !Array.isArray(this))) return converted
  throw new InvalidArgumentError(`"${field}" of the state is ${shownValue(value)}; expected JSON`)
}

const isPlain = (value: object): boolean =>
  Object.getPrototypeOf(value)?.constructor?.name === 'Object'
