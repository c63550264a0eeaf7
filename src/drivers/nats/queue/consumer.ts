/**
 * The pull consumer of one stream. It pulls up to its capacity, renews each message's lease, and acknowledges.
 *
 * JetStream applies a late acknowledgement to the newest delivery. Each message therefore has a local deadline, counted from
 * before the pull, after which the consumer sends nothing about it.
 *
 * Two loops run side by side. `#pullLoop` pulls until `stop`, and `#renewLeases` runs until nothing is in flight. A
 * message in `#inFlight` is `held` from its arrival, `lost` once its deadline has passed, and `ending` from the call of
 * `end` until its acknowledgement has settled. A lost message takes up capacity until its handler calls `end` too.
 */

import type { ReceiveOptions } from '../../../core/ports/queue-store.ts'
import { backoffMs } from '../../../core/runtime/backoff.ts'
import type { Outage } from '../../../core/runtime/lifecycle/outage.ts'
import { type Notifier, notifier } from '../../../core/runtime/notifier.ts'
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

const pullMax = 1_000
const pullMsMax = 5_000
/** The consumer treats a message as lost after this fraction of its lease. */
const safeLeaseFraction = 0.95
/** Two consumers that raise the lease concurrently can leave the shorter value, so each rechecks it. */
const prepareEveryMs = 30_000
const sidePollMs = 250
const backoff = { baseMs: 20, capMs: 1_000, jitter: 'equal' } as const

const isPlainAck = (action: AckAction): boolean =>
  !('againInMs' in action) && action.copy === undefined

export class StreamConsumer {
  readonly #options: StreamConsumerOptions
  readonly #inFlight = new Map<string, InFlightMessage>()
  readonly #pending: ReturnType<typeof pendingReadsOf>
  readonly #changed: Notifier
  readonly #stopping = new AbortController()
  readonly #ended = new AbortController()
  readonly #name: string
  readonly #pullOutage: Outage
  readonly #renewalOutage: Outage
  readonly #acks: ReturnType<typeof acknowledgements>
  readonly #running: Promise<void>
  /** Shorter than asked for if the server's lease is. */
  #ttlMs: number
  #renewEveryMs: number
  #isRenewing = false
  #receipts = 0
  #isClosed = false
  /** Messages whose acknowledgement is not yet confirmed. The next pull travels with them. */
  #unconfirmed = 0

  constructor(options: StreamConsumerOptions) {
    this.#options = options
    const { client, stream } = options
    const { timers, random } = options.runtime
    this.#pending = pendingReadsOf(client.connection)
    this.#changed = notifier(timers)
    this.#name = random.id('nats-consumer')
    this.#pullOutage = client.outages(`the consumer of the NATS stream ${stream.name}`)
    this.#renewalOutage = client.outages(
      `the heartbeat for messages of the NATS stream ${stream.name}`,
    )
    this.#ttlMs = options.ttlMs
    this.#renewEveryMs = Math.floor(this.#ttlMs / 4)
    this.#acks = acknowledgements({
      client,
      timers,
      stream,
      leftMs: (entry) => this.#leftMs(entry),
      pauseMs: (failures) => this.#pauseMs(failures),
      isClosed: () => this.#isClosed,
    })
    this.#running = this.#run()
  }

  /** Settles a message. `decide` is called synchronously, and only if the message is still held. */
  async end(
    receipt: string,
    decide: (message: PulledMessage) => AckAction,
  ): Promise<'settled' | 'lost'> {
    const entry = this.#inFlight.get(receipt)
    if (entry === undefined || entry.state === 'ending') return 'lost'
    const isHeld = entry.state === 'held'
    entry.state = 'ending'
    const action = isHeld ? decide(entry.message) : undefined
    let isSettled = false
    if (action !== undefined && isPlainAck(action)) {
      this.#unconfirmed += 1
      this.#changed.notify()
      isSettled = await this.#acks.confirm(entry)
      this.#unconfirmed -= 1
    } else if (action !== undefined) isSettled = await this.#acks.acknowledge(entry, action)
    this.#inFlight.delete(receipt)
    this.#changed.notify()
    return isSettled ? 'settled' : 'lost'
  }

  /** Resolves when nothing is in flight. */
  stop(): Promise<void> {
    this.#stopping.abort()
    return this.#running
  }

  /** Releases the messages in flight, and stops. */
  close(): Promise<void> {
    this.#isClosed = true
    this.#stopping.abort()
    for (const [receipt, { state }] of this.#inFlight) {
      void this.end(receipt, () => ({ againInMs: 0 }))
      if (state === 'held') this.#options.lost(receipt)
    }
    return this.#running
  }

  #capacity(): number {
    const { inFlightMax } = this.#options
    return inFlightMax - this.#inFlight.size + Math.min(this.#unconfirmed, inFlightMax)
  }

  #leftMs({ leasedAtMs }: InFlightMessage): number {
    const { clock } = this.#options.runtime
    return leasedAtMs + this.#ttlMs * safeLeaseFraction - clock.monotonicMs()
  }

  #pauseMs(failures: number): number {
    const { random } = this.#options.runtime
    return backoffMs(backoff, random, 'nats-consumer', failures)
  }

  #accept(message: PulledMessage, leasedAtMs: number): void {
    const entry: InFlightMessage = { message, leasedAtMs, state: 'held' }
    if (this.#leftMs(entry) <= this.#renewEveryMs) return // the process stood still: the message is redelivered
    const isWanted = !this.#stopping.signal.aborted && this.#capacity() > 0
    const receipt = `${this.#name}:${this.#receipts}`
    this.#receipts += 1
    this.#inFlight.set(receipt, entry)
    this.#options.delivered(receipt, message, isWanted)
  }

  async #prepare(): Promise<Sources> {
    const sources = await this.#options.prepare()
    this.#ttlMs = Math.min(
      this.#options.ttlMs,
      sources.main.leaseMs,
      sources.side?.leaseMs ?? this.#options.ttlMs,
    )
    this.#renewEveryMs = Math.max(1, Math.floor(this.#ttlMs / 4))
    if (!this.#isRenewing) void this.#renewLeases()
    this.#isRenewing = true
    return sources
  }

  #pullCount(): number {
    const { takeLimit } = this.#options
    const free = Math.min(pullMax, this.#capacity())
    if (takeLimit === undefined || free <= 0) return free
    const held = this.#inFlight.size - this.#unconfirmed
    const count = takeLimit.reserve({
      free,
      inFlight: held,
      responseSizeMax: this.#pending.pullBytes(),
    })
    // A pull may wait for seconds, and `pending` bounds all pulls together.
    takeLimit.release()
    return count
  }

  /** @returns The number of messages received, or `undefined` if no pull was sent. */
  async #pullFrom(source: PullSource, waitMs: number): Promise<number | undefined> {
    const { client } = this.#options
    const { clock, timers } = this.#options.runtime
    const { signal } = this.#stopping
    await client.nextTick() // one pull for the capacity freed in a turn
    this.#changed.clear()
    const count = this.#pullCount()
    const sentMs = clock.monotonicMs()
    const arrived = (message: PulledMessage): void => this.#accept(message, sentMs)
    if (signal.aborted) return undefined
    if (count > 0) return pull(client, timers, { source, count, waitMs, signal, arrived })
    await this.#changed.wait({ signal, timeoutMs: pullMsMax })
    return undefined
  }

  async #pullLoop(): Promise<void> {
    const { clock, timers } = this.#options.runtime
    const { signal } = this.#stopping
    let sources: Sources | undefined
    let prepares = 0
    let prepareAtMs = 0
    let failures = 0
    let sideAtMs = 0
    let isSideBusy = false
    // The two sources take turns, so that neither starves.
    let wasSide = false
    while (!signal.aborted) {
      try {
        if (sources === undefined || failures > 0 || clock.monotonicMs() >= prepareAtMs) {
          sources = await this.#prepare()
          // The first checks come soon, because consumers that start together are the ones that race.
          prepareAtMs = clock.monotonicMs() + Math.min(100 * 4 ** prepares, prepareEveryMs)
          prepares += 1
        }
        const { main, side } = sources
        const isSideDue = isSideBusy || clock.monotonicMs() >= sideAtMs
        if (side !== undefined && !wasSide && isSideDue) {
          const received = await this.#pullFrom(side, 0)
          if (received === undefined) continue
          isSideBusy = received > 0
          sideAtMs = clock.monotonicMs() + sidePollMs
          wasSide = true
          continue
        }
        const waitMs = Math.min(this.#renewEveryMs, side === undefined ? pullMsMax : sidePollMs)
        const received = await this.#pullFrom(main, side && isSideBusy ? 0 : waitMs)
        if (received === undefined) continue
        wasSide = false
        failures = 0
        this.#pullOutage.recovered()
      } catch (error) {
        if (!signal.aborted) this.#pullOutage.failed(error)
        wasSide = !wasSide // a source that fails must not stop the other
        failures += 1
        await sleep(timers, this.#pauseMs(failures), { signal }).catch(() => {}) // rejects only on stop
      }
    }
  }

  #lose(receipt: string, entry: InFlightMessage): void {
    entry.state = 'lost'
    this.#options.lost(receipt)
  }

  #renew(entry: InFlightMessage): void {
    const { clock } = this.#options.runtime
    const sentMs = clock.monotonicMs()
    const renewed = (): void => {
      // A late reply may refer to another consumer's delivery.
      if (this.#leftMs(entry) > 0) entry.leasedAtMs = Math.max(entry.leasedAtMs, sentMs)
    }
    this.#renewalOutage
      .track(this.#options.client.request(entry.message.reply, '+WPI'))
      .then(renewed, () => {}) // `track` reports it
  }

  async #renewLeases(): Promise<void> {
    const { timers } = this.#options.runtime
    const { signal } = this.#ended
    while (!signal.aborted) {
      let nextMs = this.#renewEveryMs
      for (const [receipt, entry] of this.#inFlight) {
        if (entry.state !== 'held') continue
        const left = this.#leftMs(entry)
        if (left <= 0) this.#lose(receipt, entry)
        else {
          this.#renew(entry)
          nextMs = Math.min(nextMs, Math.ceil(left))
        }
      }
      await sleep(timers, nextMs, { signal, background: true }).catch(() => {})
    }
  }

  async #run(): Promise<void> {
    const removePuller = this.#pending.addPuller()
    await this.#pullLoop()
    removePuller()
    while (this.#inFlight.size > 0) await this.#changed.wait()
    this.#ended.abort()
  }
}
