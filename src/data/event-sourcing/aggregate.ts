/**
 * An event-sourced aggregate. The state of a key is the fold of its events, and a command decides from that state which events
 * come next. Appends use optimistic concurrency, so one of two concurrent commands is decided again.
 *
 * The events of a command are stored atomically, directly after those that it saw, and once for each key and `id`. There are
 * no guarantees across keys, `decide` can run more than once, and refusals are not stored.
 */

import {
  CancelledError,
  InvalidArgumentError,
  isRefusal,
  OutcomeUnknownError,
  type Refusal,
} from '../../errors.ts'
import {
  requireFunction,
  requireInteger,
  requireNode,
  requireObject,
  requireOptions,
  requireText,
  shownValue,
} from '../../ports/arguments.ts'
import type { HoldfastNode, Part, Waiting } from '../../ports/node.ts'
import { checkOptionNames, optionNames } from '../../ports/options/option-names.ts'
import type { AsJson, OnlyIfJsonChanges, PlainJson } from '../../ports/values/codec.ts'
import { requireVersioned, type VersionedOptions } from '../../ports/versioned.ts'
import { limitCall } from '../../runtime/lifecycle/calls/call-limit.ts'
import { trackCalls } from '../../runtime/lifecycle/calls/running-calls.ts'
import { catchRejection } from '../../runtime/lifecycle/guarded-call.ts'
import { createLifecycle } from '../../runtime/lifecycle/lifecycle.ts'
import { abortedWaitError } from '../../runtime/lifecycle/until-aborted.ts'
import { processWide } from '../../runtime/modules/process-wide.ts'
import { createWriteQueue } from '../sessions/write-queue.ts'
import { createEventStore, type EventStore } from './event-store.ts'
import { createReplayer, fold, type StateDefinition } from './replay.ts'

export interface AggregateOptions<State, Event>
  extends StateDefinition<State, Event>,
    VersionedOptions<Event> {}

export type Decided<State> =
  /** `position` is for `wait` of a projection. A repeat gets the position of the first time, and the newest state. */
  | { readonly status: 'committed'; readonly state: State; readonly position: string }
  | { readonly status: 'rolled-back'; readonly reason: string }

type Decide<State, Event> = (state: State) => readonly Event[] | Refusal

export interface Aggregate<State, Event> {
  /**
   * Runs a command: calls `decide` with the latest state and appends the events that it returns. After a conflict with
   * another process, `decide` runs again. An error that it throws reaches the caller.
   * @param key 1 to 200 characters, like the idempotency key `id`.
   * @param decide pure and synchronous. It returns at most 1_000 events, with 262_144 characters of JSON in total.
   * @throws `outcome-unknown`: repeat the call with the id in `details.id`. `busy`: too many commands compete for this
   * key.
   */
  run(
    key: string,
    decide: Decide<State, Event>,
    options?: { readonly id?: string } & Waiting,
  ): Promise<Decided<State>>
  /** Returns the latest state of a key. */
  get(key: string): Promise<State>
}

const eventsMax = 1_000
const stores = processWide('aggregate.stores', () => new WeakMap<object, unknown>())

const aggregateNames = optionNames<AggregateOptions<unknown, unknown>>(
  {
    schema: true,
    version: true,
    upgrade: true,
    codec: true,
    initial: true,
    apply: true,
    snapshotVersion: true,
  },
  { initialState: 'initial', evolve: 'apply', reducer: 'apply' },
)

const runNames = optionNames<NonNullable<Parameters<Aggregate<unknown, unknown>['run']>[2]>>(
  { id: true, signal: true },
  { commandId: 'id', idempotencyKey: 'id' },
)

/**
 * Defines an event-sourced aggregate, whose events are stored in the node's `database`.
 *
 * The events of a command are appended atomically, and once for each key and `id`. They reach `apply` in their JSON
 * form, so an event with a `Date` needs a `codec` or a `schema` that converts it.
 *
 * @example
 * const accounts = aggregate(node, 'account', { initial: 0, apply: (sum, event: { cents: number }) => sum + event.cents })
 * await accounts.run('ann', (sum) => (sum < 499 ? refuse('insufficient funds') : [{ cents: -499 }]), { id: order.id })
 */
export function aggregate<State, Event>(
  node: HoldfastNode,
  name: string,
  options: AggregateOptions<State, Event> & PlainJson,
  ...none: OnlyIfJsonChanges<Event>
): Aggregate<State, AsJson<Event>>
export function aggregate<State, Event>(
  node: HoldfastNode,
  name: string,
  options: AggregateOptions<State, Event>,
): Aggregate<State, Event>
export function aggregate<State, Event>(
  node: HoldfastNode,
  name: string,
  options: AggregateOptions<State, Event>,
): Aggregate<State, Event> {
  requireNode(node)
  requireText('name of the aggregate', name, 100)
  const subject = `the aggregate "${name}"`
  requireObject(`options of ${subject}`, options, ['initial', 'apply'])
  checkOptionNames(node, subject, options, aggregateNames)
  const { initial, apply, snapshotVersion = 1 } = options
  requireFunction(`apply of ${subject}`, apply)
  requireInteger(`snapshotVersion of ${subject}`, snapshotVersion, 1, 1_000_000)
  requireVersioned(subject, options)
  if (initial === undefined || !isCloneable(initial)) {
    throw new InvalidArgumentError(
      `initial of ${subject} is ${shownValue(initial)}; expected plain data, without classes or functions`,
    )
  }
  return node.part('aggregate', name, options, () => createAggregatePart(node, name, options))
}

/** For projections. @throws {InvalidArgumentError} */
export function getEventStore<State, Event>(
  subject: string,
  from: Aggregate<State, Event>,
): EventStore<Event> {
  if (stores.has(from)) return stores.get(from) as EventStore<Event>
  throw new InvalidArgumentError(`${subject} is ${shownValue(from)}; expected an aggregate`)
}

function createAggregatePart<State, Event>(
  node: HoldfastNode,
  name: string,
  options: AggregateOptions<State, Event>,
): Aggregate<State, Event> & Part {
  const { runtime, observer } = node
  const subject = `the aggregate "${name}"`
  const calls = trackCalls(node, subject)
  const lifecycle = createLifecycle(subject, { drain: calls.drain })
  const runSubject = `run() of ${subject}`
  const store = createEventStore(node, name, options)
  const replay = createReplayer(node, name, store, options)
  const serialize = createWriteQueue(runtime, `a key of ${subject}`)

  async function attempt(
    key: string,
    id: string,
    decide: Decide<State, Event>,
    signal: AbortSignal | undefined,
    progress: { mayBeStored: boolean },
  ): Promise<Decided<State> | 'conflict'> {
    lifecycle.signal.throwIfAborted()
    const current = await replay(key, id)
    if (current.repeated)
      return { status: 'committed', state: current.state, position: current.repeated }
    if (signal?.aborted) throw abortedWaitError(signal)
    const decided = callDecide(decide, current.state)
    if (isRefusal(decided)) return { status: 'rolled-back', reason: decided.message }
    const revision = current.revision + 1
    const command = { key, revision, id, events: await store.encode(key, revision, decided) }
    // Apply the decoded events before appending them, because an event that cannot be applied would block its key forever.
    const state = fold(options.apply, current.state, await store.decode(command))
    if (signal?.aborted)
      throw new CancelledError('aborted before the append', { cause: signal.reason })
    progress.mayBeStored = true
    const position = await store.append(command)
    if (position !== undefined) return { status: 'committed', state, position }
    progress.mayBeStored = false
    observer.count('aggregateConflicts', { aggregate: name })
    return 'conflict'
  }

  async function runCommand(
    key: string,
    id: string,
    decide: Decide<State, Event>,
    signal: AbortSignal | undefined,
  ): Promise<Decided<State>> {
    const progress = { mayBeStored: false }
    try {
      return await limitCall(runtime, { subject: runSubject, signal, outcome: 'not-applied' }, () =>
        calls.run(() => serialize(key, () => attempt(key, id, decide, signal, progress))),
      )
    } catch (cause) {
      if (!signal?.aborted || !progress.mayBeStored) throw cause
      const message = `${runSubject} was aborted during its append; run it again with the id "${id}"`
      throw new OutcomeUnknownError(message, { cause, details: { id } })
    }
  }

  const part: Aggregate<State, Event> & Part = {
    async run(key, decide, runOptions = {}) {
      requireKey(`key of ${subject}`, key)
      requireFunction('decide', decide)
      requireOptions('options', runOptions)
      checkOptionNames(node, runSubject, runOptions, runNames)
      const { id = runtime.random.id('command'), signal } = runOptions
      requireKey('id', id)
      const result = await observer.span(`aggregate ${name}`, { attributes: { key, id } }, () =>
        runCommand(key, id, decide, signal),
      )
      observer.count('aggregateCommands', { aggregate: name, status: result.status })
      return result
    },
    async get(key) {
      requireKey(`key of ${subject}`, key)
      lifecycle.signal.throwIfAborted()
      return (await calls.run(() => replay(key))).state
    },
    ...lifecycle.running,
    async start() {
      await store.open()
    },
  }
  stores.set(part, store)
  return part
}

function callDecide<State, Event>(
  decide: Decide<State, Event>,
  state: State,
): readonly Event[] | Refusal {
  try {
    const events = decide(state)
    if (isRefusal(events) || (Array.isArray(events) && events.length <= eventsMax)) return events
    catchRejection(events, () => {}) // the caller gets the error below
    throw new InvalidArgumentError(
      `decide returned ${shownValue(events)}; expected a list of at most ${eventsMax} events or a refusal, and no promise`,
    )
  } catch (error) {
    if (isRefusal(error)) return error
    throw error
  }
}

/** Postgres refuses NUL, and some libraries for SQLite cut the text there, which would join two keys. */
function requireKey(subject: string, value: string): void {
  requireText(subject, value, 200)
  if (!value.includes('\0')) return
  throw new InvalidArgumentError(`${subject} is ${shownValue(value)}; expected no NUL character`)
}

function isCloneable(value: unknown): boolean {
  try {
    return structuredClone(value)?.constructor?.name === value?.constructor?.name
  } catch {
    return false
  }
}
