/**
 * Queues on RabbitMQ, with quorum queues, publisher confirms and prefetch. Delayed messages wait in queues that expire into
 * the main one. The dead letters of `orders` are in `orders.dead`.
 *
 * RabbitMQ has no deduplication, ordering by key or cancellation; `messaging/composed` adds what it can. `stats` reports the
 * messages in flight and the age as this process sees them.
 */

import { ClosedError } from '../../core/errors/errors.ts'
import type { QueueCapabilities, QueueStore } from '../../core/ports/queue-store.ts'
import { processHold } from '../../core/runtime/lifecycle/process-hold.ts'
import { sharedAbortController } from '../../core/runtime/lifecycle/shared-signal.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import { settledWithin } from '../../core/runtime/sleep.ts'
import { type Outages, unreported } from '../shared/connection/outages.ts'
import {
  requireMessage,
  requirePage,
  requireQueue,
  requireReceive,
  requireRedrive,
  requireSettings,
  requireSupport,
} from '../shared/queue-arguments.ts'
import {
  type AmqpConnection,
  acceptLargeFrames,
  type ConnectAmqp,
  closeWithinMs,
  openChannel,
  type Reconnecting,
  reconnectingChannel,
  reconnectingConnection,
} from './client.ts'
import type { ExistingRabbitmqQueue } from './options.ts'
import type { Broker } from './queue/broker.ts'
import { Consumer } from './queue/consumer.ts'
import { createDeadLetters, type DeadLetters } from './queue/dead-letters.ts'
import { waitMsMax, waitRounding } from './queue/names.ts'
import { type OpenedQueue, openQueue } from './queue/opened-queue.ts'
import { queueCommands } from './wire/commands.ts'
import { commandHeartbeat, Publisher } from './wire/publisher.ts'

export interface RabbitmqQueuesOptions {
  readonly runtime: Runtime
  /** Begins the name of every queue that Holdfast creates. */
  readonly namespace: string
  readonly outages?: Outages
  readonly existing?: ReadonlyMap<string, ExistingRabbitmqQueue>
  readonly rawBodies?: boolean
}

export interface ClosableQueueStore extends QueueStore {
  /** Stops all consumers immediately. Their messages in flight return to the queue. */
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

interface QueueState {
  readonly queue: OpenedQueue
  readonly letters: DeadLetters
  inFlight: number
}

export function rabbitmqQueues(
  connect: ConnectAmqp,
  { runtime, namespace, outages = unreported, existing, rawBodies = false }: RabbitmqQueuesOptions,
): ClosableQueueStore {
  const { timers } = runtime
  const commandConnection = reconnectingConnection(
    connect,
    commandHeartbeat,
    timers,
    acceptLargeFrames,
  )
  const consumerConnections = new Map<number, Reconnecting<AmqpConnection>>()
  const broker: Broker = {
    runtime,
    outages,
    commands: queueCommands(reconnectingChannel(commandConnection, timers), timers),
    publisher: new Publisher(connect, runtime, outages),
    openChannel: async () => openChannel(await commandConnection.get(), timers),
    nextPosition: positions(runtime),
  }
  const queues = new Map<string, QueueState>()
  const consumers = new Set<Promise<void>>()
  const closed = sharedAbortController()
  const hold = processHold(timers)

  function getQueue(name: string): QueueState {
    requireQueue(name)
    const cached = queues.get(name)
    if (cached !== undefined) return cached
    const queue = openQueue(broker, { namespace, name, rawBodies, existing: existing?.get(name) })
    const state = { queue, letters: createDeadLetters(broker, queue), inFlight: 0 }
    queues.set(name, state)
    return state
  }

  function connectionFor(ttlMs: number): Reconnecting<AmqpConnection> {
    const heartbeat = heartbeatOf(ttlMs)
    const connection =
      consumerConnections.get(heartbeat) ??
      reconnectingConnection(connect, heartbeat, timers, acceptLargeFrames)
    consumerConnections.set(heartbeat, connection)
    return connection
  }

  return {
    capabilities,
    isExisting: (name) => existing?.has(name) ?? false,
    async declare(name, wanted) {
      requireSettings(wanted)
      return hold.during(getQueue(name).queue.declare(wanted))
    },
    async publish(name, message) {
      const { queue } = getQueue(name)
      requireMessage(message, capabilities)
      return await hold.during(queue.publish(message))
    },
    receive(name, options, receiver) {
      const state = getQueue(name)
      requireReceive(options, capabilities)
      closed.signal.throwIfAborted()
      const { queue } = state
      const connection = connectionFor(options.ttlMs)
      const messageSource = new Consumer({
        ...options,
        runtime,
        capabilities,
        receiver,
        outages,
        closed: closed.signal,
        queue,
        async connect() {
          await queue.topology.consumed().make?.()
          return openChannel(await connection.get(), timers)
        },
        addInFlight(delta) {
          state.inFlight += delta
        },
      })
      consumers.add(hold.during(messageSource.ended))
      void messageSource.ended.then(() => consumers.delete(messageSource.ended))
      return messageSource
    },
    async stats(name) {
      const { queue, inFlight } = getQueue(name)
      return { ...(await hold.during(queue.stats())), inFlight, blocked: 0 }
    },
    async cancel(name) {
      requireQueue(name)
      requireSupport('cancel()', capabilities.cancel)
      return false
    },
    inspection: {
      async deadLetters(name, page) {
        requirePage(page)
        return hold.during(getQueue(name).letters.list(page.after, page.limit))
      },
      async redrive(name, ids, positions) {
        requireRedrive(ids, positions)
        return hold.during(getQueue(name).letters.redrive(ids, positions))
      },
    },
    async close() {
      closed.abort(new ClosedError('the queues were closed'))
      await settledWithin(timers, closeWithinMs, Promise.all(consumers))
      const connections = [
        ...consumerConnections.values(),
        commandConnection,
        broker.publisher.connection,
      ]
      await Promise.all(connections.map((connection) => connection.close()))
    },
  }
}

/** Generates dead-letter positions. Three random digits distinguish those of different processes. */
function positions({ clock, random }: Runtime): () => string {
  let deaths = 0
  return () => {
    deaths = (deaths + 1) % 1_000
    const digits = [clock.wallMs(), deaths, Math.floor(random.fraction('dead-letter') * 1_000)]
    return digits.map((part, index) => String(part).padStart(index === 0 ? 14 : 3, '0')).join('')
  }
}
