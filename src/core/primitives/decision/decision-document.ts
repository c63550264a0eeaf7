/**
 * The stored JSON format of a decision. `Decisions` describes its three statuses.
 */

import { CorruptDataError, FormatTooNewError, InvalidArgumentError } from '../../errors/errors.ts'
import type { Clock } from '../../runtime/clock.ts'
import { annotateRecord, type RecordTypes, stringifyRecord } from '../../values/json/embedded.ts'

/** Bumped when an older process could misread what a newer one wrote. 1 was another table, in 0.1. */
const formatVersion = 2

export interface DecisionDocument {
  readonly format: 2
  readonly status: 'open' | 'resolved' | 'settled'
  /** Counts the owners so far; 0 until the first. Grows by one with every takeover. */
  readonly epoch: number
  /**
   * Identifies the owner's last write, so that the owner can recognise it after an unknown outcome. Adding a request does not
   * change it.
   */
  readonly stamp: string
  /** Absent while it has no owner. */
  readonly owner?: string | undefined
  /** The wall time at which a long pause ends. It tells operators a decision that has just become due from an abandoned one. */
  readonly pausedUntilMs?: number | undefined
  /** Pending requests from other callers to the owner, oldest first. */
  readonly requests: readonly StoredRequest[]
  /** Present if and only if the decision is resolved or settled. */
  readonly outcome?: unknown
  /** `null` if it was decided before it was ever opened. */
  readonly state: unknown
}

export interface StoredRequest {
  /** Deduplicates the request. */
  readonly id: string
  readonly body: unknown
}

/** A shorter pause is not stored, because it is far from the idle time of an abandoned decision. */
const longPauseMs = 30_000

export const pauseEndMs = (clock: Clock, dueInMs = 0): number | undefined =>
  dueInMs > longPauseMs ? Math.ceil(clock.wallMs() + dueInMs) : undefined

/** @throws {InvalidArgumentError} the caller's part is not JSON. */
export function encodeDocument(document: DecisionDocument): string {
  try {
    const { text, types } = stringifyRecord(document)
    if (types === undefined) return text
    // In the state, which a process of 0.6 keeps whole when it rewrites the document.
    return JSON.stringify({ ...document, state: { ...Object(document.state), valueTypes: types } })
  } catch (cause) {
    throw new InvalidArgumentError('state or outcome is not JSON', { cause })
  }
}

/** @throws {FormatTooNewError} @throws {CorruptDataError} */
export function decodeDocument(key: string, text: string): DecisionDocument {
  const raw = parse(key, text)
  const { format, status, epoch, stamp, owner, pausedUntilMs, requests, outcome, state } = raw
  if (typeof format === 'number' && format > formatVersion) {
    throw new FormatTooNewError(
      `decision "${key}" has format ${format}; this process reads up to ${formatVersion}`,
    )
  }
  const isValid =
    format === formatVersion &&
    (status === 'open' || status === 'resolved' || status === 'settled') &&
    Number.isSafeInteger(epoch) &&
    typeof stamp === 'string' &&
    Array.isArray(requests)
  if (!isValid) throw corruptionError(key)
  const types: RecordTypes | undefined = Object(state).valueTypes
  if (types !== undefined) {
    Reflect.deleteProperty(state as object, 'valueTypes')
    annotateRecord({ state }, types)
  }
  return {
    format: 2,
    status,
    epoch: epoch as number,
    stamp,
    ...(typeof owner === 'string' ? { owner } : {}),
    ...(typeof pausedUntilMs === 'number' ? { pausedUntilMs } : {}),
    requests,
    ...(status === 'open' ? {} : { outcome: outcome ?? null }),
    state: state ?? null,
  }
}

function parse(key: string, text: string): Record<string, unknown> {
  try {
    const value: unknown = JSON.parse(text)
    if (typeof value === 'object' && value !== null) return value as Record<string, unknown>
  } catch (cause) {
    throw corruptionError(key, cause)
  }
  throw corruptionError(key)
}

function corruptionError(key: string, cause?: unknown): CorruptDataError {
  return new CorruptDataError(`decision "${key}" is damaged; nothing was changed`, { cause })
}
