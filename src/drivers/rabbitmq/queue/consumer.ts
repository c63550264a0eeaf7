/**
 * A push consumer. RabbitMQ delivers up to the prefetch count, and redelivers unacknowledged messages when the channel closes.
 * The consumer resubscribes after a lost channel. `settlements.ts` settles each delivery.
 */

import type {
  Inflow,
  QueueCapabilities,
  ReceiveOptions,
  Receiver,
  Settlement,
} from '../../../core/ports/queue-store.ts'
import { backoffMs } from '../../../core/runtime/backoff.ts'
import { sharedAbortController } from '../../../core/runtime/lifecycle/shared-signal.ts'
import { notifier } from '../../../core/runtime/notifier.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import type { Outages } from '../../shared/connection/outages.ts'
import { requireReceive, requireSettlement } from '../../shared/queue-arguments.ts'
import type { AmqpChannel, AmqpMessage } from '../client.ts'
import { amqpError, isMissing, missingError } from '../errors.ts'
import { decodeMessage, isUncountedRedelivery } from '../wire/message.ts'
import { type Subscription, subscription } from '../wire/subscription.ts'
import type { OpenedQueue } from './opened-queue.ts'
import { backoff, createSettler, type PendingDelivery } from './settlements.ts'

export interface ConsumerOptions extends ReceiveOptions {
  readonly runtime: Runtime
  readonly capabilities: QueueCapabilities
  readonly receiver: Receiver
  /** The store was closed. */
  readonly closed: AbortSignal
  /** Opens a channel; makes the queue if it is gone. */
  connect(): Promise<AmqpChannel>
  readonly queue: OpenedQueue
  readonly outages: Outages
  addInFlight(delta: number): void
}

export interface Consumer extends Inflow {
  /** Resolves when it has stopped, by itself or with its store. */
  readonly ended: Promise<void>
}

/** Held messages beyond this take capacity from the handlers. */
const heldMax = 100
const uncountedRetry = { outcome: 'retry', delayMs: 0, counts: false } as const

const isUncountedRetry = (how: Settlement): boolean =>
  how.outcome === 'retry' && how.delayMs === 0 && how.counts === false

export function rabbitmqConsumer(options: ConsumerOptions): Consumer {
  requireReceive(options, options.capabilities)
  const { runtime, inFlightMax, receiver, closed, queue, takeLimit } = options
  const { clock, timers, random } = runtime
  const name = queue.topology.consumed().queue
  /** The messages that the receiver is handling, by receipt. */
  const delivered = new Map<string, PendingDelivery>()
  /** Ready for the receiver, when it has capacity. */
  let waiting: PendingDelivery[] = []
  /** Those whose copy could not be stored at once. The server sends others in their place. */
  const held = new Set<PendingDelivery>()
  /**
   * Messages that a copy without a delay is replacing. No handler starts meanwhile: a copy can arrive before its original is
   * acknowledged, and a handler that crashed then would leave both in the queue.
   */
  const replacing = new Set<PendingDelivery>()
  /** By message id, the originals of delayed retries. Only their own copies wait for them, so that failures slow no other message. */
  const retrying = new Map<string, PendingDelivery>()
  let unfinished = 0
  const changed = notifier(timers)
  // Each held message listens to it.
  const stopping = sharedAbortController()
  const over = stopping.signal
  const stop = (): void => stopping.abort()
  closed.addEventListener('abort', stop)
  const consuming = options.outages(`the consumer of the RabbitMQ queue "${name}"`)
  let current: Subscription | undefined
  let isTopUpDeferred = false
  /** What `takeLimit` has allowed so far. */
  let prefetch = takeLimit === undefined ? inFlightMax : 0
  const stopped = new Promise<undefined>((resolve) => {
    over.addEventListener('abort', () => resolve(undefined), { once: true })
  })
  const newId = (): string => random.id('foreign-message')
  const settle = createSettler({
    runtime,
    queue,
    over,
    stopped,
    closed,
    finish,
    outage: options.outages(`moving retries and dead letters of the RabbitMQ queue "${name}"`),
    hold(entry) {
      held.add(entry)
      endReplacement(entry)
      topUp()
    },
    redeliver(entry) {
      waiting.unshift(entry)
      topUp()
    },
  })

  function onMessage(from: Subscription, raw: AmqpMessage): void {
    const received = decodeMessage(raw, clock.wallMs(), newId)
    const entry = { received, from, attempt: received.attempts, isLost: false }
    queue.depth.onDelivered(received.envelope.at)
    options.addInFlight(1)
    unfinished += 1
    // A copy stores the attempt that crashed. Without it, a poison message would never reach `attemptsMax`.
    const needsCopy = isUncountedRedelivery(raw) && queue.existing?.retries !== 'hold'
    if (needsCopy) replacing.add(entry)
    if (over.aborted || needsCopy) void settle(entry, uncountedRetry)
    else if (canDeliver() && isReady(entry) && !waiting.some(isReady)) deliver(entry)
    else waiting.push(entry)
    if (prefetch < inFlightMax) topUp()
  }

  function isReady({ received }: PendingDelivery): boolean {
    return !retrying.has(received.message.id)
  }

  function canDeliver(): boolean {
    return delivered.size < inFlightMax && replacing.size === 0
  }

  function deliver(entry: PendingDelivery): void {
    const { message, envelope } = entry.received
    const receipt = random.id('receipt')
    delivered.set(receipt, entry)
    receiver.delivered({ message, receipt, attempt: entry.attempt, publishedAtMs: envelope.at })
  }

  function finish(entry: PendingDelivery): void {
    unfinished -= 1
    options.addInFlight(-1)
    changed.notify()
    if (held.delete(entry)) topUp()
    endReplacement(entry)
  }

  function endReplacement(entry: PendingDelivery): void {
    const { id } = entry.received.message
    const wasRetrying = retrying.get(id) === entry && retrying.delete(id)
    if (replacing.delete(entry) || wasRetrying) topUp()
  }

  function lose(from: Subscription): void {
    replacing.clear()
    retrying.clear()
    for (const entry of waiting.filter((other) => other.from === from)) finish(entry)
    waiting = waiting.filter((other) => other.from !== from)
    for (const [receipt, entry] of delivered) {
      if (entry.from !== from || entry.isLost) continue
      entry.isLost = true
      receiver.lost(receipt)
    }
  }

  /** The prefetch count cannot be lowered, and each increase costs a further consumer, so it at least doubles. */
  function growPrefetch(): void {
    if (takeLimit === undefined || prefetch === inFlightMax) return
    const inFlight = Math.min(delivered.size, inFlightMax)
    const allowed = inFlight + takeLimit.reserve({ free: inFlightMax - inFlight, inFlight })
    takeLimit.release()
    if (allowed >= Math.min(2 * prefetch, inFlightMax)) prefetch = allowed
  }

  /** Lost deliveries use capacity until they are settled. The current channel may then prefetch more. */
  function topUp(): void {
    if (isTopUpDeferred) return
    isTopUpDeferred = true
    timers.defer(() => {
      isTopUpDeferred = false
      while (!over.aborted && canDeliver()) {
        const index = waiting.findIndex(isReady)
        if (index === -1) break
        deliver(waiting.splice(index, 1)[0] as PendingDelivery)
      }
      if (over.aborted || current === undefined) return
      let lost = 0
      for (const { from } of delivered.values()) lost += from === current ? 0 : 1
      growPrefetch()
      current.raisePrefetch(prefetch - lost)
      current.setExtraPrefetch(Math.min(held.size, heldMax))
    })
  }

  /** @returns `undefined` if the consumer stops first. */
  async function connect(): Promise<AmqpChannel | undefined> {
    const connecting = consuming.watch(options.connect())
    const channel = await Promise.race([connecting, stopped])
    if (channel === undefined) connecting.then((late) => late.close()).catch(() => {}) // the consumer has stopped
    return channel
  }

  async function run(): Promise<void> {
    for (let failures = 1; !over.aborted; failures++) {
      try {
        const channel = await connect()
        if (channel === undefined) break
        current = subscription(channel, name, runtime, onMessage, consuming.recovered)
        topUp()
        await Promise.race([current.ended, stopped])
        if (over.aborted) break
        consuming.failed(toConsumerError(current.failure(), queue))
        if (current.hasBegun()) failures = 1
        lose(current)
      } catch (error) {
        if (!over.aborted) consuming.failed(error)
      }
      current = undefined
      const pauseMs = backoffMs(backoff, random, 'subscribe', failures)
      await sleep(timers, pauseMs, { signal: over }).catch(() => {}) // the consumer has stopped
    }
    await end(current)
  }

  async function end(last: Subscription | undefined): Promise<void> {
    if (!closed.aborted) {
      await last?.cancel()
      void last?.ended.then(() => lose(last))
      for (const entry of waiting.splice(0)) void settle(entry, uncountedRetry)
    }
    while (unfinished > 0 && !closed.aborted) await changed.wait({ signal: closed })
    if (last !== undefined) lose(last)
    closed.removeEventListener('abort', stop)
    await last?.close()
  }

  const ended = new Promise<void>((resolve) => timers.defer(() => void run().then(resolve)))
  return {
    ended,
    async settle(receipt, settlement) {
      requireSettlement(settlement, options.capabilities)
      const entry = delivered.get(receipt)
      if (entry === undefined) return 'lost'
      delivered.delete(receipt)
      if (isUncountedRetry(settlement)) replacing.add(entry)
      else if (settlement.outcome === 'retry' && settlement.delayMs > 0)
        retrying.set(entry.received.message.id, entry)
      if (waiting.length > 0 || entry.from !== current) topUp()
      return settle(entry, settlement)
    },
    stop() {
      stop()
      return ended
    },
  }
}

function toConsumerError(error: unknown, { existing }: OpenedQueue): unknown {
  const isGone = existing !== undefined && isMissing(error)
  return isGone ? missingError(`the queue "${existing.queue}"`, error) : amqpError(error)
}
