/**
 * Delivers batches to one topic: retries what Kafka calls retriable until a deadline, and tracks for each partition
 * whether an attempt may have been stored. Retries keep the producer id and sequence numbers, so the broker drops the repeats.
 */
import { errorMessage } from '../../../errors/describe-error.ts'
import {
  ClosedError,
  InvalidArgumentError,
  OutcomeUnknownError,
  outcomeOf,
} from '../../../errors.ts'
import { backoffMs } from '../../../runtime/backoff.ts'
import type { Outage } from '../../../runtime/lifecycle/outage.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import { sleep } from '../../../runtime/sleep.ts'
import { awaitResponse } from '../../shared/response-timeout.ts'
import {
  answerWithinMs,
  type Batches,
  causesOf,
  isKafkaError,
  isSilence,
  kafkaError,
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
export type Delivered = Map<number, number | Error>

export interface Delivery {
  /** One call at a time. */
  deliver(batches: Batches): Promise<Delivered>
  close(): void
}

interface Round {
  readonly pending: Map<number, NonNullable<ReturnType<Batches['get']>>>
  readonly results: Delivered
  readonly perhapsStored: Set<number>
  /** Why each pending partition failed last. */
  readonly errors: Map<number, Error>
}

const backoff = { baseMs: 50, capMs: 1_000, jitter: 'equal' } as const
/** Batches that were waiting behind one that gave up get one attempt, not a whole deadline each. */
const queuedWithinMs = 100
const beforeAppend =
  /^(NOT_ENOUGH_REPLICAS|UNKNOWN_TOPIC_OR_PARTITION)$|_TOO_LARGE|INVALID_(RECORD|TIMESTAMP)/
/** A broker returns this to its first producer while it allocates producer ids. It is not an outage. */
const fetchingIds = /LOAD_IN_PROGRESS/
/** Sequence numbers wrap to 0. */
const sequenceCount = 2 ** 31
const sequenceErrors = /SEQUENCE|PRODUCER_(ID|EPOCH)/
const brokerErrors = /LEADER|REPLICAS|REQUEST_TIMED_OUT|STORAGE|LOAD_IN_PROGRESS/

/** Whether the error proves that no partition of the request was written. */
function isUnwritten(error: unknown, partitions: number): boolean {
  const causes = causesOf(error)
  return (
    isKafkaError(error, /TOPIC_AUTHORIZATION_FAILED/) ||
    causes.some(({ name }) => name === notSent) ||
    causes.filter(({ apiId, type }) => beforeAppend.test(apiId ?? type ?? '')).length >= partitions
  )
}

const needsNewConnections = (error: Error): boolean =>
  isSilence(error) || !isKafkaError(error, brokerErrors)

/** A rejected producer id is kept while another partition needs it to deduplicate a retry. */
function needsNewId({ errors, perhapsStored, pending }: Round): boolean {
  const isRefused = (partition: number): boolean =>
    isKafkaError(errors.get(partition), sequenceErrors)
  const partitions = [...pending.keys()]
  return (
    partitions.some(isRefused) &&
    partitions.every((one) => isRefused(one) || !perhapsStored.has(one))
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
  const about = { topic, right: 'Write' }
  const closed = new AbortController()
  let producer: KafkaProducer | undefined
  let state: ProducerState = { sequences: new Map() }
  let gaveUpMs = Number.NEGATIVE_INFINITY

  const answered = <Answer>(answer: Promise<Answer>): Promise<Answer> =>
    awaitResponse(timers, answerWithinMs, answer, () => {})

  function retire(): void {
    producer?.close()
    producer = undefined
  }

  /** After this, the broker no longer recognizes retries of earlier batches. */
  function resetProducerId(): void {
    retire()
    state = { sequences: new Map() }
  }

  async function send(own: KafkaProducer, round: Round, list: readonly number[]): Promise<void> {
    const { pending, results, perhapsStored, errors } = round
    try {
      const offsets = await answered(
        own.send(new Map(list.map((one) => [one, pending.get(one) ?? []]))),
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
      const error = kafkaError(cause, 0, about)
      for (const partition of list.filter((one) => pending.has(one))) {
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
  async function attempt(round: Round, isRetry: boolean): Promise<void> {
    const partitions = [...round.pending.keys()]
    round.errors.clear()
    try {
      if (closed.signal.aborted) throw new ClosedError('the logs were closed')
      producer ??= options.newProducer(state)
      const own = producer
      const leaders = await answered(own.leaders(partitions, isRetry))
      const lists = byLeader(partitions, isRetry ? new Map() : leaders)
      await Promise.all(lists.map((list) => send(own, round, list)))
    } catch (cause) {
      const error = kafkaError(cause, 0, about)
      for (const partition of partitions) round.errors.set(partition, error)
    }
  }

  function giveUp(
    { pending, results, perhapsStored }: Round,
    partition: number,
    cause: Error,
  ): void {
    const message = `Kafka may have stored the entries: ${errorMessage(cause)}`
    const isSure = !perhapsStored.has(partition)
    results.set(partition, isSure ? cause : new OutcomeUnknownError(message, { cause }))
    pending.delete(partition)
  }

  return {
    async deliver(batches) {
      const round: Round = {
        ...{ pending: new Map(batches), results: new Map() },
        ...{ perhapsStored: new Set(), errors: new Map() },
      }
      const beganMs = clock.monotonicMs()
      const endMs = beganMs - gaveUpMs < queuedWithinMs ? beganMs : beganMs + retryForMs
      for (let attempts = 0; round.pending.size > 0; attempts++) {
        await attempt(round, attempts > 0)
        const isOver = closed.signal.aborted || clock.monotonicMs() >= endMs
        for (const [partition, error] of round.errors) {
          if (outcomeOf(error) === 'invalid') giveUp(round, partition, error)
          else if (isOver) {
            giveUp(round, partition, error)
            gaveUpMs = clock.monotonicMs()
          } else if (attempts >= 3 || !isKafkaError(error, fetchingIds)) outage.failed(error)
        }
        if (round.errors.size === 0 || round.pending.size === 0) continue
        if (needsNewId(round)) resetProducerId()
        else if ([...round.errors.values()].some(needsNewConnections)) retire()
        const pauseMs = backoffMs(backoff, random, 'kafka-send', attempts + 1)
        // After `close`, the next attempt reports it.
        await sleep(timers, pauseMs, { signal: closed.signal }).catch(() => {})
      }
      if ([...round.results.values()].some((one) => one instanceof Error)) resetProducerId()
      else outage.recovered()
      return round.results
    },
    close() {
      closed.abort()
      retire()
    },
  }
}
