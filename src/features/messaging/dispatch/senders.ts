/**
 * What an outbox or a transactional message needs to know of a queue or topic, beyond its public `send`.
 */

import type { OptionNames } from '../../../core/options/option-names.ts'
import { processWide } from '../../../core/runtime/modules/process-wide.ts'
import type { MessageOptions } from '../queue/message-options.ts'
import type { Payloads } from '../queue/payloads.ts'

export interface SenderInternals {
  readonly payloads: Payloads<unknown>
  /** The options of one message. */
  readonly optionNames: OptionNames
  /** @throws {InvalidArgumentError} the destination cannot honor an option. */
  checkOptions?(options: MessageOptions): void
  /** Whether other programs read the payloads. `undefined` until the store is open; the relay checks again. */
  isForOthers?(): boolean | undefined
  /** As `QueueStore.cancelledAgoMs`. Absent for a topic. */
  cancelledAgoMs?(id: string): Promise<number | undefined>
  /**
   * An outbox's relay calls it in place of `send`.
   * @param group the same object for messages with one key that had all committed before the first of them was sent.
   * @param ageMs the time since the message was written.
   */
  sendInGroup?(payload: unknown, group: object, ageMs: number): Promise<unknown>
}

/** By the queue or topic, and not by its `send`, which tests and instrumentation replace. */
export const senders: WeakMap<object, SenderInternals> = processWide(
  'senders.senders',
  () => new WeakMap(),
)
