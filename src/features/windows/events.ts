/**
 * Decodes and validates the events of an aggregation, and counts each one or sets it aside.
 */

import { errorText } from '../../core/errors/describe-error.ts'
import {
  FormatTooNewError,
  InvalidArgumentError,
  LimitExceededError,
} from '../../core/errors/errors.ts'
import { requireInteger, requireLength, shownValue } from '../../core/options/arguments.ts'
import type { LogEntry, StoredEntry } from '../../core/ports/log-store.ts'
import { looksLikeSeconds, parseInstant } from '../../core/runtime/text/instant.ts'
import { requireSyncResult } from '../batch/input/synchronous.ts'
import type { Definition, State } from './state.ts'

/** Gets each event that has a valid time, also one that `where` excludes. */
type OnTime = (entry: StoredEntry, event: unknown, atMs: number) => void

/** With a window's start, a key fits into the id of its result. */
const keyLengthMax = 180
/** The year 10000. Each end of a window is then a valid `Date`. */
const timeMaxMs = 253_402_300_800_000

function parseEventTime(at: unknown): number {
  if (typeof at === 'number' && looksLikeSeconds(at)) {
    throw new InvalidArgumentError(
      `at is ${at}, which looks like seconds since 1970; multiply it by 1000, or return a Date if it is meant as milliseconds`,
    )
  }
  let atMs = at
  if (at instanceof Date) atMs = at.getTime()
  if (typeof at === 'string') atMs = parseInstant(at)
  if (typeof atMs === 'number' && Math.abs(atMs) < timeMaxMs) return Math.floor(atMs)
  throw new InvalidArgumentError(
    `at is ${shownValue(at)}; expected a valid Date, its milliseconds, or ISO 8601 text with a time zone`,
  )
}

function validateKey(key: string): string {
  if (
    typeof key === 'string' &&
    key.length <= keyLengthMax &&
    key.isWellFormed() &&
    !key.includes('\0')
  )
    return key
  throw new InvalidArgumentError(
    `key is ${shownValue(key)}; expected up to ${keyLengthMax} characters of valid Unicode, without U+0000`,
  )
}

/** An excluded event may be of another kind, which has no time. */
function findTime({ at }: Definition, event: unknown): number | undefined {
  try {
    return parseEventTime(requireSyncResult('at', at(event)))
  } catch {
    return undefined
  }
}

function readEvent(definition: Definition, event: unknown) {
  const { accumulator } = definition
  const atMs = parseEventTime(requireSyncResult('at', definition.at(event)))
  const key = validateKey(requireSyncResult('key', definition.key(event)))
  const value = requireSyncResult('value', definition.value(event))
  const input = accumulator.input(value)
  return { atMs, key, input }
}

/**
 * Adds each event to its windows. A late one goes to the `late` topic, and one that cannot be used to the `rejected`
 * topic.
 * @throws if this process cannot decode a message or a fold fails. The state must then not be committed.
 */
export async function countEntries(
  definition: Definition,
  { windows, totals, outputs }: State,
  partition: number,
  entries: readonly StoredEntry[],
  onTime: OnTime,
): Promise<void> {
  const { source, logs } = definition
  for (const entry of entries) {
    const { id, position } = entry
    if (!source.payloads.canDecode(entry)) {
      throw new FormatTooNewError(
        `message ${id} has a version or a secret that this process does not know`,
      )
    }
    let isAdding = false
    try {
      const decoded = source.payloads.decode(entry)
      const event = decoded instanceof Promise ? await decoded : decoded
      if (!requireSyncResult('where', definition.where(event))) {
        const atMs = findTime(definition, event)
        if (atMs !== undefined) onTime(entry, event, atMs)
        continue
      }
      const { atMs, key, input } = readEvent(definition, event)
      onTime(entry, event, atMs)
      isAdding = true
      const isCounted = windows.add(key, atMs, input)
      isAdding = false
      if (isCounted) totals.counted += 1
      else {
        const { position: _at, formerPositions: _former, appendedAtMs: _time, ...message } = entry
        requireEntrySize(message)
        outputs.push([logs.late.name, message])
        totals.late += 1
      }
    } catch (error) {
      // A fold that has failed may have changed its state, so the state is restored from the last commit.
      if (isAdding && !(error instanceof LimitExceededError)) throw error
      const body = JSON.stringify({ id, partition, position, reason: errorText(error) })
      outputs.push([logs.rejected.name, { id, body }])
      totals.rejected += 1
    }
  }
}

/** A message of another program can be larger than a topic accepts from us. It is then counted as rejected. */
function requireEntrySize({ key = '', body, headers = {} }: LogEntry): void {
  requireLength('body of the late message', body, 262_144)
  requireLength('key of the late message', key, 200)
  requireLength('headers of the late message', Object.entries(headers).flat().join(''), 8_192)
  requireInteger('number of headers of the late message', Object.keys(headers).length, 0, 32)
}
