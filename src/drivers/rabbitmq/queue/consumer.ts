/**
 * Push consumer: RabbitMQ sends as many messages as there is room for (`prefetch`), and gives them to others when the
 * channel is gone. After a loss it subscribes again by itself.
 */

import type {
  Inflow,
  QueueCapabilities,
  ReceiveOptions,
  Receiver,
  Settlement,
} from '../../../ports/queue-store.ts'
import { backoffMs } from '../../../runtime/backoff.ts'
import { notifier } from '../../../runtime/notifier.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import { sleep } from '../../../runtime/sleep.ts'
import type { Outages } from '../../shared/connection/outages.ts'
import { requireReceive, requireSettlement } from '../../shared/queue-arguments.ts'
import type { AmqpChannel, AmqpMessage } from '../client.ts'
import { decodeMessage, type Travelling } from './message.ts'
import { type Subscription, subscription } from './subscription.ts'

export interface ConsumerOptions extends ReceiveOptions {
  readonly runtime: Runtime
  readonly capabilities: QueueCapabilities
  readonly receiver: Receiver
  /** The store was closed. */
  readonly closed: AbortSignal
  /** Opens a channel; makes the queue if it is gone. */
  connect(): Promise<AmqpChannel>
  readonly queue: string
  readonly outages: Outages
  /** For those whose next place is not the head of this queue. Resolves when it is stored there. */
  move(
    travelling: Travelling,
    how: Exclude<Settlement, { outcome: 'done' }>,
  ): Promise<StoredMessage>
  /** A message of this age has just been ready. */
  seen(publishedAtMs: number): void
  /** So many more, or fewer, are in flight. */
  counted(by: number): void
}

export interface Consumer extends Inflow {
  /** Resolves when it has stopped, by itself or with its store. */
  readonly ended: Promise<void>
}

export interface StoredMessage {
  /** Until then a crash of the server can take it. Absent: it cannot. */
  readonly lasting?: Promise<void>
}

interface InFlight {
  readonly raw: AmqpMessage
  readonly from: Subscription
  readonly travelling: Travelling
  isSettling: boolean
  isLost: boolean
}

const backoff = { baseMs: 50, capMs: 2_000, jitter: 'equal' } as const

export function rabbitmqConsumer(options: ConsumerOptions): Consumer {
  requireReceive(options, options.capabilities)
  const { runtime, inFlightMax, receiver, closed, queue } = options
  const { clock, timers, random } = runtime
  const inFlight = new Map<string, InFlight>()
  const changed = notifier(timers)
  const stopping = new AbortController()
  const over = AbortSignal.any([stopping.signal, closed])
  /** Copies that are not safe yet, so that the originals are not acknowledged. */
  const endings = new Set<Promise<unknown>>()
  const consuming = options.outages(`the consumer of the RabbitMQ queue "${queue}"`)
  const moving = options.outages(`moving retries and dead letters of the RabbitMQ queue "${queue}"`)
  let current: Subscription | undefined
  let isTopUpDeferred = false
  const stopped = new Promise<undefined>((resolve) => {
    over.addEventListener('abort', () => resolve(undefined), { once: true })
  })

  function take(from: Subscription, raw: AmqpMessage): void {
    if (over.aborted) {
      from.channel.nack(raw, false, true) // it was under way when the consumer stopped
      return
    }
    const travelling = decodeMessage(raw, clock.wallMs())
    const { message, attempts, publishedAtMs } = travelling
    options.seen(publishedAtMs)
    const receipt = random.id('receipt')
    options.counted(1)
    inFlight.set(receipt, { raw, from, travelling, isSettling: false, isLost: false })
    receiver.delivered({ message, receipt, attempt: attempts, publishedAtMs })
  }

  function lose(from: Subscription): void {
    for (const [receipt, entry] of inFlight) {
      if (entry.from !== from || entry.isLost) continue
      entry.isLost = true
      if (!entry.isSettling) receiver.lost(receipt)
    }
  }

  /** Lost deliveries keep their room until they are settled. Then the present channel may bring more. */
  function topUp(): void {
    if (isTopUpDeferred || current === undefined) return
    isTopUpDeferred = true
    timers.defer(() => {
      isTopUpDeferred = false
      if (over.aborted || current === undefined) return
      let lost = 0
      for (const { from } of inFlight.values()) lost += from === current ? 0 : 1
      current.widen(inFlightMax - lost)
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
        current = subscription(channel, queue, timers, take, consuming.recovered)
        topUp()
        await Promise.race([current.ended, stopped])
        if (over.aborted) break
        consuming.failed(current.failure())
        if (current.hasBegun()) failures = 1
        lose(current)
      } catch (error) {
        if (!over.aborted) consuming.failed(error)
      }
      current = undefined
      const pauseMs = backoffMs(backoff, random, 'subscribe', failures)
      await sleep(timers, pauseMs, { signal: over }).catch(() => {})
    }
    await end(current)
  }

  async function end(last: Subscription | undefined): Promise<void> {
    if (!closed.aborted) {
      await last?.cancel()
      void last?.ended.then(() => lose(last))
    }
    while (inFlight.size > 0 && !closed.aborted) await changed.wait({ signal: closed })
    await Promise.all(endings)
    if (last !== undefined) lose(last)
    await last?.close()
  }

  async function settleNow(entry: InFlight, how: Settlement): Promise<'settled' | 'lost'> {
    const { from, raw, travelling } = entry
    const answer = async (isBack: boolean): Promise<'settled' | 'lost'> =>
      (await from.settle(raw, isBack)) ? 'settled' : 'lost'
    if (how.outcome === 'done') return answer(false)
    if (how.outcome === 'retry' && how.delayMs === 0 && how.counts !== false) return answer(true)
    // First the copy, then the acknowledgement: a crash between them doubles, and never drops.
    for (let failures = 1; !from.isOver() && !closed.aborted; failures++) {
      try {
        const { lasting } = await moving.track(options.move(travelling, how))
        if (lasting === undefined) return answer(false)
        const ending = lasting
          .then(
            () => answer(false),
            () => answer(true),
          )
          .finally(() => endings.delete(ending))
        endings.add(ending)
        return 'settled'
      } catch {
        // `track` has reported it.
        const pauseMs = backoffMs(backoff, random, 'move', failures)
        await sleep(timers, pauseMs, { signal: closed }).catch(() => {})
      }
    }
    return 'lost'
  }

  const ended = new Promise<void>((resolve) => timers.defer(() => void run().then(resolve)))
  return {
    ended,
    async settle(receipt, how) {
      requireSettlement(how, options.capabilities)
      const entry = inFlight.get(receipt)
      if (entry === undefined || entry.isSettling) return 'lost'
      entry.isSettling = true
      const answer = await settleNow(entry, how)
      if (inFlight.delete(receipt)) options.counted(-1)
      changed.notify()
      if (entry.from !== current) topUp()
      return answer
    },
    stop() {
      stopping.abort()
      return ended
    },
  }
}
