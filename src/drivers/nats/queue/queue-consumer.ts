/**
 * One consumer of a queue: what each settlement does in JetStream, and the mover of delayed messages.
 *
 * Nothing is ever published to an existing stream, because its other consumers would get it too. A retry is a negative
 * acknowledgement there, and what needs a copy goes to the queue's own streams, which are read beside it.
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
import { sleep } from '../../../core/runtime/sleep.ts'
import type { NatsClient } from '../client.ts'
import { ensureDurable, ownDurable, type PullSource, toPullSource } from '../durables.ts'
import { decodeEnvelope, decodeWithSubject, type Envelope } from '../envelope.ts'
import type { Destination } from '../existing/destination.ts'
import type { NatsStreams, Stream } from '../streams.ts'
import type { AckAction } from './acknowledgements.ts'
import { type Sources, type StreamConsumer, streamConsumer } from './consumer.ts'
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

export interface QueueConsumer extends Inflow {
  close(): Promise<void>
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

export function createQueueConsumer(params: QueueConsumerOptions): QueueConsumer {
  const { client, streams, own: managed, theirs: external, options, receiver } = params
  const { runtime, observer } = params.context
  const { clock, timers } = runtime
  const stream = external?.stream ?? managed.ready
  const rescuing = client.outages(
    `copying messages at max_deliver of the NATS stream ${stream.name}`,
  )
  /** Receipts that the receiver has not seen. */
  const unseen = new Set<string>()
  /**
   * By message id, the settlements that store a copy. The copy can arrive before its original is acknowledged, and a handler
   * that crashed then would leave both in the queue.
   */
  const replacing = new Map<string, Promise<unknown>>()
  let mover: StreamConsumer | undefined
  let isStopping = false
  let hasManaged = external === undefined
  let isLimitReported = false

  const isExternal = ({ source }: PulledMessage): boolean => source.stream === external?.stream
  const decode = (pulled: PulledMessage): Envelope =>
    isExternal(pulled) ? decodeWithSubject(pulled) : decodeEnvelope(pulled)

  async function put(to: Stream, envelope: Envelope): Promise<void> {
    if (!hasManaged) await managed.declare({})
    await managed.put(to, envelope)
  }
  const requeue = (envelope: Envelope, delayMs: number): Promise<void> =>
    delayMs > 0
      ? put(managed.delayed, { ...envelope, delayMs })
      : put(managed.ready, { ...envelope, delayMs: undefined })

  async function managedSource(target: Stream, ttlMs: number): Promise<PullSource> {
    await managed.declare({})
    const durable = ownDurable(target)
    return toPullSource(durable, await ensureDurable(streams, durable, ttlMs))
  }

  /** A user who may only consume cannot create Holdfast's streams. That is reported when a message needs them. */
  async function sideSource(): Promise<PullSource | undefined> {
    const side = await managedSource(managed.ready, options.ttlMs).catch((error: unknown) => {
      if (outcomeOf(error) === 'invalid') return undefined
      client.outages(`the consumer of the NATS stream ${managed.ready.name}`).failed(error)
    })
    hasManaged = side !== undefined
    if (side === undefined) return undefined
    client.outages(`the consumer of the NATS stream ${managed.ready.name}`).recovered()
    if (!isStopping) mover ??= moveDelayed()
    return side
  }

  async function prepare(): Promise<Sources> {
    const main =
      external === undefined
        ? await managedSource(managed.ready, options.ttlMs)
        : toPullSource(external.durable(), await external.open(undefined, options.ttlMs))
    const { name, deliveriesMax } = main
    if (Number.isFinite(deliveriesMax) && !isLimitReported) {
      isLimitReported = true
      observer.event('deliveriesLimited', { consumer: name, stream: stream.name, deliveriesMax })
    }
    return { main, side: external && (await sideSource()) }
  }

  function toAckAction(pulled: PulledMessage, settlement: Settlement): AckAction {
    if (settlement.outcome === 'done') return {}
    const envelope = decode(pulled)
    const attempts = envelope.attempts + pulled.deliveries
    if (settlement.outcome === 'dead') {
      return { copy: () => put(managed.dead, { ...envelope, attempts, reason: settlement.reason }) }
    }
    const { delayMs, counts = true } = settlement
    const needsCopy = isExternal(pulled) ? !counts && hasManaged : !counts || delayMs > 0
    if (!needsCopy && !isLastDelivery(pulled)) return { againInMs: delayMs }
    return {
      copy: () => requeue({ ...envelope, attempts: attempts - (counts ? 0 : 1) }, delayMs),
      otherwiseInMs: Math.max(delayMs, redeliveryMinMs),
    }
  }

  function trackReplacement<T>(original: PulledMessage, settling: Promise<T>): Promise<T> {
    const { id } = decode(original).message
    replacing.set(id, settling)
    return settling.finally(() => replacing.get(id) === settling && replacing.delete(id))
  }

  const settle: Inflow['settle'] = (receipt, settlement) => {
    let original: PulledMessage | undefined
    const settling = consumer.end(receipt, (pulled) => {
      const action = toAckAction(pulled, settlement)
      if ('copy' in action) original = pulled
      return action
    })
    return original === undefined ? settling : trackReplacement(original, settling)
  }

  function deliver(receipt: string, pulled: PulledMessage): void {
    const { message, attempts, publishedAtMs } = decode(pulled)
    receiver.delivered({ message, receipt, attempt: attempts + pulled.deliveries, publishedAtMs })
  }

  async function deliverAfter(
    settling: Promise<unknown>,
    receipt: string,
    pulled: PulledMessage,
  ): Promise<void> {
    unseen.add(receipt)
    await settling
    if (unseen.delete(receipt) && !isStopping) deliver(receipt, pulled)
    else await settle(receipt, uncountedRetry)
  }

  /** A crash during the last delivery would strand the message, so a copy is handled instead. */
  async function rescue(receipt: string, pulled: PulledMessage): Promise<void> {
    const envelope = decode(pulled)
    const copy = { ...envelope, attempts: envelope.attempts + pulled.deliveries - 1 }
    unseen.add(receipt)
    const isCopied = await rescuing.track(requeue(copy, 0)).then(
      () => true,
      () => false, // `track` has reported it
    )
    const isHeld = unseen.delete(receipt)
    if (!isCopied && isHeld && !isStopping) deliver(receipt, pulled)
    else await settle(receipt, isCopied ? { outcome: 'done' } : uncountedRetry)
  }

  /** The server keeps the timer of what is not due, so any consumer can move it later. */
  function moveDelayed(): StreamConsumer {
    function move(pulled: PulledMessage): AckAction {
      const envelope = decodeEnvelope(pulled)
      const { delayMs = 0 } = envelope
      const waitMs = clampRemainingMs(pulled.storedAtMs + delayMs - clock.wallMs(), delayMs)
      if (waitMs <= 0) return { copy: () => requeue(envelope, 0) }
      if (!isLastDelivery(pulled)) return { againInMs: Math.min(waitMs, waitMsMax) }
      // Each copy has a shorter delay than its original, so the wait ends whatever the wall clock says.
      const remainingMs = Math.min(waitMs, delayMs)
      const dueMs = clock.monotonicMs() + remainingMs
      const held = sleep(timers, Math.min(remainingMs, holdMsMax))
      return {
        copy: () => held.then(() => requeue(envelope, Math.ceil(dueMs - clock.monotonicMs()))),
      }
    }
    const moving: StreamConsumer = streamConsumer({
      ...moverOptions,
      client,
      runtime,
      stream: managed.delayed,
      prepare: async () => ({ main: await managedSource(managed.delayed, moverOptions.ttlMs) }),
      delivered: (receipt, pulled) => void trackReplacement(pulled, moving.end(receipt, move)),
      lost() {},
    })
    return moving
  }

  const consumer = streamConsumer({
    ...options,
    client,
    runtime,
    stream,
    prepare,
    delivered(receipt, pulled, isWanted) {
      const replacement = replacing.size > 0 && replacing.get(decode(pulled).message.id)
      if (!isWanted) void settle(receipt, uncountedRetry)
      // In our own stream with `max_deliver: 1`, the copy would be at its last delivery too.
      else if (isLastDelivery(pulled) && (isExternal(pulled) || pulled.deliveries > 1))
        void trackReplacement(pulled, rescue(receipt, pulled))
      else if (replacement) void deliverAfter(replacement, receipt, pulled)
      else deliver(receipt, pulled)
    },
    lost(receipt) {
      if (!unseen.delete(receipt)) receiver.lost(receipt)
    },
  })
  if (external === undefined) mover = moveDelayed()

  return {
    settle,
    stop() {
      isStopping = true
      // The mover stops last: its pulls show `stats` that a consumer is alive.
      return consumer.stop().finally(() => mover?.stop())
    },
    async close() {
      isStopping = true
      await Promise.all([consumer.close(), mover?.close()])
    },
  }
}
