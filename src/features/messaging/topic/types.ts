/**
 * The types that the files of a consumer group share.
 */

import type { GroupStats, StoredEntry } from '../../../core/ports/log-store.ts'
import type { Page, Running } from '../../../core/ports/node.ts'
import type { ConsumeOptions, ResolvedConsumerOptions } from '../queue/consume-options.ts'
import type { DeadLetter, Redriven, RedriveOptions } from '../queue/dead-letters.ts'
import type { Handler } from '../queue/handler.ts'
import type { Payloads } from '../queue/payloads.ts'
import type { FreedIds } from './dead-letters/freed-ids.ts'
import type { HeldKeys } from './dead-letters/held-keys.ts'
import type { LazyLog } from './lazy-log.ts'
import type { LocalSemaphore } from './local-semaphore.ts'

export interface GroupOptions {
  /**
   * Where a new group starts reading; a `Date` in the past replays from that time. With `newest` it gets what is sent after
   * `node.start()` has resolved, or after `consume` on a running node. An existing group continues at its checkpoint.
   * @defaultValue 'oldest'
   */
  readonly start?: 'oldest' | 'newest' | Date
  /**
   * What happens to later messages of a key after one becomes a dead letter. With `park` they wait until it is redriven or
   * discarded. With `continue` they are delivered, and a message is retried while its whole partition waits.
   * @defaultValue 'park'
   */
  readonly followers?: 'continue' | 'park'
  /**
   * Keeps the messages that the group has not read beyond the topic's `retainMs`, even while no process runs it. Set `false` for
   * a group that serves one process or one replay.
   * @defaultValue true
   */
  readonly keepUnread?: boolean
}

export interface GroupDefinition<Payload> extends GroupOptions {
  readonly log: LazyLog
  readonly payloads: Payloads<Payload>
  readonly name: string
  /** `TOPIC.GROUP`: for events and for what is stored. */
  readonly label: string
}

/** How a message has failed in its partition. */
export interface EntryFailure {
  readonly reason: string
  readonly attempts: number
  /** Set if it is to be retried: the delay that its error asks for, or 0. */
  readonly retryAfterMs?: number
}

export interface DeadQueue<Payload> {
  readonly keys: HeldKeys
  readonly freedIds: FreedIds
  /** Dead-letters an entry that holds no key. A repeat within ten minutes is stored once. */
  add(entry: StoredEntry, partition: number, failure: EntryFailure): Promise<void>
  /**
   * Takes over an entry, and holds its key until it is handled or discarded. Only the key's last entry may be repeated.
   * @param failure is absent if the entry only follows another of its key.
   */
  hold(entry: StoredEntry, partition: number, failure?: EntryFailure): Promise<void>
  consume(handler: Handler<Payload>, options: ConsumeOptions, slots: LocalSemaphore): Running
  list(page?: Page): AsyncIterable<DeadLetter>
  redrive(selector: Redriven, rate?: RedriveOptions): Promise<number>
  discard(ids: readonly string[]): Promise<number>
  /** @param inLog is read first, so that a message that moves to the queue meanwhile is not missed. */
  addToStats(inLog: GroupStats): Promise<GroupStats & { readonly dead: number }>
}

/** What a consumer has once the label of its group is settled. */
export interface GroupResources<Payload> {
  readonly label: string
  readonly dead: DeadQueue<Payload>
  /** The consumer of the group's queue. */
  readonly letters: Running
}

export interface GroupConsumerConfig<Payload>
  extends GroupDefinition<Payload>,
    ResolvedConsumerOptions {
  /** Shared with the consumer of the group's queue. */
  readonly slots: LocalSemaphore
  readonly handler: Handler<Payload>
  readonly dead: DeadQueue<Payload>
}
