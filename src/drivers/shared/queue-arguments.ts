/**
 * Validates the arguments of every `QueueStore` before anything is sent.
 */
import { CapabilityMissingError, InvalidArgumentError } from '../../core/errors/errors.ts'
import {
  requireInteger,
  requireLength,
  requireOneOf,
  requireText,
} from '../../core/options/arguments.ts'
import type {
  QueueCapabilities,
  QueueMessage,
  QueueSettings,
  ReceiveOptions,
  Settlement,
  Support,
} from '../../core/ports/queue-store.ts'

const bodyLengthMax = 262_144
const headersMax = 32
const headersLengthMax = 8_192
const ttlMsMax = 86_400_000
const positionPattern = /^\d{1,20}$/

export const queueDefaults: QueueSettings = { lengthMax: 1_000_000, retainMs: 600_000 }

export function requireQueue(queue: string, subject = 'queue'): void {
  requireStorable(subject, queue, 200)
}

export function requireId(id: string, subject = 'id'): void {
  requireStorable(subject, id, 200)
}

/** Validates the fields that queue messages and log entries share. */
export function requireEntry({
  id,
  body,
  headers,
}: Pick<QueueMessage, 'id' | 'body' | 'headers'>): void {
  requireId(id)
  requireLength('body', body, bodyLengthMax)
  requireCharacters('body', body)
  if (headers !== undefined) requireHeaders(headers)
}

export function requireSettings({ lengthMax, retainMs }: Partial<QueueSettings>): void {
  if (lengthMax !== undefined) requireInteger('lengthMax', lengthMax, 1, 10_000_000)
  if (retainMs !== undefined) requireInteger('retainMs', retainMs, 0, 604_800_000)
}

export function requireMessage(message: QueueMessage, capabilities: QueueCapabilities): void {
  const { once, digest, key, delayMs = 0, urgent = false } = message
  requireEntry(message)
  if (once !== undefined) requireOneOf('once', once, ['remembered', 'while-waiting'])
  if (digest !== undefined) requireInteger('digest', digest, 1, 2 ** 52)
  if (key !== undefined) requireStorable('key', key, 200)
  if (once === 'remembered') requireSupport("once: 'remembered'", capabilities.onceRemembered)
  if (once === 'while-waiting')
    requireSupport("once: 'while-waiting'", capabilities.onceWhileWaiting)
  if (key !== undefined) requireSupport('key', capabilities.orderByKey)
  if (urgent) requireSupport('urgent', capabilities.urgent)
  if (delayMs > 0) requireSupport('delayMs', capabilities.delay)
  requireInteger('delayMs', delayMs, 0, capabilities.delayMaxMs)
  if (key !== undefined && (delayMs > 0 || urgent)) {
    throw new InvalidArgumentError('a message with a key can be neither delayed nor urgent')
  }
}

export function requireReceive(options: ReceiveOptions, capabilities: QueueCapabilities): void {
  requireInteger('inFlightMax', options.inFlightMax, 1, 10_000)
  requireInteger('ttlMs', options.ttlMs, capabilities.ttlMinMs, ttlMsMax)
}

export function requireSettlement(settlement: Settlement, capabilities: QueueCapabilities): void {
  requireOneOf('outcome', settlement.outcome, ['done', 'retry', 'dead'])
  if (settlement.outcome === 'retry')
    requireInteger('delayMs', settlement.delayMs, 0, capabilities.delayMaxMs)
  if (settlement.outcome !== 'dead') return
  requireLength('reason', settlement.reason, 4_096)
  requireCharacters('reason', settlement.reason)
  if (settlement.parksKey) requireSupport('parksKey', capabilities.orderByKey)
}

/** @throws {CapabilityMissingError} the engine cannot do it. */
export function requireSupport(feature: string, support: Support): void {
  if (support === 'refused')
    throw new CapabilityMissingError(`this engine does not offer ${feature}`)
}

export function requirePage(page: { readonly after?: string; readonly limit: number }): void {
  requireInteger('limit', page.limit, 1, 1_000)
  if (page.after === undefined || positionPattern.test(page.after)) return
  throw new InvalidArgumentError('after is not the position of a dead letter')
}

export function requireRedrive(
  ids: readonly string[] | 'all',
  positions?: readonly string[],
): void {
  if (ids === 'all' && positions !== undefined)
    throw new InvalidArgumentError("positions were given with 'all'; expected a list of ids")
  if (ids === 'all') return
  if (positions !== undefined) requireInteger('number of positions', positions.length, 1, 1_000)
  if (positions?.some((position) => !positionPattern.test(position)))
    throw new InvalidArgumentError('one of the positions is not that of a dead letter')
  requireInteger('number of ids', ids.length, 1, 1_000)
  for (const id of ids) requireId(id)
}

function requireHeaders(headers: Readonly<Record<string, string>>): void {
  const pairs = Object.entries(headers)
  requireInteger('number of headers', pairs.length, 0, headersMax)
  let length = 0
  for (const [name, value] of pairs) {
    requireLength(`header ${name}`, value, headersLengthMax)
    requireCharacters(`header ${name}`, name + value)
    length += name.length + value.length
  }
  requireInteger('length of all headers', length, 0, headersLengthMax)
}

function requireStorable(subject: string, value: string, lengthMax: number): void {
  requireText(subject, value, lengthMax)
  requireCharacters(subject, value)
}

function requireCharacters(subject: string, value: string): void {
  if (value.isWellFormed() && !value.includes('\0')) return
  throw new InvalidArgumentError(`${subject} has a NUL character or half a surrogate pair`)
}
