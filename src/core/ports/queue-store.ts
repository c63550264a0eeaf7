/**
 * Work queues. Each message goes to one consumer, and is redelivered if that consumer crashes.
 *
 * Guaranteed:
 * - Once `publish` has resolved, the message is delivered at least once, until it is settled as done or dead.
 * - A consumer never has more deliveries in flight than it requested.
 * - A lost delivery can no longer change the message (but see `QueueCapabilities.receipts`).
 * - Deliveries are counted, so a message that crashes its consumers is detected.
 *
 * Not guaranteed:
 * - Exactly-once delivery. Make the effect idempotent, or write it in one transaction with the message's id.
 * - Order, except between messages with the same key.
 *
 * Callers renew nothing: the store sends one heartbeat for all deliveries of a consumer.
 *
 * Durations are whole milliseconds. Text must not contain NUL or lone surrogates, which JSON never does. Besides the errors
 * that it names, a method throws only `UnavailableError` or `StoreBusyError` (nothing happened), `OutcomeUnknownError` (it may
 * have happened), `InvalidArgumentError` (out of range), `CapabilityMissingError` (the engine does not support it) or
 * `ClosedError`.
 */

import type { OutageReports } from './data/outage-reports.ts'
import type { QueueAdmin } from './data/queue-admin.ts'
import type { QueueMessage } from './data/queue-message.ts'
import type { HoldsValues } from './data/stored-values.ts'

export interface QueueStore extends HoldsValues {
  readonly capabilities: QueueCapabilities

  /**
   * Creates the queue if needed, and applies the given settings. Omitted ones stay unchanged. Idempotent. Call it once before
   * using the queue: senders pass no settings, and the owner passes its own.
   * @returns the settings in effect. An engine may round them, or refuse to change an existing queue.
   */
  declare(queue: string, settings: Partial<QueueSettings>): Promise<QueueSettings>

  /**
   * Stores a message. Calls in one tick of the event loop are batched, but each succeeds or fails independently. Messages with
   * the same key keep the order of the calls, awaited or not, as long as none fails.
   * @throws {OutcomeUnknownError} it may be stored. Publish it again with the same id and `once: 'remembered'`.
   */
  publish(queue: string, message: QueueMessage): Promise<Published>

  /**
   * Starts a subscription, which reconnects automatically until it is stopped.
   * @param receiver must not throw. It is never called synchronously within a call of this port.
   */
  receive(queue: string, options: ReceiveOptions, receiver: Receiver): Inflow

  /** Returns the size and age of the backlog. Every engine must support it, because alerts and autoscaling use it. */
  stats(queue: string): Promise<QueueStats>

  /**
   * Removes a waiting message, whether it is ready, delayed or blocked by its key. If two have the id, it removes the older.
   * It also clears the id from deduplication, so that it can be published again.
   * @returns `false` if the message was already delivered, or is unknown.
   * @throws {CapabilityMissingError} where `capabilities.cancel` is `refused`.
   */
  cancel(queue: string, id: string): Promise<boolean>

  /**
   * Returns how long ago a message with this id was cancelled, for a sender that may be repeating an earlier publish. That is
   * known for `retainMs`, or until the id is published again. Absent if the engine does not record cancellations.
   */
  cancelledAgoMs?(queue: string, id: string): Promise<number | undefined>

  /** Whether the driver maps this queue to one that other programs own. Its messages are not encrypted. */
  isExisting?(queue: string): boolean

  /** Reads dead letters without consuming them. Absent if the engine cannot. */
  readonly inspection?: QueueInspection

  /** Lists, finds and discards messages, and pauses queues. Absent on brokers that can only deliver. */
  readonly admin?: QueueAdmin
}

/**
 * The result of `publish`. With `full`, the queue is at its limit and stored nothing, and the sender may retry. With
 * `duplicate`, it already has this id. With `reused`, it has the id with another `digest`, and stored nothing.
 */
export type Published = 'stored' | 'duplicate' | 'reused' | 'full'

export interface QueueSettings {
  /**
   * A soft limit on waiting messages. It is checked periodically, so bursts may exceed it, and
   * messages in flight or delayed may not count. 1 to 10_000_000. Default 1_000_000.
   */
  readonly lengthMax: number
  /**
   * How long the id of a message published with `once: 'remembered'` is remembered. 0 to 604_800_000 (7 days).
   * Default 600_000.
   */
  readonly retainMs: number
}

export type { QueueMessage }

export interface ReceiveOptions {
  /** The maximum number of unsettled deliveries, including lost ones. 1 to 10_000. */
  readonly inFlightMax: number
  /**
   * The visibility timeout: how long after a consumer's last heartbeat its messages are redelivered. A lower value recovers
   * faster, but needs more heartbeats and tolerates less blocking of the event loop. An engine with one timeout for the whole
   * queue uses the longest requested. `ttlMinMs` to 86_400_000.
   */
  readonly ttlMs: number
  /** Notified when the engine fails or hangs, and when it recovers. A driver may report outages itself instead. */
  readonly outage?: OutageReports | undefined
  /** Lowers `inFlightMax` while the messages would not fit in the consumer's memory. */
  readonly takeLimit?: TakeLimit | undefined
}

export interface TakeLimit {
  /**
   * Called before each request for messages. `free` is what `inFlightMax` allows, and `responseSizeMax` is the engine's own limit
   * for one response, in characters.
   * @returns how many to ask for. It is 0 only while messages are in flight: ask again after a settlement.
   */
  reserve(request: {
    readonly free: number
    readonly inFlight: number
    readonly responseSizeMax?: number
  }): number
  /** Called when the request has ended. */
  release(): void
}

export interface Receiver {
  /** Called for each message that the store hands to this consumer. */
  delivered(delivery: Delivery): void
  /**
   * Others may get this delivery's message: stop working on it. It stays in flight until it is settled,
   * because the work may need a moment to stop. Called once, and not after `settle` was called.
   */
  lost(receipt: string): void
}

export interface Inflow {
  /**
   * Acknowledges or rejects a delivery and frees its slot, so that the response can carry the next message. Call it once for
   * each delivery, also for a lost one. It retries until the store responds or the delivery is lost, and rejects only invalid
   * arguments.
   * @returns `lost` if it is known to have changed nothing, and the message is redelivered. After `settled`, it may still be
   * redelivered if the engine crashes at that moment.
   */
  settle(receipt: string, settlement: Settlement): Promise<'settled' | 'lost'>

  /**
   * Takes messages only while fewer than `count` are in flight, from the next request on. 1 to `inFlightMax`.
   * Where it is present, a message that is settled for a retry without a delay keeps its place at the front of the queue.
   * Absent on brokers.
   */
  limit?(count: number): void

  /** Stops fetching, and resolves when the caller has settled every delivery in flight. Idempotent. */
  stop(): Promise<void>
}

export interface Delivery {
  /** Has `id`, `body`, `headers` and `key`, but not the options that it was published with. */
  readonly message: QueueMessage
  /** Uniquely identifies this delivery. */
  readonly receipt: string
  /**
   * How often the message was delivered, this time included, so 1 at first. It may be too high
   * by deliveries whose handler never started, and too low after a crash of the engine itself.
   */
  readonly attempt: number
  /** By the sender's wall clock. It is for display and metrics. */
  readonly publishedAtMs: number
}

export type Settlement =
  | { readonly outcome: 'done' }
  /** Redelivers the message after `delayMs`. It keeps its place within its key. */
  | {
      readonly outcome: 'retry'
      readonly delayMs: number
      /** Whether this attempt counts. `false` if no handler ran: a shutdown, an unknown version. Default `true`. */
      readonly counts?: boolean
      /** This consumer cannot read the message. The store may offer it to other consumers before `delayMs`. */
      readonly isForOthers?: boolean
    }
  /** Dead-letters the message. */
  | {
      readonly outcome: 'dead'
      /** At most 4_096 characters. */
      readonly reason: string
      /**
       * With `true`, all current and future messages of the key are dead-lettered in order, with the same reason, until
       * this one is redriven or discarded. It needs `orderByKey`. Default `false`.
       */
      readonly parksKey?: boolean
    }

/**
 * How an engine supports a feature. `native` is one atomic operation. `composed` is several, of which a crash may repeat one;
 * the driver's page states the cost. `refused` throws `CapabilityMissingError`.
 */
export type Support = 'native' | 'composed' | 'refused'

export interface QueueCapabilities {
  readonly delay: Support
  /** The longest supported `delayMs`, or 0 if `delay` is refused. */
  readonly delayMaxMs: number
  /** The fraction of its delay by which rounding can make a message late. Load can add to that. */
  readonly delayRounding: number
  readonly urgent: Support
  /** `once: 'remembered'` */
  readonly onceRemembered: Support
  /** `once: 'while-waiting'` */
  readonly onceWhileWaiting: Support
  /** `composed`: only messages that were published with `once` are known. */
  readonly cancel: Support
  readonly orderByKey: Support
  /**
   * Without `inspection`, the dead letters of `orders` are the messages of the queue `orders.dead`, with
   * `deadLetterHeaders`.
   */
  readonly deadLetters: Support
  readonly lengthMax: Support
  /**
   * With `seen`, `stats` reports the age of what this process has seen, so the oldest message can be older. Absent if the
   * engine knows the age.
   */
  readonly age?: 'seen'
  readonly ttlMinMs: number
  /**
   * With `timed`, `lost` is called before the message can be redelivered, unless the process was paused. With `connection`,
   * the engine redelivers when the connection breaks, possibly before this process notices.
   */
  readonly lease: 'timed' | 'connection'
  /**
   * `fenced`: the engine refuses to settle a lost delivery. `timed`: the driver does, by its own clock;
   * a process that is paused between that check and the request can settle another consumer's delivery.
   */
  readonly receipts: 'fenced' | 'timed'
  /** Describes the failures that a resolved `publish` survives, such as "fsync on one disk". */
  readonly durability: string
}

/** The headers that describe a dead letter on engines that store it as an ordinary message. */
export const deadLetterHeaders = {
  reason: 'x-dead-reason',
  attempts: 'x-dead-attempts',
  /** 20 digits that sort in dead-lettering order. The first 14 are the wall time in milliseconds. */
  position: 'x-dead-position',
} as const

/** For operators and tests. The cost of a read does not grow with the length of the queue, unless stated. */
export interface QueueInspection {
  /** Dead letters, the oldest first, after `after` (a `position`). `limit`: 1 to 1_000. */
  deadLetters(
    queue: string,
    page: { readonly after?: string; readonly limit: number },
  ): Promise<readonly DeadLetter[]>

  /**
   * Moves dead letters back to the queue with their ids and keys, and resets their attempts. Messages with the same key return
   * in publish order, and a parked key gets its letters back from the one that parked it, or from an older one among the
   * `ids`. It is safe to retry, because each dead letter is moved once.
   * @param ids 1 to 1_000 message ids, or `all` for the current dead letters. If two share an id, both are moved.
   * @param positions with `ids`: only the letters at these positions. One that was redriven and has died again has a new position.
   * @returns how many were moved.
   */
  redrive(
    queue: string,
    ids: readonly string[] | 'all',
    positions?: readonly string[],
  ): Promise<number>
}

export interface DeadLetter {
  /** Sorts as text in dead-lettering order. */
  readonly position: string
  readonly message: QueueMessage
  readonly reason: string
  readonly attempts: number
  /** Wall time of the store. */
  readonly diedAtMs: number
}

/** May be a second old. */
export interface QueueStats {
  /** Includes messages whose delay is over, and those of consumers whose lease has ended. */
  readonly ready: number
  /** How long the oldest of those has been ready. 0 if there is none. */
  readonly oldestMs: number
  readonly delayed: number
  readonly inFlight: number
  /** Waiting behind a message of the same key. */
  readonly blocked: number
  readonly dead: number
}

/**
 * The record space that says which namespace owns each ambiguous stored name. It describes one store, so a move neither copies
 * it nor deletes it from SQL servers.
 */
export const joinedNamesSpace = 'joined-names'
