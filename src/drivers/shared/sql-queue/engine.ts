/**
 * What a SQL server contributes to a queue: its statements, and how its idle consumers are woken. The control flow is
 * in the other files of this folder. Each method is one round trip unless it says otherwise.
 */

import type { QueueMessage, QueueStats } from '../../../core/ports/queue-store.ts'
import type { Outages } from '../connection/outages.ts'
import type { ListedRow, RowQuery } from '../queue-admin/rows.ts'

export interface SqlQueue {
  /** The key of its row in `holdfast_queue`. */
  readonly id: number
  /** The name, including the namespace. */
  readonly name: string
}

/** Runs `work`, and again after a new declaration if the queue turns out to be gone. */
export type WithQueue = <Result>(work: (queue: SqlQueue) => Promise<Result>) => Promise<Result>

export interface QueueRow {
  readonly id: number
  readonly length_max: number
  readonly retain_ms: number
}

export interface MessageColumns {
  readonly id: string
  readonly key: string | null
  readonly headers: string | null
  readonly body: string
  readonly attempts: number
}

export interface TakenRow extends MessageColumns {
  readonly row_id: string
  readonly published_ms: number
}

export interface DeadLetterRow extends MessageColumns {
  readonly position: string
  readonly reason: string
  readonly died_ms: number
}

/** The most expired ids that one call of `publishChecked` deletes. Released routines contain this number. */
export const idsPurgedPerPublish = 100

export interface SqlQueueEngine {
  /** For `QueueCapabilities`. */
  readonly durability: string
  /** Encodes a boolean for the JSON that the server's routines read. */
  flag(value: boolean): boolean | number
  /** Reports failures that no caller sees. */
  readonly outages: Outages
  /** Creates the queue or updates it. `null` keeps a setting. */
  declare(name: string, lengthMax: number | null, retainMs: number | null): Promise<QueueRow>
  isFull(queue: SqlQueue): Promise<boolean>
  /** Splits a batch that may exceed the size of one request. Default: one part. */
  split?(messages: readonly QueueMessage[]): readonly (readonly QueueMessage[])[]
  /** Stores messages that have neither `key` nor `once`. */
  publish(queue: SqlQueue, json: string): Promise<unknown>
  /** @returns the indexes of the messages that were stored, and `-1 - index` for a reused id. The others are duplicates. */
  publishChecked(queue: SqlQueue, json: string, lockTimeoutMs: number): Promise<readonly number[]>
  /** If `false`, the engine ignores `lockTimeoutMs`, and a lock wait ends only with the statement's timeout. */
  readonly hasLockTimeouts: boolean
  /** Whether a method failed, without effect, because another transaction holds a lock. */
  isLockTimeout(error: unknown): boolean
  /** Those of the rows that can be settled now: no other transaction holds them or their keys. */
  unlockedRows(rows: readonly string[]): Promise<readonly string[]>
  /** Deletes up to about `count` ids whose deduplication window has ended. */
  purgeIds(queue: SqlQueue, count: number): Promise<unknown>
  /** Called after a commit that made messages ready. A lost wake-up only delays them. */
  wake(queue: SqlQueue): void
  /** `wake` for a caller whose process may stop as soon as the result has settled. It never rejects. Default: `wake`. */
  ensureWake?(queue: SqlQueue): Promise<void> | undefined
  consumer(ttlMs: number, queue: () => Promise<SqlQueue>): SqlConsumerEngine
  stats(queue: SqlQueue): Promise<QueueStats>
  cancel(queue: SqlQueue, id: string): Promise<boolean>
  cancelledAgoMs(queue: SqlQueue, id: string): Promise<number | undefined>
  deadLetters(queue: SqlQueue, after: string, limit: number): Promise<readonly DeadLetterRow[]>
  lastDeadPosition(queue: SqlQueue): Promise<string>
  /** Moves the named dead letters, with as many round trips as that takes. @returns how many. */
  redrive(queue: SqlQueue, ids: readonly string[], positions?: readonly string[]): Promise<number>
  /** Moves one batch of the dead letters up to a position. @returns how many. */
  redriveUpTo(queue: SqlQueue, position: string): Promise<number>
  /** The names, with the namespace, that lie between two bounds. */
  names(after: string, before: string): Promise<readonly string[]>
  /** This and the next two take the name with the namespace, and do not declare it. */
  list(name: string, query: RowQuery): Promise<readonly ListedRow[]>
  find(name: string, id: string): Promise<readonly ListedRow[]>
  isPaused(name: string): Promise<boolean>
  /** Also wakes the consumers. */
  pause(queue: SqlQueue, isPaused: boolean): Promise<unknown>
  /** Deletes the named dead letters, or without `ids` one batch of those up to a position. @returns how many. */
  discard(
    queue: SqlQueue,
    ids: readonly string[] | null,
    position: string,
    positions?: readonly string[],
  ): Promise<number>
  /** Whether a method failed, without effect, because the queue's id is no longer that of its name. */
  isGone?(error: unknown): boolean
  /** Called once for a queue that is gone, before it is declared again. */
  reportGone?(queue: SqlQueue): void
  /** Called when all consumers have left. */
  close?(): void
}

export interface SqlExchange {
  readonly consumer: string
  readonly take: number
  /** How many messages the consumer holds after these settlements. */
  readonly left: number
  /** Rows that are done and have no key, which is the common case. They need no lock on the queue. */
  readonly done: readonly string[]
  /** All other settlements, as JSON. */
  readonly others: string | null
  /**
   * The rows that the consumer holds, including those that it settles now. The server requeues any other row that it
   * has assigned to this consumer. `null` skips the comparison.
   */
  readonly known: readonly string[] | null
  /** With 0, only the statement's timeout applies. */
  readonly lockTimeoutMs: number
}

export interface SqlExchangeResult {
  readonly rows: readonly TakenRow[]
  /** There may be work for another consumer. */
  readonly hasMore: boolean
  readonly pollInMs?: number | undefined
}

export interface SqlConsumerEngine {
  /** Inserts a consumer row. @returns its id. */
  begin(queue: SqlQueue): Promise<string>
  /** Settles, sends a heartbeat and takes messages. @returns `undefined` if the consumer has expired. */
  exchange(queue: SqlQueue, request: SqlExchange): Promise<SqlExchangeResult | undefined>
  /** Resolves when there may be work, after `maxMs`, or on abort. */
  waitForWork(maxMs: number, signal: AbortSignal): Promise<void>
  /** Deletes the consumer row and requeues its messages. */
  leave(consumer: string): Promise<unknown>
  /** Called when this consumer id is no longer used. */
  forget?(consumer: string): void
  /** No other method is called after this one. */
  close?(): void
}

export const toQueueMessage = ({ id, body, headers, key }: MessageColumns): QueueMessage => ({
  id,
  body,
  ...(headers === null ? {} : { headers: JSON.parse(headers) as Record<string, string> }),
  ...(key === null ? {} : { key }),
})
