/**
 * Checks that a queue's engine has the capabilities that the queue uses.
 */
import { CapabilityMissingError } from '../../../core/errors/errors.ts'
import type { QueueCapabilities, QueueMessage } from '../../../core/ports/queue-store.ts'

type Property =
  | 'delay'
  | 'urgent'
  | 'onceRemembered'
  | 'onceWhileWaiting'
  | 'cancel'
  | 'orderByKey'
  | 'deadLetters'
  | 'lengthMax'

/** @throws {CapabilityMissingError} names the queue, what it asks for, and the property that the engine lacks. */
export function requireSupport(
  queue: string,
  capabilities: QueueCapabilities,
  property: Property,
  feature: string,
): void {
  if (capabilities[property] !== 'refused') return
  throw new CapabilityMissingError(
    `queue "${queue}" uses ${feature}, which needs ${property}, and its engine lacks that; leave it out, or use an engine that has it: holdfast({ queues: … }). On a broker, ids, coalesce and cancel need holdfast({ records: … })`,
    { details: { queue, feature, capability: property } },
  )
}

/**
 * Checks the capabilities that one message needs.
 * @throws {CapabilityMissingError}
 */
export function requireMessageSupport(
  queue: string,
  capabilities: QueueCapabilities,
  { key, once, urgent, delayMs }: QueueMessage,
): void {
  if (key !== undefined) requireSupport(queue, capabilities, 'orderByKey', 'key')
  if (once === 'remembered') requireSupport(queue, capabilities, 'onceRemembered', 'id')
  if (once === 'while-waiting') requireSupport(queue, capabilities, 'onceWhileWaiting', 'coalesce')
  if (urgent) requireSupport(queue, capabilities, 'urgent', 'urgent')
  if (delayMs !== undefined) requireSupport(queue, capabilities, 'delay', 'delayMs')
}
