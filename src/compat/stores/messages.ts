/**
 * Messages of 0.1 in the current format. What that format has no field for travels in headers.
 */

import { InvalidArgumentError } from '../../errors.ts'
import { versionHeader } from '../../messaging/queue/payloads.ts'
import { requireInteger, requireText } from '../../ports/arguments.ts'
import type * as current from '../../ports/queue-store.ts'
import { clampRemainingMs } from '../../runtime/clock-skew.ts'
import type { Delivery, WorkMessage } from '../restored/ports/work-store.ts'

/** The SQLite driver orders by it. Other engines have two classes: 0 to 4 are urgent. */
const priorityHeader = 'holdfast-priority'
const kindHeader = 'holdfast-kind'
/** Wall time at which a delay ends. The current ports cannot delay a message with a key, so consumers do. */
const dueHeader = 'holdfast-due'
const centuryMs = 36_525 * 86_400_000

export const kindOf = (queue: string, version: string): string => `${queue}@${version}`

export function encoded(queue: string, message: WorkMessage, nowMs: number): current.QueueMessage {
  const { id, body, kind, key, delayMs = 0, priority = 5 } = message
  requireText('kind', kind, 300)
  requireInteger('delayMs', delayMs, 0, centuryMs)
  requireInteger('priority', priority, 0, 9)
  if (key !== undefined && message.priority !== undefined) {
    throw new InvalidArgumentError(`message "${id}" has a key and a priority; expected one of them`)
  }
  const headers = { ...message.headers }
  const version = kind.slice(queue.length + 1)
  if (kind !== kindOf(queue, version) || !/^[1-9]\d*$/.test(version)) headers[kindHeader] = kind
  else if (version !== '1') headers[versionHeader] = version
  if (priority !== 5) headers[priorityHeader] = String(priority)
  if (delayMs > 0) headers[dueHeader] = String(Math.ceil(nowMs) + delayMs)
  // Stores count whole milliseconds, and a delay must not end early.
  const storedDelayMs = delayMs > 0 ? Math.min(delayMs + 1, centuryMs) : 0
  return {
    id,
    body,
    once: 'remembered',
    ...(Object.keys(headers).length > 0 && { headers }),
    ...(key === undefined ? { delayMs: storedDelayMs, urgent: priority < 5 } : { key }),
  }
}

export function decoded(queue: string, message: current.QueueMessage): WorkMessage {
  const { id, body, key } = message
  const {
    [versionHeader]: version = '1',
    [kindHeader]: kind = kindOf(queue, version),
    [priorityHeader]: priority,
    [dueHeader]: _due,
    ...headers
  } = message.headers ?? {}
  return {
    id,
    body,
    kind,
    ...(Object.keys(headers).length > 0 && { headers }),
    ...(key !== undefined && { key }),
    ...(priority !== undefined && { priority: Number(priority) }),
  }
}

/** A message of another version is offered again after this long, for a consumer that knows it. */
const unknownKindMs = 1_000

/** The delivery in the form of 0.1, or how to put it back if it is not due or not of these kinds. */
export function admitted(
  queue: string,
  { message: stored, receipt, attempt, publishedAtMs }: current.Delivery,
  kinds: readonly string[],
  nowMs: number,
): Omit<Delivery, 'validUntilMs'> | current.Settlement {
  const message = decoded(queue, stored)
  const dueMs = Number(stored.headers?.[dueHeader] ?? publishedAtMs)
  if (stored.key !== undefined && stored.headers?.[dueHeader] !== undefined && dueMs > nowMs) {
    const delayMs = clampRemainingMs(dueMs - nowMs, dueMs - publishedAtMs)
    return { outcome: 'retry', delayMs, counts: false }
  }
  if (!kinds.includes(message.kind)) {
    return { outcome: 'retry', delayMs: unknownKindMs, counts: false }
  }
  return { message, receipt, attempt, waitedMs: Math.max(0, Math.floor(nowMs - dueMs)) }
}
