/**
 * The types that the files of a consumer group share.
 */

import type { StoredEntry } from '../../../core/ports/log-store.ts'
import type { Page, Running } from '../../../core/ports/node.ts'
import type { ConsumeOptions, ResolvedConsumerOptions } from '../queue/consume-options.ts'
import type { DeadLetter, Redriven, RedriveOptions } from '../queue/dead-letters.ts'
import type { Handler } from '../queue/handler.ts'
import type { Payloads } from '../queue/payloads.ts'
import type { LazyLog } from './lazy-log.ts'

export interface GroupOptions {
  /**
   * Where a new group starts reading; a `Date` replays from that time, and one in the future counts as now. An existing group continues at its checkpoint.
   * @defaultValue 'oldest'
   */
  readonly start?: 'oldest' | 'newest' | Date
}

export interface GroupDefinition<Payload> extends GroupOptions {
  readonly log: LazyLog
  readonly payloads: Payloads<Payload>
  readonly name: string
  /** `TOPIC.GROUP`: for events and for what is stored. */
  readonly label: string
}

export interface DeadQueue<Payload> {
  /** Dead-letters an entry. A repeat within ten minutes is stored once. */
  add(entry: StoredEntry, reason: string, attempts: number): Promise<void>
  consume(handler: Handler<Payload>, options: ConsumeOptions): Running
  list(page?: Page): AsyncIterable<DeadLetter>
  redrive(selector: Redriven, rate?: RedriveOptions): Promise<number>
  count(): Promise<number>
}

/** What a consumer has once the label of its group is settled. */
export interface GroupResources<Payload> {
  readonly label: string
  readonly dead: DeadQueue<Payload>
  /** The consumer of dead letters that were redriven. */
  readonly letters: Running
}

export interface GroupConsumerConfig<Payload>
  extends GroupDefinition<Payload>,
    ResolvedConsumerOptions {
  readonly concurrency: number
  readonly handler: Handler<Payload>
  readonly dead: DeadQueue<Payload>
}
