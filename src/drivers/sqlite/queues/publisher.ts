/**
 * Publishes to one queue in SQLite. The calls of one event loop tick become one batch and one sync. Waiting consumers in this
 * process get their messages in the same transaction, and those of other processes are woken.
 */
import { UnavailableError } from '../../../core/errors/errors.ts'
import type { Published, QueueMessage } from '../../../core/ports/queue-store.ts'
import {
  createBatcher,
  isRefusedValue,
  splitOnRefusal,
} from '../../../core/primitives/calls/batcher.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import type { SqlFile, SqlResult, SqlStatement } from '../../../core/runtime/sql.ts'
import { advanceCounter, type ClockReading } from '../due-clock.ts'
import { parsePublishResults, publishStatements, statementCountOf } from './publish.ts'
import type { TickScheduler } from './tick-scheduler.ts'

/** A consumer in this process that has free capacity and is waiting for messages. */
export interface WaitingConsumer {
  readonly capacity: number
  /** Returns the statements that claim messages for it at the end of the transaction. */
  statements(reading: ClockReading): readonly SqlStatement[]
  /** @param results those of `statements`, or absent if the batch failed, possibly after its commit. */
  onClaimed(reading: ClockReading, results?: readonly SqlResult[]): void
}

export interface SqlitePublisherOptions {
  readonly file: SqlFile
  readonly runtime: Runtime
  readonly durability: 'full' | 'relaxed'
  readonly tick: TickScheduler
  readonly topic: string
  /** In order of waiting time, longest first. The publisher removes the consumers that it serves. */
  readonly waiting: Set<WaitingConsumer>
  readClock(): ClockReading
  /**
   * Returns the queue's id if it is known. Avoiding an `await` keeps the batch in the same transaction as the rest of the
   * tick.
   */
  cachedQueueId(): number | undefined
  queueId(): Promise<number>
}

const batchMax = 400
/** The file takes 1,000 statements in a batch. This leaves room for those of the whole batch, and for the consumers' claims. */
const messageStatementsMax = 800
const consumersPerBatchMax = 16
/** A length check takes time proportional to the queue's length, so slow checks are run less often. */
const lengthCheckEveryMs = 100
const lengthCheckShare = 0.02

const isAtLimit = (table: string): string => `EXISTS (SELECT 1 FROM ${table} WHERE queue = ?1
    LIMIT 1 OFFSET (SELECT length_max - 1 FROM holdfast_queue WHERE id = ?1))`
/** Messages that are blocked behind their key are not ready, and appear only in the lane table. */
const IS_FULL = `
  SELECT ${isAtLimit('holdfast_queue_ready')} OR ${isAtLimit('holdfast_queue_lane')} AS is_full`

export function createPublisher(
  options: SqlitePublisherOptions,
): (message: QueueMessage) => Promise<Published> {
  const { file, runtime, durability, tick, topic, waiting, readClock, cachedQueueId, queueId } =
    options
  const { clock } = runtime
  let isFull = false
  /** When the length is checked next. It is infinite during a check. */
  let checkAtMs = 0

  async function checkLength(queue: number): Promise<void> {
    const startMs = clock.monotonicMs()
    checkAtMs = Number.POSITIVE_INFINITY
    try {
      const statements = [{ sql: IS_FULL, parameters: [queue] }]
      const { results } = await file.run({ statements, mode: 'read' })
      isFull = results[0]?.rows[0]?.is_full === 1
    } finally {
      const endMs = clock.monotonicMs()
      checkAtMs = endMs + Math.max(lengthCheckEveryMs, (endMs - startMs) / lengthCheckShare)
    }
  }

  /** Takes the consumers that have waited longest, until they have room for `count` messages. */
  function takeWaiting(count: number): readonly WaitingConsumer[] {
    const taken: WaitingConsumer[] = []
    let capacity = 0
    for (const consumer of waiting) {
      if (capacity >= count || taken.length === consumersPerBatchMax) break
      waiting.delete(consumer)
      taken.push(consumer)
      capacity += consumer.capacity
    }
    return taken
  }

  async function store(
    queue: number,
    messages: readonly QueueMessage[],
  ): Promise<readonly Published[]> {
    const now = readClock()
    const inserts = publishStatements(queue, messages, Math.floor(clock.wallMs()))
    const consumers = takeWaiting(messages.length)
    const claims = consumers.map((consumer) => consumer.statements(now))
    const capacity = consumers.reduce((sum, consumer) => sum + consumer.capacity, 0)
    // Other consumers must be woken if these cannot take everything, or to learn of a new due time.
    const wakes = capacity < messages.length || messages.some(({ delayMs = 0 }) => delayMs > 0)
    try {
      const { results } = await file.run({
        statements: [advanceCounter(now, messages.length), ...inserts, ...claims.flat()],
        durability,
        hints: wakes ? [topic] : [],
      })
      let start = 1 + inserts.length
      for (const [index, consumer] of consumers.entries()) {
        const end = start + (claims[index]?.length ?? 0)
        consumer.onClaimed(now, results.slice(start, end))
        start = end
      }
      return parsePublishResults(messages, results.slice(1))
    } catch (error) {
      for (const consumer of consumers) consumer.onClaimed(now)
      throw error
    }
  }

  /** Counts the batches that were started, so that a refused one can tell whether a later one is in flight. */
  let batches = 0
  let splitting: Promise<unknown> | undefined

  /** The parts of a refused batch are sent again, and no later batch may overtake them. */
  async function storeOrSplit(queue: number, messages: readonly QueueMessage[]) {
    while (splitting) await splitting
    batches += 1
    const batchNumber = batches
    try {
      return await store(queue, messages)
    } catch (error) {
      if (!isRefusedValue(error) || messages.length === 1) throw error
      // A later batch is already in flight, so resending a message with a key would reorder it.
      if (batchNumber !== batches && messages.some(({ key }) => key !== undefined)) {
        throw new UnavailableError('a message of the same batch was refused; send this one again', {
          cause: error,
        })
      }
      const parts = splitOnRefusal((part: readonly QueueMessage[]) => store(queue, part))(messages)
      splitting = parts
      return await parts.finally(() => {
        if (splitting === parts) splitting = undefined
      })
    }
  }

  return createBatcher<QueueMessage, Published>({
    defer: tick.publish,
    sizeMax: batchMax,
    weight: { of: statementCountOf, max: messageStatementsMax },
    inFlightMax: 2, // the file keeps their order
    async send(messages) {
      const queue = cachedQueueId() ?? (await queueId())
      if (clock.monotonicMs() >= checkAtMs) {
        const lengthCheck = checkLength(queue)
        // A full queue accepts nothing until a check finds room. Otherwise the check runs in the background.
        if (isFull) await lengthCheck
        else lengthCheck.catch(() => {})
      }
      return isFull ? messages.map(() => 'full') : storeOrSplit(queue, messages)
    },
  })
}
