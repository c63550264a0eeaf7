/**
 * Queues in RabbitMQ: quorum queues, publisher confirms, and consumers with as much room as they ask for. What comes later
 * waits in queues whose messages expire into the real one; dead letters of `orders` lie in the queue `orders.dead`.
 *
 * Weaker than the port where RabbitMQ is: it has no ids to remember, no order by key and no way to take a message
 * back. What can be added from outside is added by `messaging/composed`. `stats` tells what this process has in flight,
 * and an age that it has seen itself.
 */

import { ClosedError, OutcomeUnknownError, UnavailableError } from '../../errors.ts'
import type { QueueCapabilities, QueueStore, Settlement } from '../../ports/queue-store.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import { settledWithin } from '../../runtime/sleep.ts'
import { type Outages, unreported } from '../shared/connection/outages.ts'
import { processHold } from '../shared/connection/process-hold.ts'
import {
  requireMessage,
  requireQueue,
  requireReceive,
  requireSettings,
  requireSupport,
} from '../shared/queue-arguments.ts'
import {
  type AmqpConnection,
  type ConnectAmqp,
  closeWithinMs,
  type Kept,
  keptChannel,
  keptConfirmChannel,
  keptConnection,
  openChannel,
} from './client.ts'
import { queueCommands } from './queue/commands.ts'
import { rabbitmqConsumer, type StoredMessage } from './queue/consumer.ts'
import { type QueueDepth, queueDepth } from './queue/depth.ts'
import { deadHeaders, encodeMessage, type Travelling } from './queue/message.ts'
import { type QueueNames, queueNames, waitMsMax, waitRounding, waitStepMs } from './queue/names.ts'
import { publisher } from './queue/publisher.ts'
import { settingsRegister } from './queue/settings.ts'

export interface RabbitmqQueuesOptions {
  readonly runtime: Runtime
  /** Begins the name of every queue. */
  readonly namespace: string
  readonly outages?: Outages
}

export interface ClosableQueueStore extends QueueStore {
  /** Ends all inflows at once: what they have in flight is lost to them and waits again. */
  close(): Promise<void>
}

const capabilities: QueueCapabilities = {
  delay: 'composed',
  delayMaxMs: waitMsMax,
  delayRounding: waitRounding,
  urgent: 'refused',
  onceRemembered: 'refused',
  onceWhileWaiting: 'refused',
  cancel: 'refused',
  orderByKey: 'refused',
  deadLetters: 'composed',
  lengthMax: 'composed',
  age: 'seen',
  ttlMinMs: 2_000,
  lease: 'connection',
  receipts: 'fenced',
  durability: "fsync on a majority of the queue's replicas",
}

/** RabbitMQ gives a connection up after two to three heartbeats of silence. */
const heartbeatOf = (ttlMs: number): number => Math.min(600, Math.floor(ttlMs / 2_000))
const senderHeartbeat = 5

interface OpenedQueue {
  readonly names: QueueNames
  readonly depth: QueueDepth
  inFlight: number
}

export function rabbitmqQueues(
  connect: ConnectAmqp,
  { runtime, namespace, outages = unreported }: RabbitmqQueuesOptions,
): ClosableQueueStore {
  const { clock, timers, random } = runtime
  const sending = keptConnection(connect, senderHeartbeat, timers)
  const receiving = new Map<number, Kept<AmqpConnection>>()
  const channels = { commands: keptChannel(sending), confirms: keptConfirmChannel(sending) }
  const commands = queueCommands(channels.commands, timers)
  const { send } = publisher(channels.confirms, runtime)
  const settings = settingsRegister(commands, { send }, runtime)
  const queues = new Map<string, OpenedQueue>()
  const inflows = new Set<Promise<void>>()
  const closed = new AbortController()
  const hold = processHold(timers)
  let deaths = 0

  /** The last three digits keep those of several processes apart. */
  function nextPosition(): string {
    deaths = (deaths + 1) % 1_000
    const digits = [clock.wallMs(), deaths, Math.floor(random.fraction('dead-letter') * 1_000)]
    return digits.map((part, index) => String(part).padStart(index === 0 ? 14 : 3, '0')).join('')
  }

  function opened(queue: string): OpenedQueue {
    requireQueue(queue)
    const known = queues.get(queue)
    if (known !== undefined) return known
    const names = queueNames(namespace, queue)
    const depth = queueDepth(clock, async () => (await commands.ready(names.ready)) ?? 0)
    const made = { names, depth, inFlight: 0 }
    queues.set(queue, made)
    return made
  }

  /**
   * A queue that is not there is made, and the message sent again: it was not stored.
   * @returns `lasting`, for a queue that was made: resolves when the message survives the death of the server.
   */
  async function store(
    queue: string,
    travelling: Travelling,
    make: () => Promise<unknown>,
    expiresInMs?: number,
  ): Promise<StoredMessage> {
    const encoded = encodeMessage(travelling)
    if ((await send(queue, encoded, expiresInMs)) === 'stored') return {}
    const connection = await sending.get()
    await make()
    if ((await send(queue, encoded, expiresInMs)) === 'missing') {
      throw new UnavailableError(`another client is deleting the queue "${queue}" in RabbitMQ`)
    }
    const lasting = commands.grown(queue).then(async () => {
      if ((await sending.get()) === connection) return
      throw new OutcomeUnknownError(
        `RabbitMQ disconnected while the queue "${queue}" was being created`,
      )
    })
    return { lasting }
  }

  async function storeLater(
    { names }: OpenedQueue,
    travelling: Travelling,
    delayMs: number,
  ): Promise<StoredMessage> {
    const step = waitStepMs(delayMs)
    const name = names.waiting(step)
    async function make(): Promise<void> {
      // First the note, so that `stats` counts what waits there.
      await settings.update(names.settings, (known) =>
        known.waitSteps.includes(step)
          ? known
          : { ...known, waitSteps: [...known.waitSteps, step] },
      )
      await commands.make(name, {
        'x-dead-letter-exchange': '',
        'x-dead-letter-routing-key': names.ready,
        'x-dead-letter-strategy': 'at-least-once',
        'x-overflow': 'reject-publish', // needed for that strategy
      })
    }
    return store(name, travelling, make, delayMs)
  }

  const storeNow = ({ names }: OpenedQueue, travelling: Travelling): Promise<StoredMessage> =>
    store(names.ready, travelling, () => commands.make(names.ready))

  async function move(
    queue: OpenedQueue,
    travelling: Travelling,
    how: Exclude<Settlement, { outcome: 'done' }>,
  ): Promise<StoredMessage> {
    const { message, attempts } = travelling
    if (how.outcome === 'dead') {
      const headers = deadHeaders(message.headers, how.reason, attempts, nextPosition())
      const letter = { ...travelling, message: { ...message, headers }, attempts: 0 }
      const { dead } = queue.names
      return store(dead, letter, () => commands.make(dead))
    }
    const counted = { ...travelling, attempts: attempts - (how.counts === false ? 1 : 0) }
    return how.delayMs === 0 ? storeNow(queue, counted) : storeLater(queue, counted, how.delayMs)
  }

  function connectionFor(ttlMs: number): Kept<AmqpConnection> {
    const heartbeat = heartbeatOf(ttlMs)
    const known = receiving.get(heartbeat) ?? keptConnection(connect, heartbeat, timers)
    receiving.set(heartbeat, known)
    return known
  }

  const stores: ClosableQueueStore = {
    capabilities,
    async declare(queue, wanted) {
      requireSettings(wanted)
      const { names, depth } = opened(queue)
      const given = Object.entries(wanted).filter(([, value]) => value !== undefined)
      const [found] = await Promise.all([
        settings.update(names.settings, (known) =>
          given.every(([name, value]) => Reflect.get(known, name) === value)
            ? known
            : { ...known, ...Object.fromEntries(given) },
        ),
        commands.make(names.ready),
        commands.make(names.dead),
      ])
      await Promise.all([names.ready, names.dead, names.settings].map(commands.grown))
      const { lengthMax, retainMs } = found
      depth.limit(lengthMax)
      await depth.look()
      return { lengthMax, retainMs }
    },
    async publish(queue, message) {
      const own = opened(queue)
      requireMessage(message, capabilities)
      const { delayMs = 0 } = message
      if (await own.depth.isFull()) return 'full'
      const travelling = { message, attempts: 0, publishedAtMs: clock.wallMs() }
      const stored = delayMs > 0 ? storeLater(own, travelling, delayMs) : storeNow(own, travelling)
      await (await stored).lasting
      return 'stored'
    },
    receive(queue, wanted, receiver) {
      const own = opened(queue)
      requireReceive(wanted, capabilities)
      closed.signal.throwIfAborted()
      const { names, depth } = own
      const connection = connectionFor(wanted.ttlMs)
      const inflow = rabbitmqConsumer({
        ...wanted,
        ...{ runtime, capabilities, receiver, outages, closed: closed.signal, queue: names.ready },
        async connect() {
          await commands.make(names.ready)
          return openChannel(await connection.get())
        },
        move: (travelling, how) => move(own, travelling, how),
        seen: depth.seen,
        counted(by) {
          own.inFlight += by
        },
      })
      inflows.add(hold.during(inflow.ended))
      void inflow.ended.then(() => inflows.delete(inflow.ended))
      return inflow
    },
    async stats(queue) {
      const { names, depth, inFlight } = opened(queue)
      const found = await depth.look() // first: who sends now wants to know what was there before
      const { waitSteps } = await settings.update(names.settings, (known) => known)
      const waiting = await Promise.all(
        waitSteps.map((step) => commands.ready(names.waiting(step))),
      )
      const delayed = waiting.reduce<number>((sum, count) => sum + (count ?? 0), 0)
      const dead = (await commands.ready(names.dead)) ?? 0
      return { ...found, delayed, inFlight, blocked: 0, dead }
    },
    async cancel(queue) {
      requireQueue(queue)
      requireSupport('cancel()', capabilities.cancel)
      return false
    },
    async close() {
      closed.abort(new ClosedError('the queues were closed'))
      await settledWithin(timers, closeWithinMs, Promise.all(inflows))
      await Promise.all([...receiving.values(), sending].map((connection) => connection.close()))
    },
  }
  return {
    ...stores,
    declare: (...call) => hold.during(stores.declare(...call)),
    publish: (...call) => hold.during(stores.publish(...call)),
    stats: (...call) => hold.during(stores.stats(...call)),
  }
}
