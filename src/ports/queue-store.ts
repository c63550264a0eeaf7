/**
 * QueueStore gives each message to one consumer, and to another one if the first dies with it.
 *
 * Guaranteed: once `publish` has resolved, a message is delivered at least once, until somebody settles
 * it as done or dead; a consumer never has more in flight than it asked for; a delivery that was lost can
 * no longer change the message (but see `QueueCapabilities.receipts`); deliveries are counted, so a
 * message that kills its consumers is found out.
 * Not guaranteed: exactly one delivery. Make the effect idempotent, or write it in one transaction with
 * the message's id. Nor an order, except between messages of one key.
 *
 * There is nothing to renew: a consumer shows signs of life by itself, one for all it has in flight.
 *
 * Durations are whole milliseconds. Text has neither NUL nor lone surrogates; JSON never has. Besides
 * the errors named, every method throws `UnavailableError` or `StoreBusyError` (nothing happened),
 * `OutcomeUnknownError` (it may have happened), `InvalidArgumentError` (out of range),
 * `CapabilityMissingError` (asked for what the engine refuses) or `ClosedError`, and nothing else.
 */

import type { OutageReports } from './data/outage-reports.ts'
import type { QueueAdmin } from './data/queue-admin.ts'
import type { QueueMessage } from './data/queue-message.ts'
import type { HoldsValues } from './data/stored-values.ts'

export interface QueueStore extends HoldsValues {
  readonly capabilities: QueueCapabilities

  /**
   * Makes the queue if there is none, and moves its settings towards `wanted`; what is absent stays as
   * it is. Idempotent. Call it once before the queue is used: senders with nothing wanted, the owner
   * with its settings.
   * @returns the settings that hold now. An engine may round, or refuse to change an existing queue.
   */
  declare(queue: string, wanted: Partial<QueueSettings>): Promise<QueueSettings>

  /**
   * Stores one message. Each stands alone: a neighbour's failure says nothing about this one. Calls made
   * in one turn of the event loop travel together, so sending a thousand at once costs few round trips.
   * Messages of one key keep the order of these calls, awaited or not, as long as none of them fails.
   * @throws {OutcomeUnknownError} it may be stored. Publish it again with the same id and `once: 'remembered'`.
   */
  publish(queue: string, message: QueueMessage): Promise<Published>

  /**
   * Begins to receive. Reconnects by itself, until it is stopped.
   * @param receiver is called from a turn of its own, never within a call of this port, and must not
   * throw.
   */
  receive(queue: string, options: ReceiveOptions, receiver: Receiver): Inflow

  /** How much waits, and for how long. On every engine: alerts and scaling stand on it. */
  stats(queue: string): Promise<QueueStats>

  /**
   * Takes back a message that waits: ready, delayed, or behind another one of its key. Of two with one
   * id it takes the older. It forgets the id, so that a new message with it is stored.
   * @returns `false` once it was delivered, or if it is unknown.
   * @throws {CapabilityMissingError} where `capabilities.cancel` is `refused`.
   */
  cancel(queue: string, id: string): Promise<boolean>

  /**
   * How long ago a message with this id was cancelled, for a sender that may be repeating an older publication. Known for
   * `retainMs`, or until the id is published again. Absent where the engine keeps no such note.
   */
  cancelledAgoMs?(queue: string, id: string): Promise<number | undefined>

  /** Whether the driver maps this queue to one that other programs own. Its messages are not encrypted. */
  isExisting?(queue: string): boolean

  /** Looks at dead letters without receiving them. Absent where the engine cannot. */
  readonly inspection?: QueueInspection

  /** Lists, finds and discards messages, and pauses queues. Absent on brokers that can only deliver. */
  readonly admin?: QueueAdmin
}

/**
 * `full`: the queue is at its limit and took nothing; a sender that waits for capacity asks again. `duplicate`: it
 * has this id already.
 */
export type Published = 'stored' | 'duplicate' | 'full'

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
  /** Deliveries in flight at most: delivered and not yet settled, the lost ones included. 1 to 10_000. */
  readonly inFlightMax: number
  /**
   * How long a consumer may be silent before others get what it has in flight. Shorter: faster recovery,
   * more heartbeats, and less tolerance for a blocked event loop. An engine with one lease for the
   * whole queue takes the longest that was asked for. `ttlMinMs` to 86_400_000.
   */
  readonly ttlMs: number
  /** Is told when the engine fails or stops answering, and when it works again. A driver may report that by itself instead. */
  readonly outage?: OutageReports | undefined
}

export interface Receiver {
  delivered(delivery: Delivery): void
  /**
   * Others may get this delivery's message: stop working on it. It stays in flight until it is settled,
   * because the work may need a moment to stop. Called once, and not after `settle` was called.
   */
  lost(receipt: string): void
}

export interface Inflow {
  /**
   * Ends a delivery and frees capacity, so that the next message can come along with the answer.
   * Call it once for each delivery, also for a lost one. It is retried until the store has answered or
   * the delivery is lost, and rejects only what is out of range.
   * @returns `lost` if it is known to have changed nothing: another consumer has the message, or will.
   * After `settled` it may still be redelivered, if the engine crashes at that moment.
   */
  settle(receipt: string, how: Settlement): Promise<'settled' | 'lost'>

  /**
   * Takes messages only while fewer than `count` are in flight, from the next request on. 1 to `inFlightMax`.
   * Where it is present, a message that is settled for a retry without a delay keeps its place at the front of the queue.
   * Absent on brokers.
   */
  limit?(count: number): void

  /**
   * Takes no more. What is in flight can still be settled, and must be.
   * Resolves when nothing is in flight. Safe to repeat.
   */
  stop(): Promise<void>
}

export interface Delivery {
  /** Its `id`, `body`, `headers` and `key`; how it was to be stored is no longer told. */
  readonly message: QueueMessage
  /** Names this delivery of this message, and no other. */
  readonly receipt: string
  /**
   * How often the message was delivered, this time included, so 1 at first. It may be too high
   * by deliveries whose handler never started, and too low after a crash of the engine itself.
   */
  readonly attempt: number
  /** Wall time of the sender, for people and for measures. */
  readonly publishedAtMs: number
}

export type Settlement =
  | { readonly outcome: 'done' }
  /** Back to the queue, not before `delayMs` from now; its place in the order of its key kept. */
  | {
      readonly outcome: 'retry'
      readonly delayMs: number
      /** Whether this attempt counts. `false` if no handler ran: a shutdown, an unknown version. Default `true`. */
      readonly counts?: boolean
      /** This consumer cannot read the message. The store may offer it to other consumers before `delayMs`. */
      readonly isForOthers?: boolean
    }
  /** To the dead letters. */
  | {
      readonly outcome: 'dead'
      /** At most 4_096 characters. */
      readonly reason: string
      /**
       * `true`: the rest of its key, present and future, follows it to the dead letters with the same reason and
       * keeps its order, until a `redrive` puts the whole key back. Where `orderByKey` is not refused. Default `false`.
       */
      readonly parksKey?: boolean
    }

/**
 * `native`: one step of the engine. `composed`: several steps, of which a crash may repeat one, at a
 * cost that the driver's page prints. `refused`: `CapabilityMissingError`.
 */
export type Support = 'native' | 'composed' | 'refused'

export interface QueueCapabilities {
  readonly delay: Support
  /** The longest `delayMs` that is kept to the day. 0 where `delay` is refused. */
  readonly delayMaxMs: number
  /** A delayed message comes late by at most this share of its delay, apart from load. 0: only by load. */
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
  /** `seen`: `stats` goes by what this process has seen, so the oldest message can be older. Absent: it knows. */
  readonly age?: 'seen'
  readonly ttlMinMs: number
  /**
   * `timed`: `lost` is called before others can have the message, unless the process stood still.
   * `connection`: the engine gives it away when the connection breaks, which it may notice first.
   */
  readonly lease: 'timed' | 'connection'
  /**
   * `fenced`: the engine refuses to settle a lost delivery. `timed`: the driver does, by its own clock;
   * a process that is paused between that check and the request can settle another consumer's delivery.
   */
  readonly receipts: 'fenced' | 'timed'
  /** What a resolved `publish` survives, for people: "fsync on one disk", "memory of two of three nodes". */
  readonly durability: string
}

/** What a dead letter says of itself where it is a message of its own. */
export const deadLetterHeaders = {
  reason: 'x-dead-reason',
  attempts: 'x-dead-attempts',
  /** 20 digits that sort in the order in which letters died; the first 14 are wall time in milliseconds. */
  position: 'x-dead-position',
} as const

/** For operators and tests. Reading costs the queue nothing that grows with its length, except where said. */
export interface QueueInspection {
  /** Dead letters, the oldest first, after `after` (a `position`). `limit`: 1 to 1_000. */
  deadLetters(
    queue: string,
    page: { readonly after?: string; readonly limit: number },
  ): Promise<readonly DeadLetter[]>

  /**
   * Puts dead letters back, ids and keys kept, attempts counted from 1 again. Those of one key come back in
   * the order in which they were published; one letter of a parked key brings the whole key along.
   * Not sure whether it happened? Do it again: each letter is moved once.
   * @param ids of messages, 1 to 1_000; of two letters with one id both are moved. `all`: those that lie there now.
   * @returns how many were moved.
   */
  redrive(queue: string, ids: readonly string[] | 'all'): Promise<number>
}

export interface DeadLetter {
  /** Sorts as text in the order in which they died. */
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

/** These records tell which namespace uses a joined name in their store. So a move neither copies them, nor deletes them from SQL servers. */
export const joinedNamesSpace = 'joined-names'
