/**
 * What an outbox or a transactional message needs to know of a queue or topic, beyond its public `send`.
 */

import type { OptionNames } from '../../ports/options/option-names.ts'
import { processWide } from '../../runtime/modules/process-wide.ts'
import type { Payloads } from '../queue/payloads.ts'

export interface SenderInternals {
  readonly payloads: Payloads<unknown>
  /** The options of one message. */
  readonly optionNames: OptionNames
  /** As `QueueStore.cancelledAgoMs`. Absent for a topic. */
  cancelledAgoMs?(id: string): Promise<number | undefined>
}

/** By the queue or topic, and not by its `send`, which tests and instrumentation replace. */
export const senders: WeakMap<object, SenderInternals> = processWide(
  'senders.senders',
  () => new WeakMap(),
)
