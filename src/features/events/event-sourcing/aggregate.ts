/**
 * An event-sourced aggregate. The state of a key is the fold of its events, and a command decides from that state which events
 * come next. Appends use optimistic concurrency, so one of two concurrent commands is decided again.
 *
 * The events of a command are stored atomically, directly after those that it saw, and once for each key and `id`. There are
 * no guarantees across keys, `decide` can run more than once, and refusals are not stored.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import {
  requireFunction,
  requireInteger,
  requireLength,
  requireNode,
  requireObject,
  requireOptions,
  requireText,
  shownValue,
} from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { HoldfastNode, Part, Running, Waiting } from '../../../core/ports/node.ts'
import { limitListing, limitRead } from '../../../core/primitives/calls/limited-reads.ts'
import { trackCalls } from '../../../core/runtime/lifecycle/calls/running-calls.ts'
import { createLifecycle } from '../../../core/runtime/lifecycle/lifecycle.ts'
import { processWide } from '../../../core/runtime/modules/process-wide.ts'
import type { AsStored, DefaultEncoding, OnlyIfStoringChanges } from '../../../core/values/codec.ts'
import {
  requireVersioned,
  type VersionedOptions,
  type WriteVersionOptions,
} from '../../../core/values/versioned.ts'
import { getTopicInternals, type Topic } from '../../messaging/topic/topic.ts'
import { type CommandOptions, createWriter, type Decide, type Decided } from './commands.ts'
import { createEventStore, type EventMetadata, type EventStore } from './event-store.ts'
import { erasurePrefix } from './event-tables.ts'
import { type AggregateEvent, inspectHistory, readHistory } from './history.ts'
import {
  createPublisher,
  type PublishEventsOptions,
  type PublishedEvent,
  type Publisher,
} from './publisher.ts'
import { createReplayer, type StateDefinition } from './replay.ts'

export type { Decided }

export interface AggregateOptions<State, Event>
  extends StateDefinition<State, Event>,
    VersionedOptions<Event>,
    WriteVersionOptions<NoInfer<Event>> {}

export interface EventHistoryOptions extends Waiting {
  /** Begins after this revision. Default 0. */
  readonly after?: number | undefined
}

export interface Aggregate<State, Event> {
  /**
   * Runs a command: calls `decide` with the latest state and appends the events that it returns. After a conflict with
   * another process, `decide` runs again. An error that it throws reaches the caller.
   * @param key 1 to 200 characters, like the idempotency key `id`.
   * @param decide pure and synchronous. It returns at most 1_000 events, with 262_144 characters of JSON in total.
   * @throws `outcome-unknown`: repeat the call with the id in `details.id`. `busy`: too many commands compete for this
   * key.
   */
  run(key: string, decide: Decide<State, Event>, options?: CommandOptions): Promise<Decided<State>>
  /** Returns the latest state of a key. */
  get(key: string): Promise<State>
  /** Returns the latest state of a key with its revision, for `expectedRevision`. */
  read(
    key: string,
    options?: Waiting,
  ): Promise<{ readonly state: State; readonly revision: number }>
  /** Yields the events of a key, oldest first, in the present `version`. It reads them in pages. */
  events(key: string, options?: EventHistoryOptions): AsyncIterable<AggregateEvent<Event>>
  /**
   * Sends each event to a topic of the same namespace, at least once and in order for a key. After `node.start()`, one process at a
   * time does so. A repeat has the same message id.
   */
  publish<Payload>(
    topic: Topic<unknown, Payload>,
    options: PublishEventsOptions<Event, NoInfer<Payload>> & { readonly map: unknown },
  ): Running
  /** Without `map`, each payload is a `PublishedEvent`. */
  publish(
    topic: { readonly send: (payload: PublishedEvent<Event>) => unknown },
    options?: Pick<PublishEventsOptions<Event>, 'from'>,
  ): Running
  /**
   * Atomically removes the events, metadata and snapshots of a key, and tells projections and publishers. The key then has the initial
   * state. The key itself, and the ids, times and revisions of its commands, are kept.
   * @returns the position, for `wait` of a projection.
   * @throws `outcome-unknown`: the key may have been erased, so call it again.
   */
  erase(key: string, options?: Waiting): Promise<{ readonly position: string }>
}

const stores = processWide('aggregate.stores', () => new WeakMap<object, unknown>())

const aggregateNames = optionNames<AggregateOptions<unknown, unknown>>(
  {
    schema: true,
    version: true,
    upgrade: true,
    writeVersion: true,
    downgrade: true,
    codec: true,
    initial: true,
    apply: true,
    snapshotVersion: true,
  },
  { initialState: 'initial', evolve: 'apply', reducer: 'apply' },
)

const runNames = optionNames<CommandOptions>(
  { id: true, signal: true, expectedRevision: true, metadata: true },
  { commandId: 'id', idempotencyKey: 'id', expectedVersion: 'expectedRevision' },
)
const historyNames = optionNames<EventHistoryOptions>(
  { after: true, signal: true },
  { fromRevision: 'after' },
)
const publishNames = optionNames<PublishEventsOptions<unknown>>(
  { from: true, map: true },
  { start: 'from' },
)
const waitingNames = optionNames<Waiting>({ signal: true })

/**
 * Defines an event-sourced aggregate, whose events are stored in the node's `database`.
 *
 * The events of a command are appended atomically, and once for each key and `id`. They reach `apply` in their JSON
 * form, so an event that must be an instance of a class needs a `codec` or a `schema` that converts it.
 *
 * @example
 * const accounts = aggregate(node, 'account', { initial: 0, apply: (sum, event: { cents: number }) => sum + event.cents })
 * await accounts.run('ann', (sum) => (sum < 499 ? refuse('insufficient funds') : [{ cents: -499 }]), { id: order.id })
 */
export function aggregate<State, Event>(
  node: HoldfastNode,
  name: string,
  options: AggregateOptions<State, Event> & DefaultEncoding,
  ...none: OnlyIfStoringChanges<Event>
): Aggregate<State, AsStored<Event>>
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
  const withdrawals: (() => void)[] = []
  const lifecycle = createLifecycle(subject, {
    drain: calls.drain,
    close() {
      for (const withdraw of withdrawals) withdraw()
    },
  })
  const store = createEventStore(node, name, options)
  const replay = createReplayer(node, store, options)
  const publishers = new Map<string, Publisher>()
  const writer = createWriter(node, {
    store,
    replay,
    apply: options.apply,
    calls,
    async ready() {
      lifecycle.signal.throwIfAborted()
      // A publisher that begins `now` must not miss a command that runs before it has started.
      for (const publisher of publishers.values()) await publisher.register()
    },
    async check(command) {
      for (const publisher of publishers.values()) await publisher.requireSendable(command)
    },
  })

  function checkCall(method: string, key: string, callOptions: object, names = waitingNames): void {
    requireKey(`key of ${subject}`, key)
    requireOptions('options', callOptions)
    checkOptionNames(node, `${method}() of ${subject}`, callOptions, names)
  }

  async function read(key: string, readOptions: Waiting = {}) {
    checkCall('read', key, readOptions)
    lifecycle.signal.throwIfAborted()
    const { state, revision } = await limitRead(node, readOptions.signal, () =>
      calls.run(() => replay(key)),
    )
    return { state, revision }
  }

  const part: Aggregate<State, Event> & Part = {
    async run(key, decide, runOptions = {}) {
      checkCall('run', key, runOptions, runNames)
      requireFunction('decide', decide)
      const { id = runtime.random.id('command'), expectedRevision, signal } = runOptions
      requireId(id)
      if (expectedRevision !== undefined) requireRevision('expectedRevision', expectedRevision)
      const metadata = copyMetadata(runOptions.metadata)
      const hasOwnId = runOptions.id !== undefined
      const result = await observer.span(`aggregate ${name}`, { attributes: { key, id } }, () =>
        writer.run({ key, decide, id, hasOwnId, expectedRevision, metadata, signal }),
      )
      observer.count('aggregateCommands', { aggregate: name, status: result.status })
      return result
    },
    get: async (key) => (await read(key)).state,
    read,
    async *events(key, historyOptions = {}) {
      checkCall('events', key, historyOptions, historyNames)
      const { after = 0, signal } = historyOptions
      requireRevision('after', after)
      lifecycle.signal.throwIfAborted()
      yield* limitListing(node, signal, readHistory(store, key, after))
    },
    publish(target: object, publishOptions: PublishEventsOptions<Event, unknown> = {}) {
      const topic = target as Topic<unknown>
      requirePublishing(node, `publish() of ${subject}`, topic, publishOptions)
      const { from = 'now', map } = publishOptions
      const publisher = node.part(
        'event publisher',
        `${name.length}:${name}/${topic.name}`,
        { from, map, send: topic.send, run: part.run },
        () => createPublisher(node, store, topic, publishOptions),
      )
      publishers.set(topic.name, publisher)
      return publisher
    },
    async erase(key, eraseOptions = {}) {
      checkCall('erase', key, eraseOptions)
      return writer.erase(key, eraseOptions.signal)
    },
    ...lifecycle.running,
    async start() {
      await store.open()
      if (lifecycle.stopping.aborted || withdrawals.length > 0) return
      const { version = 1, writeVersion = version, snapshotVersion } = options
      withdrawals.push(
        observer.snapshot(`aggregates/${name}`, () => ({ version, writeVersion, snapshotVersion })),
        // Events are the application's data, so viewing rights are not enough.
        observer.command(`aggregates/${name}/events`, { access: 'act' }, (input) =>
          inspectHistory(store, input),
        ),
      )
    },
  }
  stores.set(part, store)
  return part
}

function requirePublishing<Event>(
  node: HoldfastNode,
  subject: string,
  topic: Topic<unknown>,
  options: PublishEventsOptions<Event, unknown>,
): void {
  const { log } = getTopicInternals(`the first argument of ${subject}`, topic)
  if (log.node.namespace !== node.namespace) {
    throw new InvalidArgumentError(
      `${subject} got a topic of another namespace; expected one of "${node.namespace}"`,
    )
  }
  requireOptions(`options of ${subject}`, options)
  checkOptionNames(node, subject, options, publishNames)
  const { from = 'now', map } = options
  if (map !== undefined) requireFunction(`map of ${subject}`, map)
  if (from === 'now' || from === 'oldest') return
  throw new InvalidArgumentError(
    `from of ${subject} is ${shownValue(from)}; expected 'now' or 'oldest'`,
  )
}

function copyMetadata(metadata: CommandOptions['metadata']): EventMetadata | undefined {
  if (metadata === undefined) return undefined
  if (Object.prototype.toString.call(metadata) !== '[object Object]') {
    throw new InvalidArgumentError(
      `metadata is ${shownValue(metadata)}; expected an object of texts`,
    )
  }
  const entries = Object.entries(metadata).filter(
    (entry): entry is [string, string] => entry[1] !== undefined,
  )
  for (const [field, text] of entries)
    requireLength(`${shownValue(field)} of metadata`, text, 8_000)
  requireInteger('the number of fields in metadata', entries.length, 0, 30)
  requireInteger('the number of characters in metadata', entries.flat().join('').length, 0, 8_000)
  return Object.fromEntries(entries)
}

const requireRevision = (subject: string, revision: number): void =>
  requireInteger(subject, revision, 0, Number.MAX_SAFE_INTEGER)

function requireId(id: string): void {
  requireKey('id', id)
  if (!id.startsWith(erasurePrefix)) return
  throw new InvalidArgumentError(`id begins with "${erasurePrefix}", which marks an erasure`)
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
