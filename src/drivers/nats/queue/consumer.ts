/**
 * The pull consumer of one stream. It pulls up to its capacity, renews each message's lease, and acknowledges.
 *
 * JetStream applies a late acknowledgement to the newest delivery. Each message therefore has a local deadline, counted from
 * before the pull, after which the consumer sends nothing about it.
 */
import type { ReceiveOptions } from '../../../core/ports/queue-store.ts'
import { backoffMs } from '../../../core/runtime/backoff.ts'
import { notifier } from '../../../core/runtime/notifier.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import type { NatsClient } from '../client.ts'
import type { PullSource } from '../durables.ts'
import { pendingReadsOf } from '../pending-reads.ts'
import type { Stream } from '../streams.ts'
import { type AckAction, acknowledgements, type InFlightMessage } from './acknowledgements.ts'
import { type PulledMessage, pull } from './pull.ts'

/** `side` is polled between the pulls from `main`, so that the two share the capacity. */
export type Sources = { readonly main: PullSource; readonly side?: PullSource | undefined }

export interface StreamConsumerOptions extends ReceiveOptions {
  readonly client: NatsClient
  readonly runtime: Runtime
  readonly stream: Stream
  /** Makes sure that the durable consumers exist. */
  prepare(): Promise<Sources>
  /** @param isWanted `false` if the message arrived after `stop` or beyond the capacity. It must still be settled. */
  delivered(receipt: string, message: PulledMessage, isWanted: boolean): void
  lost(receipt: string): void
}

export interface StreamConsumer {
  end(receipt: string, decide: (message: PulledMessage) => AckAction): Promise<'settled' | 'lost'>
  /** Resolves when nothing is in flight. */
  stop(): Promise<void>
  /** Releases the messages in flight, and stops. */
  close(): Promise<void>
}

const pullMax = 1_000
const pullMsMax = 5_000
/** The consumer treats a message as lost after this fraction of its lease. */
const safeLeaseFraction = 0.95
/** Two consumers that raise the lease concurrently can leave the shorter value, so each rechecks it. */
const prepareEveryMs = 30_000
const sidePollMs = 250
const backoff = { baseMs: 20, capMs: 1_000, jitter: 'equal' } as const

export function streamConsumer(options: StreamConsumerOptions): StreamConsumer {
  const { client, stream, inFlightMax, takeLimit } = options
  const { clock, timers, random } = options.runtime
  const inFlight = new Map<string, InFlightMessage>()
  const pending = pendingReadsOf(client.connection)
  const changed = notifier(timers)
  const stopping = new AbortController()
  const ended = new AbortController()
  const name = random.id('nats-consumer')
  const pulling = client.outages(`the consumer of the NATS stream ${stream.name}`)
  const renewing = client.outages(`the heartbeat for messages of the NATS stream ${stream.name}`)
  /** Shorter than asked for if the server's lease is. */
  let ttlMs = options.ttlMs
  let renewEveryMs = Math.floor(ttlMs / 4)
  let isRenewing = false
  let receipts = 0
  let isClosed = false
  /** Messages whose acknowledgement is not yet confirmed. The next pull travels with them. */
  let unconfirmed = 0
  const capacity = (): number => inFlightMax - inFlight.size + Math.min(unconfirmed, inFlightMax)

  const leftMs = ({ leasedAtMs }: InFlightMessage): number =>
    leasedAtMs + ttlMs * safeLeaseFraction - clock.monotonicMs()
  const pauseMs = (failures: number): number =>
    backoffMs(backoff, random, 'nats-consumer', failures)

  const { acknowledge, confirm } = acknowledgements({
    client,
    timers,
    stream,
    leftMs,
    pauseMs,
    isClosed: () => isClosed,
  })

  function accept(message: PulledMessage, leasedAtMs: number): void {
    const entry: InFlightMessage = { message, leasedAtMs, state: 'held' }
    if (leftMs(entry) <= renewEveryMs) return // the process stood still: the message is redelivered
    const isWanted = !stopping.signal.aborted && capacity() > 0
    const receipt = `${name}:${receipts++}`
    inFlight.set(receipt, entry)
    options.delivered(receipt, message, isWanted)
  }

  async function prepare(): Promise<Sources> {
    const sources = await options.prepare()
    ttlMs = Math.min(options.ttlMs, sources.main.leaseMs, sources.side?.leaseMs ?? options.ttlMs)
    renewEveryMs = Math.max(1, Math.floor(ttlMs / 4))
    if (!isRenewing) void renewLeases()
    isRenewing = true
    return sources
  }

  function pullCount(): number {
    const free = Math.min(pullMax, capacity())
    if (takeLimit === undefined || free <= 0) return free
    const held = inFlight.size - unconfirmed
    const count = takeLimit.reserve({ free, inFlight: held, responseSizeMax: pending.pullBytes() })
    // A pull may wait for seconds, and `pending` bounds all pulls together.
    takeLimit.release()
    return count
  }

  /** @returns The number of messages received, or `undefined` if no pull was sent. */
  async function pullFrom(source: PullSource, waitMs: number): Promise<number | undefined> {
    const { signal } = stopping
    await client.nextTick() // one pull for the capacity freed in a turn
    changed.clear()
    const count = pullCount()
    const sentMs = clock.monotonicMs()
    const arrived = (message: PulledMessage): void => accept(message, sentMs)
    if (signal.aborted) return undefined
    if (count > 0) return pull(client, timers, { source, count, waitMs, signal, arrived })
    await changed.wait({ signal, timeoutMs: pullMsMax })
    return undefined
  }

  async function pullLoop(): Promise<void> {
    const { signal } = stopping
    let sources: Sources | undefined
    let sideAtMs = 0
    let isSideBusy = false
    let wasSide = false
    for (let failures = 0, prepareAtMs = 0, prepares = 0; !signal.aborted; ) {
      try {
        if (sources === undefined || failures > 0 || clock.monotonicMs() >= prepareAtMs) {
          sources = await prepare()
          prepareAtMs = clock.monotonicMs() + Math.min(100 * 4 ** prepares++, prepareEveryMs)
        }
        const { main, side } = sources
        if (side !== undefined && !wasSide && (isSideBusy || clock.monotonicMs() >= sideAtMs)) {
          const received = await pullFrom(side, 0)
          if (received === undefined) continue
          isSideBusy = received > 0
          sideAtMs = clock.monotonicMs() + sidePollMs
          wasSide = true
          continue
        }
        const waitMs = Math.min(renewEveryMs, side === undefined ? pullMsMax : sidePollMs)
        if ((await pullFrom(main, side && isSideBusy ? 0 : waitMs)) === undefined) continue
        wasSide = false
        failures = 0
        pulling.recovered()
      } catch (error) {
        if (!signal.aborted) pulling.failed(error)
        wasSide = !wasSide // a source that fails must not stop the other
        await sleep(timers, pauseMs(++failures), { signal }).catch(() => {}) // rejects only on stop
      }
    }
  }

  function lose(receipt: string, entry: InFlightMessage): void {
    entry.state = 'lost'
    options.lost(receipt)
  }

  function renew(entry: InFlightMessage): void {
    const sentMs = clock.monotonicMs()
    const renewed = (): void => {
      // A late reply may refer to another consumer's delivery.
      if (leftMs(entry) > 0) entry.leasedAtMs = Math.max(entry.leasedAtMs, sentMs)
    }
    renewing.track(client.request(entry.message.reply, '+WPI')).then(renewed, () => {}) // `track` reports it
  }

  async function renewLeases(): Promise<void> {
    const { signal } = ended
    while (!signal.aborted) {
      let nextMs = renewEveryMs
      for (const [receipt, entry] of inFlight) {
        if (entry.state !== 'held') continue
        const left = leftMs(entry)
        if (left <= 0) lose(receipt, entry)
        else {
          renew(entry)
          nextMs = Math.min(nextMs, Math.ceil(left))
        }
      }
      await sleep(timers, nextMs, { signal, background: true }).catch(() => {})
    }
  }

  const end: StreamConsumer['end'] = async (receipt, decide) => {
    const entry = inFlight.get(receipt)
    if (entry === undefined || entry.state === 'ending') return 'lost'
    const isHeld = entry.state === 'held'
    entry.state = 'ending'
    const action = isHeld ? decide(entry.message) : undefined
    const isDone = action !== undefined && !('againInMs' in action) && action.copy === undefined
    if (isDone) {
      unconfirmed += 1
      changed.notify()
    }
    const isSettled =
      action !== undefined && (await (isDone ? confirm(entry) : acknowledge(entry, action)))
    if (isDone) unconfirmed -= 1
    inFlight.delete(receipt)
    changed.notify()
    return isSettled ? 'settled' : 'lost'
  }

  async function run(): Promise<void> {
    const removePuller = pending.addPuller()
    await pullLoop()
    removePuller()
    while (inFlight.size > 0) await changed.wait()
    ended.abort()
  }
  const running = run()

  return {
    end,
    stop() {
      stopping.abort()
      return running
    },
    close() {
      isClosed = true
      stopping.abort()
      for (const [receipt, { state }] of inFlight) {
        void end(receipt, () => ({ againInMs: 0 }))
        if (state === 'held') options.lost(receipt)
      }
      return running
    },
  }
}
