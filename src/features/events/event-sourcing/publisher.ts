/**
 * Copies the events of an aggregate to a topic, at least once and in order. The holder of a lease sends a page and then moves a
 * checkpoint, which is stored beside the events so that a restore takes both to the same moment.
 */
import { type ClosedError, outcomeOf } from '../../../core/errors/errors.ts'
import { requireLength } from '../../../core/options/arguments.ts'
import { encryptedBodyBytesMax, requireEncryptable } from '../../../core/ports/data/encryption.ts'
import type { HoldfastNode, Part } from '../../../core/ports/node.ts'
import { type LeaseHolder, leaseHolder } from '../../../core/primitives/lease/lease-holder.ts'
import { runWithLease } from '../../../core/primitives/lease/leased-loop.ts'
import { exponentialMs } from '../../../core/runtime/backoff.ts'
import { createLifecycle } from '../../../core/runtime/lifecycle/lifecycle.ts'
import { openOnce } from '../../../core/runtime/lifecycle/open-once.ts'
import { trackOutage } from '../../../core/runtime/lifecycle/outage.ts'
import { notifier } from '../../../core/runtime/notifier.ts'
import { settledWithin, sleep } from '../../../core/runtime/sleep.ts'
import { textOf } from '../../../core/sql/join/runner.ts'
import { getTopicInternals, type Topic } from '../../messaging/topic/topic.ts'
import type { Command, Cursor, EventStore, PositionedCommand } from './event-store.ts'
import { publisherSchema } from './event-tables.ts'
import type { AggregateEvent } from './history.ts'

/** What `publish` sends: an event, or the notice that `erase` has removed all earlier events of the key. */
export type PublishedEvent<Event> = Omit<AggregateEvent<Event>, 'event' | 'at'> & {
  readonly key: string
  /** When the command was stored, in ISO 8601. */
  readonly at: string
} & (
    | { readonly event: Event; readonly isErasure?: undefined }
    | { readonly event?: undefined; readonly isErasure: true }
  )

export interface PublishEventsOptions<Event, Payload = PublishedEvent<Event>> {
  /**
   * Where publishing to this topic begins the first time. Later starts continue at the checkpoint.
   * @defaultValue 'now'
   */
  readonly from?: 'now' | 'oldest'
  /** Gives the payload of a message, or `undefined` to send none. It may run more than once. Default: the argument, with its event in the form of `writeVersion`. */
  readonly map?: ((published: PublishedEvent<Event>) => Payload | undefined) | undefined
}

export interface Publisher extends Part {
  /** Resolves once the checkpoint exists. Every later command is published. */
  register(): Promise<unknown>
  /** @throws {InvalidArgumentError} a message would be too large, and would hold up all later ones. */
  requireSendable(command: Command): Promise<void>
}

const ttlMs = 10_000
const sendMax = 1_000
/** The limit of every `LogStore`. */
const bodyLengthMax = 262_144
/** Shorter commands are far below the limits, and are not encoded a second time. */
const checkedLengthMin = 20_000
/** Notifications can be lost, and some databases have none. */
const pollBackoff = { baseMs: 50, capMs: 1_000 }

export function createPublisher<Event>(
  node: HoldfastNode,
  store: EventStore<Event>,
  topic: Topic<unknown>,
  { from = 'now', map }: PublishEventsOptions<Event, unknown>,
): Publisher {
  const { runtime, observer } = node
  const task = `publisher of aggregate "${store.name}" to topic "${topic.name}"`
  const { running, stopping } = createLifecycle(`the ${task}`, {
    drain(drainMs) {
      withdraw?.()
      return following && settledWithin(runtime.timers, drainMs, following)
    },
    close: (reason) => leases?.close(reason as ClosedError),
  })
  const health = trackOutage(node, { task, signal: stopping })
  const checkpoint = createCheckpoint(store, topic.name, from)
  let leases: LeaseHolder | undefined
  let following: Promise<void> | undefined
  /** Removes the publisher's section from the snapshot. */
  let withdraw: (() => void) | undefined
  /** The command that cannot be published, for the report of its failure. */
  let blocker: { readonly key: string; readonly id: string } | undefined

  async function payloadsOf(
    command: Omit<PositionedCommand, 'position'>,
  ): Promise<readonly unknown[]> {
    const { key, revision, id } = command
    const at = new Date(command.atMs).toISOString()
    if (command.isErasure) {
      const notice = { key, isErasure: true, revision, at, id, metadata: {} } as const
      return [map === undefined ? notice : await map(notice)]
    }
    const facts = { revision, at, id, metadata: store.metadataOf(command) }
    if (map === undefined)
      return (await store.decodeAsWritten(command)).map((event) => ({ key, event, ...facts }))
    const events = await store.decode(command)
    return Promise.all(events.map(async (event) => map({ key, event, ...facts })))
  }

  async function requireSendable(command: Command): Promise<void> {
    // With `map`, the user decides what is sent.
    if (map !== undefined || command.events.length < checkedLengthMin) return
    const { log, payloads } = getTopicInternals('the topic', topic)
    const subject = `the message for topic "${topic.name}" with an event of aggregate "${store.name}"`
    const atMs = runtime.clock.wallMs()
    for (const payload of await payloadsOf({ ...command, atMs, isErasure: false })) {
      const { text } = await payloads.encode(payload)
      requireLength(subject, text, bodyLengthMax)
      if (log.node.encryption.isOn) requireEncryptable(subject, text, encryptedBodyBytesMax)
    }
  }

  async function messagesOf(command: PositionedCommand) {
    const { key, id } = command
    // The id must be the same in every attempt. It does not use the position, which a restore gives to another command.
    const digest = runtime.cryptography.hmac(
      new Uint8Array(32),
      JSON.stringify([store.path, key, id]),
    )
    return (await payloadsOf(command))
      .map((payload, index) => ({ payload, key, id: `${digest.slice(0, 32)}-${index}` }))
      .filter(({ payload }) => payload !== undefined)
  }

  /** Halves a page that is rejected, so that all commands before the cause are sent, and the cause is named. */
  async function send(commands: readonly PositionedCommand[]): Promise<void> {
    const last = commands.at(-1)
    if (last === undefined) return
    let isPrepared = false
    try {
      const messages = (await Promise.all(commands.map(messagesOf))).flat()
      isPrepared = true
      for (let at = 0; at < messages.length; at += sendMax) {
        await health.watch(topic.sendAll(messages.slice(at, at + sendMax)))
      }
    } catch (error) {
      const isOutage = isPrepared && outcomeOf(error) !== 'invalid'
      if (isOutage) throw error
      if (commands.length === 1) {
        blocker = { key: last.key, id: last.id }
        throw error
      }
      await send(commands.slice(0, commands.length >> 1))
      return send(commands.slice(commands.length >> 1))
    }
    await health.watch(checkpoint.advance(last))
  }

  async function follow(isHeld: () => boolean, onProgress: () => void): Promise<void> {
    blocker = undefined
    const wakes = notifier(runtime.timers)
    const unlisten = await store.listen(wakes.notify)
    try {
      let cursor = await health.watch(checkpoint.read())
      for (let emptyPolls = 0; isHeld();) {
        wakes.clear()
        const { commands, isLast } = await health.watch(store.read(cursor))
        if (!isHeld()) return
        await send(commands)
        cursor = commands.at(-1) ?? cursor
        health.recovered()
        onProgress()
        emptyPolls = commands.length > 0 ? 1 : emptyPolls + 1
        const timeoutMs = exponentialMs(pollBackoff, emptyPolls)
        if (isLast) await wakes.wait({ timeoutMs, signal: stopping, background: true })
        else await sleep(runtime.timers, 0) // SQLite answers at once, and would hold up the event loop
      }
    } finally {
      unlisten()
    }
  }

  async function readStatus(): Promise<object> {
    const cursor = await checkpoint.read()
    const [oldest] = (await store.read(cursor)).commands
    const lagMs = oldest ? Math.max(0, Math.round(runtime.clock.wallMs() - oldest.atMs)) : 0
    return { aggregate: store.name, topic: topic.name, checkpoint: cursor.position, lagMs }
  }

  return {
    role: 'worker',
    ...running,
    signal: stopping,
    register: checkpoint.register,
    requireSendable,
    async start() {
      await checkpoint.register()
      leases ??= leaseHolder(runtime, await node.port('leases'), { ttlMs, observer })
      if (stopping.aborted) return
      withdraw ??= observer.snapshot(`event-publishers/${store.name}/${topic.name}`, readStatus)
      following ??= runWithLease(runtime, {
        leases,
        name: `event-publisher/${store.name.length}:${store.name}/${topic.name}`,
        signal: stopping,
        label: 'event-publisher',
        work: follow,
        onError: (error, retryMs) => health.failed(error, { retryMs, ...blocker }),
      })
    },
  }
}

function createCheckpoint(store: EventStore<unknown>, topic: string, from: 'now' | 'oldest') {
  const row = [store.path, topic]
  const ofRow = 'WHERE aggregate = ? AND topic = ?'

  /** Creates a checkpoint that is missing. If processes race, the first wins. */
  async function read(): Promise<Cursor> {
    const [found] = await store.query(
      `SELECT position, id FROM holdfast_event_publisher ${ofRow}`,
      ...row,
    )
    if (found !== undefined) return { position: Number(found.position), id: textOf(found.id) }
    const { position, id } = from === 'now' ? await store.head() : { position: 0, id: '' }
    const { database } = await store.open()
    const keep =
      database.dialect === 'mysql' ? 'ON DUPLICATE KEY UPDATE id = id' : 'ON CONFLICT DO NOTHING'
    const insert = `INSERT INTO holdfast_event_publisher (aggregate, topic, position, id) VALUES (?, ?, ?, ?) ${keep}`
    await store.query(insert, ...row, position, id)
    return read()
  }

  return {
    read,
    register: openOnce(async () => {
      await store.migrate(publisherSchema)
      await read()
    }),
    /** It never moves back, so a paused process that has lost its lease repeats at most one page. */
    advance: ({ position, id }: Cursor) =>
      store.query(
        `UPDATE holdfast_event_publisher SET position = ?, id = ? ${ofRow} AND position < ?`,
        position,
        id,
        ...row,
        position,
      ),
  }
}
