/**
 * One consumer of a queue: what each settlement does in JetStream, and the mover of delayed messages.
 *
 * Nothing is ever published to an existing stream, because its other consumers would get it too. A retry is a negative
 * acknowledgement there, and what needs a copy goes to the queue's own streams, which are read beside it.
 *
 * `own` (`#managed`) is the three streams that Holdfast keeps for a queue: ready, delayed and dead. `theirs`
 * (`#external`) is the existing stream, if the queue is one. `#consumer` pulls what handlers get, and `#mover` pulls
 * the delayed stream and copies what is due to the ready one. A copy is always stored before its original is
 * acknowledged.
 */

import { outcomeOf } from '../../../core/errors/errors.ts'
import type { DriverContext } from '../../../core/ports/driver.ts'
import type {
  Inflow,
  ReceiveOptions,
  Receiver,
  Settlement,
} from '../../../core/ports/queue-store.ts'
import { clampRemainingMs } from '../../../core/runtime/clock-skew.ts'
import type { Outage } from '../../../core/runtime/lifecycle/outage.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import type { NatsClient } from '../client.ts'
import { ensureDurable, ownDurable, type PullSource, toPullSource } from '../durables.ts'
import { decodeEnvelope, decodeWithSubject, type Envelope } from '../envelope.ts'
import type { Destination } from '../existing/destination.ts'
import type { NatsStreams, Stream } from '../streams.ts'
import type { AckAction } from './acknowledgements.ts'
import { type Sources, StreamConsumer } from './consumer.ts'
import type { PulledMessage } from './pull.ts'
import type { QueueStreams } from './queue-streams.ts'

export interface QueueConsumerOptions {
  readonly client: NatsClient
  readonly streams: NatsStreams
  readonly context: DriverContext
  readonly own: QueueStreams
  readonly theirs: Destination | undefined
  readonly options: ReceiveOptions
  readonly receiver: Receiver
}

const moverOptions = { inFlightMax: 100, ttlMs: 10_000 }
/** A longer delay is waited for in parts. */
const waitMsMax = 86_400_000
/** How long the mover holds a message that it cannot hand back to the server's timer. */
const holdMsMax = 1_000
/** Prevents a tight redelivery loop for a message that no handler takes. */
const redeliveryMinMs = 100
const uncountedRetry: Settlement = { outcome: 'retry', delayMs: 0, counts: false }

/** After this delivery the server would keep the message and never deliver it again. */
const isLastDelivery = ({ deliveries, source }: PulledMessage): boolean =>
  deliveries >= source.deliveriesMax

export class QueueConsumer implements Inflow {
  readonly #params: QueueConsumerOptions
  readonly #managed: QueueStreams
  readonly #external: Destination | undefined
  readonly #runtime: Runtime
  readonly #stream: Stream
  readonly #rescueOutage: Outage
  /** The receipts of messages that are held back from the receiver, which must not be told if they are lost. */
  readonly #unseen = new Set<string>()
  /**
   * By message id, the settlements that store a copy. The copy can arrive before its original is acknowledged, and a handler
   * that crashed then would leave both in the queue.
   */
  readonly #replacing = new Map<string, Promise<unknown>>()
  readonly #consumer: StreamConsumer
  #mover: StreamConsumer | undefined
  #isStopping = false
  /** Whether Holdfast's own streams of this queue exist. */
  #hasManaged: boolean
  #isLimitReported = false

  constructor(params: QueueConsumerOptions) {
    this.#params = params
    const { client, own: managed, theirs: external, options } = params
    this.#managed = managed
    this.#external = external
    const { runtime } = params.context
    this.#runtime = runtime
    this.#stream = external?.stream ?? managed.ready
    this.#rescueOutage = client.outages(
      `copying messages at max_deliver of the NATS stream ${this.#stream.name}`,
    )
    this.#hasManaged = external === undefined
    this.#consumer = new StreamConsumer({
      ...options,
      client,
      runtime,
      stream: this.#stream,
      prepare: () => this.#prepare(),
      delivered: (receipt, pulled, isWanted) => this.#onDelivered(receipt, pulled, isWanted),
      lost: (receipt) => this.#onLost(receipt),
    })
    if (external === undefined) this.#mover = this.#moveDelayed()
  }

  readonly settle = (receipt: string, settlement: Settlement): Promise<'settled' | 'lost'> => {
    let original: PulledMessage | undefined
    const settling = this.#consumer.end(receipt, (pulled) => {
      const action = this.#toAckAction(pulled, settlement)
      if ('copy' in action) original = pulled
      return action
    })
    return original === undefined ? settling : this.#trackReplacement(original, settling)
  }

  readonly stop = (): Promise<void> => {
    this.#isStopping = true
    // The mover stops last: its pulls show `stats` that a consumer is alive.
    return this.#consumer.stop().finally(() => this.#mover?.stop())
  }

  async close(): Promise<void> {
    this.#isStopping = true
    await Promise.all([this.#consumer.close(), this.#mover?.close()])
  }

  #isExternal({ source }: PulledMessage): boolean {
    return source.stream === this.#external?.stream
  }

  #decode(pulled: PulledMessage): Envelope {
    return this.#isExternal(pulled) ? decodeWithSubject(pulled) : decodeEnvelope(pulled)
  }

  async #put(to: Stream, envelope: Envelope): Promise<void> {
    if (!this.#hasManaged) await this.#managed.declare({})
    await this.#managed.put(to, envelope)
  }

  #requeue(envelope: Envelope, delayMs: number): Promise<void> {
    return delayMs > 0
      ? this.#put(this.#managed.delayed, { ...envelope, delayMs })
      : this.#put(this.#managed.ready, { ...envelope, delayMs: undefined })
  }

  async #managedSource(target: Stream, ttlMs: number): Promise<PullSource> {
    await this.#managed.declare({})
    const durable = ownDurable(target)
    return toPullSource(durable, await ensureDurable(this.#params.streams, durable, ttlMs))
  }

  /** A user who may only consume cannot create Holdfast's streams. That is reported when a message needs them. */
  async #sideSource(): Promise<PullSource | undefined> {
    const { options, client } = this.#params
    const side = await this.#managedSource(this.#managed.ready, options.ttlMs).catch(
      (error: unknown) => {
        if (outcomeOf(error) === 'invalid') return undefined
        client.outages(`the consumer of the NATS stream ${this.#managed.ready.name}`).failed(error)
      },
    )
    this.#hasManaged = side !== undefined
    if (side === undefined) return undefined
    client.outages(`the consumer of the NATS stream ${this.#managed.ready.name}`).recovered()
    if (!this.#isStopping) this.#mover ??= this.#moveDelayed()
    return side
  }

  async #prepare(): Promise<Sources> {
    const { options } = this.#params
    const { observer } = this.#params.context
    const main =
      this.#external === undefined
        ? await this.#managedSource(this.#managed.ready, options.ttlMs)
        : toPullSource(
            this.#external.durable(),
            await this.#external.open(undefined, options.ttlMs),
          )
    const { name, deliveriesMax } = main
    if (Number.isFinite(deliveriesMax) && !this.#isLimitReported) {
      this.#isLimitReported = true
      observer.event('deliveriesLimited', {
        consumer: name,
        stream: this.#stream.name,
        deliveriesMax,
      })
    }
    return { main, side: this.#external && (await this.#sideSource()) }
  }

  #toAckAction(pulled: PulledMessage, settlement: Settlement): AckAction {
    if (settlement.outcome === 'done') return {}
    const envelope = this.#decode(pulled)
    const attempts = envelope.attempts + pulled.deliveries
    if (settlement.outcome === 'dead') {
      return {
        copy: () =>
          this.#put(this.#managed.dead, { ...envelope, attempts, reason: settlement.reason }),
      }
    }
    const { delayMs, counts = true } = settlement
    // A negative acknowledgement counts as a delivery. Only in an existing stream does it also carry a delay.
    const needsCopy = this.#isExternal(pulled)
      ? !counts && this.#hasManaged
      : !counts || delayMs > 0
    if (!needsCopy && !isLastDelivery(pulled)) return { againInMs: delayMs }
    return {
      copy: () => this.#requeue({ ...envelope, attempts: attempts - (counts ? 0 : 1) }, delayMs),
      otherwiseInMs: Math.max(delayMs, redeliveryMinMs),
    }
  }

  #trackReplacement<T>(original: PulledMessage, settling: Promise<T>): Promise<T> {
    const { id } = this.#decode(original).message
    this.#replacing.set(id, settling)
    return settling.finally(() => {
      if (this.#replacing.get(id) === settling) this.#replacing.delete(id)
    })
  }

  #deliver(receipt: string, pulled: PulledMessage): void {
    const { message, attempts, publishedAtMs } = this.#decode(pulled)
    this.#params.receiver.delivered({
      message,
      receipt,
      attempt: attempts + pulled.deliveries,
      publishedAtMs,
    })
  }

  async #deliverAfter(
    settling: Promise<unknown>,
    receipt: string,
    pulled: PulledMessage,
  ): Promise<void> {
    this.#unseen.add(receipt)
    await settling
    const isHeld = this.#unseen.delete(receipt)
    if (isHeld && !this.#isStopping) this.#deliver(receipt, pulled)
    else await this.settle(receipt, uncountedRetry)
  }

  /** A crash during the last delivery would strand the message, so a copy is handled instead. */
  async #rescue(receipt: string, pulled: PulledMessage): Promise<void> {
    const envelope = this.#decode(pulled)
    const copy = { ...envelope, attempts: envelope.attempts + pulled.deliveries - 1 }
    this.#unseen.add(receipt)
    const isCopied = await this.#rescueOutage.track(this.#requeue(copy, 0)).then(
      () => true,
      () => false, // `track` has reported it
    )
    const isHeld = this.#unseen.delete(receipt)
    if (!isCopied && isHeld && !this.#isStopping) this.#deliver(receipt, pulled)
    else await this.settle(receipt, isCopied ? { outcome: 'done' } : uncountedRetry)
  }

  /** The server keeps the timer of what is not due, so any consumer can move it later. */
  #moveDelayed(): StreamConsumer {
    const moving: StreamConsumer = new StreamConsumer({
      ...moverOptions,
      client: this.#params.client,
      runtime: this.#runtime,
      stream: this.#managed.delayed,
      prepare: async () => ({
        main: await this.#managedSource(this.#managed.delayed, moverOptions.ttlMs),
      }),
      delivered: (receipt, pulled) =>
        void this.#trackReplacement(
          pulled,
          moving.end(receipt, (message) => this.#moveIfDue(message)),
        ),
      lost() {},
    })
    return moving
  }

  #moveIfDue(pulled: PulledMessage): AckAction {
    const { clock, timers } = this.#runtime
    const envelope = decodeEnvelope(pulled)
    const { delayMs = 0 } = envelope
    const waitMs = clampRemainingMs(pulled.storedAtMs + delayMs - clock.wallMs(), delayMs)
    if (waitMs <= 0) return { copy: () => this.#requeue(envelope, 0) }
    if (!isLastDelivery(pulled)) return { againInMs: Math.min(waitMs, waitMsMax) }
    // Each copy has a shorter delay than its original, so the wait ends whatever the wall clock says.
    const remainingMs = Math.min(waitMs, delayMs)
    const dueMs = clock.monotonicMs() + remainingMs
    const held = sleep(timers, Math.min(remainingMs, holdMsMax))
    return {
      copy: () => held.then(() => this.#requeue(envelope, Math.ceil(dueMs - clock.monotonicMs()))),
    }
  }

  #onDelivered(receipt: string, pulled: PulledMessage, isWanted: boolean): void {
    // In our own stream with `max_deliver: 1`, the copy would be at its last delivery too.
    const needsRescue =
      isLastDelivery(pulled) && (this.#isExternal(pulled) || pulled.deliveries > 1)
    const replacement =
      this.#replacing.size > 0 && this.#replacing.get(this.#decode(pulled).message.id)
    if (!isWanted) void this.settle(receipt, uncountedRetry)
    else if (needsRescue) void this.#trackReplacement(pulled, this.#rescue(receipt, pulled))
    else if (replacement) void this.#deliverAfter(replacement, receipt, pulled)
    else this.#deliver(receipt, pulled)
  }

  #onLost(receipt: string): void {
    const wasUnseen = this.#unseen.delete(receipt)
    if (!wasUnseen) this.#params.receiver.lost(receipt)
  }
}
