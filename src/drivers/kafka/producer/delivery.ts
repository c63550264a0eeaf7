/**
 * Delivers batches to one topic: retries what Kafka calls retriable until a deadline, and tracks for each partition
 * whether an attempt may have been stored. Retries keep the producer id and sequence numbers, so the broker drops the repeats.
 *
 * `deliver` works in rounds. Each round sends the `pending` batches, one request for each leader, and moves every
 * partition that is stored or has failed for good to `results`. A partition in `perhapsStored` stays there, so its
 * failure has an unknown outcome even if a later attempt was plainly refused. After any failure the producer id is
 * replaced, because the broker's sequence numbers may then differ from ours.
 */
import { errorMessage } from '../../../core/errors/describe-error.ts'
import {
  ClosedError,
  InvalidArgumentError,
  OutcomeUnknownError,
  outcomeOf,
} from '../../../core/errors/errors.ts'
import { backoffMs } from '../../../core/runtime/backoff.ts'
import type { Outage } from '../../../core/runtime/lifecycle/outage.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import { awaitResponse } from '../../shared/response-timeout.ts'
import {
  type Batches,
  collectCauses,
  isKafkaError,
  isTimeout,
  kafkaError,
  responseTimeoutMs,
} from '../client.ts'
import { type KafkaProducer, notSent, type ProducerState } from './producer.ts'

export interface DeliveryOptions {
  readonly topic: string
  readonly runtime: Pick<Runtime, 'clock' | 'timers' | 'random'>
  readonly retryForMs: number
  readonly outage: Outage
  newProducer(state: ProducerState): KafkaProducer
}

/** For each partition, the offset of its first record or its failure. */
export type DeliveryResults = Map<number, number | Error>

export interface Delivery {
  /** One call at a time. */
  deliver(batches: Batches): Promise<DeliveryResults>
  close(): void
}

interface DeliveryState {
  readonly pending: Map<number, NonNullable<ReturnType<Batches['get']>>>
  readonly results: DeliveryResults
  readonly perhapsStored: Set<number>
  /** Why each pending partition failed last. */
  readonly errors: Map<number, Error>
}

const backoff = { baseMs: 50, capMs: 1_000, jitter: 'equal' } as const
/** Batches that were waiting behind one that gave up get one attempt, not a whole deadline each. */
const queuedWithinMs = 100
/** The errors that a broker returns before it writes anything. */
const beforeAppend =
  /^(NOT_ENOUGH_REPLICAS|UNKNOWN_TOPIC_OR_PARTITION)$|_TOO_LARGE|INVALID_(RECORD|TIMESTAMP)/
/** A broker returns this to its first producer while it allocates producer ids. It is not an outage. */
const fetchingIds = /LOAD_IN_PROGRESS/
/** Sequence numbers wrap to 0. */
const sequenceCount = 2 ** 31
const sequenceErrors = /SEQUENCE|PRODUCER_(ID|EPOCH)/
/** A broker that returns one of these is responding, so its connections can be kept. */
const brokerErrors = /LEADER|REPLICAS|REQUEST_TIMED_OUT|STORAGE|LOAD_IN_PROGRESS/

/** Whether the error proves that no partition of the request was written. */
function isUnwritten(error: unknown, partitions: number): boolean {
  const causes = collectCauses(error)
  return (
    isKafkaError(error, /TOPIC_AUTHORIZATION_FAILED/) ||
    causes.some(({ name }) => name === notSent) ||
    causes.filter(({ apiId, type }) => beforeAppend.test(apiId ?? type ?? '')).length >= partitions
  )
}

const needsNewConnections = (error: Error): boolean =>
  isTimeout(error) || !isKafkaError(error, brokerErrors)

/** A rejected producer id is kept while another partition needs it to deduplicate a retry. */
function needsNewId({ errors, perhapsStored, pending }: DeliveryState): boolean {
  const isRefused = (partition: number): boolean =>
    isKafkaError(errors.get(partition), sequenceErrors)
  const partitions = [...pending.keys()]
  return (
    partitions.some(isRefused) &&
    partitions.every((partition) => isRefused(partition) || !perhapsStored.has(partition))
  )
}

/** Each partition with an unknown leader gets its own request. */
function byLeader(partitions: readonly number[], leaders: ReadonlyMap<number, number>): number[][] {
  const lists = new Map<number | string, number[]>()
  for (const partition of partitions) {
    const leader = leaders.get(partition) ?? `alone ${partition}`
    lists.set(leader, [...(lists.get(leader) ?? []), partition])
  }
  return [...lists.values()]
}

export function topicDelivery(options: DeliveryOptions): Delivery {
  const { topic, runtime, retryForMs, outage } = options
  const { clock, timers, random } = runtime
  const access = { topic, right: 'Write' }
  const closed = new AbortController()
  let producer: KafkaProducer | undefined
  let state: ProducerState = { sequences: new Map() }
  let abandonedAtMs = Number.NEGATIVE_INFINITY

  const withTimeout = <Reply>(response: Promise<Reply>): Promise<Reply> =>
    awaitResponse(timers, responseTimeoutMs, response, () => {})

  function closeProducer(): void {
    producer?.close()
    producer = undefined
  }

  /** After this, the broker no longer recognizes retries of earlier batches. */
  function resetProducerId(): void {
    closeProducer()
    state = { sequences: new Map() }
  }

  async function send(
    current: KafkaProducer,
    delivery: DeliveryState,
    list: readonly number[],
  ): Promise<void> {
    const { pending, results, perhapsStored, errors } = delivery
    try {
      const offsets = await withTimeout(
        current.send(new Map(list.map((partition) => [partition, pending.get(partition) ?? []]))),
      )
      for (const partition of list) {
        const offset = offsets.get(partition)
        if (offset === undefined) throw new Error(`the response lacks partition ${partition}`)
        const next = (state.sequences.get(partition) ?? 0) + (pending.get(partition)?.length ?? 0)
        state.sequences.set(partition, next % sequenceCount)
        results.set(partition, offset)
        pending.delete(partition)
      }
    } catch (cause) {
      const error = kafkaError(cause, 0, access)
      for (const partition of list.filter((partition) => pending.has(partition))) {
        if (!isUnwritten(cause, list.length)) perhapsStored.add(partition)
        // A rejected record says nothing about the other partitions, so each is retried separately.
        if (!(error instanceof InvalidArgumentError)) errors.set(partition, error)
        else if (list.length === 1) {
          results.set(partition, error)
          pending.delete(partition)
        }
      }
    }
  }

  /** A retry sends each partition separately, so that each gets its own result. */
  async function attempt(delivery: DeliveryState, isRetry: boolean): Promise<void> {
    const partitions = [...delivery.pending.keys()]
    delivery.errors.clear()
    try {
      if (closed.signal.aborted) throw new ClosedError('the logs were closed')
      producer ??= options.newProducer(state)
      const current = producer
      const leaders = await withTimeout(current.leaders(partitions, isRetry))
      const lists = byLeader(partitions, isRetry ? new Map() : leaders)
      await Promise.all(lists.map((list) => send(current, delivery, list)))
    } catch (cause) {
      const error = kafkaError(cause, 0, access)
      for (const partition of partitions) delivery.errors.set(partition, error)
    }
  }

  function abandon(
    { pending, results, perhapsStored }: DeliveryState,
    partition: number,
    cause: Error,
  ): void {
    const message = `Kafka may have stored the entries: ${errorMessage(cause)}`
    const isUnstored = !perhapsStored.has(partition)
    results.set(partition, isUnstored ? cause : new OutcomeUnknownError(message, { cause }))
    pending.delete(partition)
  }

  return {
    async deliver(batches) {
      const delivery: DeliveryState = {
        pending: new Map(batches),
        results: new Map(),
        perhapsStored: new Set(),
        errors: new Map(),
      }
      const beganMs = clock.monotonicMs()
      const wasQueued = beganMs - abandonedAtMs < queuedWithinMs
      const endMs = wasQueued ? beganMs : beganMs + retryForMs
      for (let attempts = 0; delivery.pending.size > 0; attempts++) {
        await attempt(delivery, attempts > 0)
        const isLastAttempt = closed.signal.aborted || clock.monotonicMs() >= endMs
        for (const [partition, error] of delivery.errors) {
          if (outcomeOf(error) === 'invalid') abandon(delivery, partition, error)
          else if (isLastAttempt) {
            abandon(delivery, partition, error)
            abandonedAtMs = clock.monotonicMs()
          } else if (attempts >= 3 || !isKafkaError(error, fetchingIds)) outage.failed(error)
        }
        if (delivery.errors.size === 0 || delivery.pending.size === 0) continue
        if (needsNewId(delivery)) resetProducerId()
        else if ([...delivery.errors.values()].some(needsNewConnections)) closeProducer()
        const pauseMs = backoffMs(backoff, random, 'kafka-send', attempts + 1)
        // After `close`, the next attempt reports it.
        await sleep(timers, pauseMs, { signal: closed.signal }).catch(() => {})
      }
      if ([...delivery.results.values()].some((result) => result instanceof Error))
        resetProducerId()
      else outage.recovered()
      return delivery.results
    },
    close() {
      closed.abort()
      closeProducer()
    },
  }
}
