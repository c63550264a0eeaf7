/**
 * QueueAdmin is an operator's access to the queues of a namespace. Reading delivers nothing, counts no attempt and
 * creates no queue. Errors are those of `QueueStore`.
 */
import type { QueueMessage } from './queue-message.ts'

export interface QueueAdmin {
  /** The queues that any process has declared, sorted. At most 10_000. */
  names(): Promise<readonly string[]>

  /**
   * One page of the messages in a state. Dead letters come newest first, delayed messages by due time, and ready ones in
   * the order of delivery. A message that changes its state between two pages may be missed or listed twice.
   */
  list(queue: string, query: MessageQuery): Promise<MessagePage>

  /** The stored messages with this id, at most 100. A message that is done is no longer stored. */
  find(queue: string, id: string): Promise<readonly ListedMessage[]>

  /**
   * Deletes dead letters. If the letter that parked a key is among the `ids`, the messages behind it return to the queue.
   * Safe to repeat.
   * @param ids 1 to 1_000, or `all` for those that are dead now.
   * @param positions with `ids`: only the letters at these positions.
   * @returns how many were deleted.
   */
  discard(
    queue: string,
    ids: readonly string[] | 'all',
    positions?: readonly string[],
  ): Promise<number>

  /**
   * Stops or resumes deliveries to all consumers, also those that start later. Publishing and settling continue.
   */
  pause(queue: string, isPaused: boolean): Promise<void>

  /** Whether the queue is paused. */
  isPaused(queue: string): Promise<boolean>
}

/** As `QueueStats` counts them. */
export type MessageState = 'ready' | 'blocked' | 'delayed' | 'in-flight' | 'dead'

export interface MessageQuery {
  readonly state: MessageState
  /** Inclusive bounds on the time when a message was dead-lettered or, in other states, published. */
  readonly fromMs?: number | undefined
  readonly toMs?: number | undefined
  /** `next` of the previous page. It stays valid when messages of that page are removed. */
  readonly after?: string | undefined
  /** 1 to 1_000. */
  readonly limit: number
}

export interface MessagePage {
  /** With time bounds there may be fewer than `limit`, or none, although more follow. */
  readonly messages: readonly ListedMessage[]
  /** Absent at the end. */
  readonly next?: string | undefined
}

export interface ListedMessage {
  readonly message: QueueMessage
  readonly state: MessageState
  /** Deliveries so far, including the current one. */
  readonly attempts: number
  readonly publishedAtMs: number
  /** Set for a delayed message. */
  readonly dueAtMs?: number
  /** Set for a dead letter. */
  readonly diedAtMs?: number
  readonly reason?: string
  /** Set for a dead letter: its `position` in `QueueInspection`. */
  readonly position?: string
}
