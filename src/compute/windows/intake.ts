/**
 * The intake of an aggregation: reads a page of each partition, counts each event or sets it aside, and moves the watermark.
 */

import { errorText } from '../../errors/describe-error.ts'
import { FormatTooNewError, InvalidArgumentError } from '../../errors.ts'
import { requireInteger, requireLength, shownValue } from '../../ports/arguments.ts'
import type { LogEntry, LogPage, LogStore, StoredEntry } from '../../ports/log-store.ts'
import { checkJson } from '../../ports/values/serializer.ts'
import { looksLikeSeconds, parseInstant } from '../../runtime/text/instant.ts'
import { openSourcePartition } from './source-partition.ts'
import type { Definition, State } from './state.ts'
import {
  advanceWatermark,
  beforeAllMs,
  idleUntil,
  newestMs,
  progressOf,
  progressTo,
  slowestMs,
} from './watermark.ts'

/** With a window's start, a key fits into the id of its result. */
const keyLengthMax = 180
/** The year 10000. Each end of a window is then a valid `Date`. */
const timeMaxMs = 253_402_300_800_000
/** A page with this many entries is taken as a sign that more are waiting. */
export const backlogMin = 100

function parseEventTime(at: unknown): number {
  if (typeof at === 'number' && looksLikeSeconds(at)) {
    throw new InvalidArgumentError(
      `at is ${at}, which looks like seconds since 1970; multiply it by 1000, or return a Date if it is meant as milliseconds`,
    )
  }
  const atMs = at instanceof Date ? at.getTime() : typeof at === 'string' ? parseInstant(at) : at
  if (typeof atMs === 'number' && Math.abs(atMs) < timeMaxMs) return Math.floor(atMs)
  throw new InvalidArgumentError(
    `at is ${shownValue(at)}; expected a valid Date, its milliseconds, or ISO 8601 text with a time zone`,
  )
}

/** A function that is not declared `async` can still return a promise. Its rejection must not end the process. */
function requireSyncResult<Result>(option: string, result: Result): Result {
  if (!(result instanceof Promise)) return result
  result.catch(() => {})
  throw new InvalidArgumentError(`${option} returned a promise; expected it to return at once`)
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

async function countEntries(
  definition: Definition,
  state: State,
  partition: number,
  entries: readonly StoredEntry[],
): Promise<void> {
  const { node, name, source, logs, accumulator } = definition
  const subject = `a value of the aggregation "${name}"`
  const { windows, time, totals, outputs } = state
  for (const entry of entries) {
    const { id, position } = entry
    if (!source.payloads.canDecode(entry)) {
      throw new FormatTooNewError(
        `message ${id} has a version or a secret that this process does not know`,
      )
    }
    try {
      const decoded = source.payloads.decode(entry)
      const event = decoded instanceof Promise ? await decoded : decoded
      const atMs = parseEventTime(requireSyncResult('at', definition.at(event)))
      const key = validateKey(requireSyncResult('key', definition.key(event)))
      const value = requireSyncResult('value', definition.value(event))
      const input = accumulator.input(value)
      if (accumulator.readsJson && typeof value !== 'string')
        checkJson(node, subject, value, JSON.stringify(value))
      progressTo(time, partition, progressOf(atMs, entry.appendedAtMs))
      if (windows.add(key, atMs, input, time.watermarkMs)) totals.counted += 1
      else {
        const { position: _at, formerPositions: _former, appendedAtMs: _time, ...message } = entry
        requireEntrySize(message)
        outputs.push([logs.late.name, message])
        totals.late += 1
      }
    } catch (error) {
      const body = JSON.stringify({
        id,
        partition,
        position,
        reason: errorText(error),
      })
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

/** Returns a function that reads one round and resolves with its entry count. After an error, the state must not be stored. */
export async function createIntake(
  definition: Definition,
  store: LogStore,
  state: State,
): Promise<() => Promise<number>> {
  const { node, name, source, lateMaxMs, quietMs } = definition
  const { clock } = node.runtime
  const { time } = state
  const partitions = await Promise.all(
    state.cursors.map(async (cursor, number) => ({
      ...(await openSourcePartition(store, source.log.name, number, cursor)),
      number,
      /** In a replay, a partition that is ahead waits for the others, or its windows would fill the memory. */
      waitsForMs: beforeAllMs,
    })),
  )
  const startedAtMs = clock.wallMs()
  let quiet = { sinceMs: clock.monotonicMs(), eventTimeMs: newestMs(time) }

  const isAtEnd = (page: LogPage): boolean => page.entries.length === 0 && !page.isHeldBack

  return async () => {
    // Sample both before the reads, because a read says nothing about entries appended after it.
    const seenMs = newestMs(time)
    const idleForMs = Math.floor(clock.monotonicMs() - quiet.sinceMs - quietMs)
    const behindMs = slowestMs(time)
    const due = partitions.filter(({ waitsForMs }) => waitsForMs <= behindMs)
    const pages = await Promise.all(due.map(({ read }) => read()))
    let count = 0
    for (const [index, partition] of due.entries()) {
      const { number } = partition
      const page = pages[index] as LogPage
      if (page.missed)
        node.observer.event('entriesMissed', {
          group: `${source.log.name}.${name}`,
          partition: number,
        })
      if (page.entries.length >= backlogMin)
        partition.waitsForMs = time.progressMs[number] as number
      if (isAtEnd(page)) progressTo(time, number, seenMs)
      await countEntries(definition, state, number, partition.take(page))
      count += page.entries.length
      const last = page.entries.at(-1)
      if (last === undefined) continue
      const storedAtMs = Math.max(last.appendedAtMs, time.lastEntry?.storedAtMs ?? 0)
      time.lastEntry = { storedAtMs, eventTimeMs: newestMs(time) }
    }
    if (due.length < partitions.length || !pages.every(isAtEnd)) {
      quiet = { sinceMs: clock.monotonicMs(), eventTimeMs: newestMs(time) }
    } else if (idleForMs > 0 && state.windows.size() > 0) {
      // Downtime counts only now, so producers that were down too have had `quietMs` to send their backlog.
      const fromMs = Math.max(quiet.eventTimeMs, idleUntil(time, startedAtMs))
      const timeMs = Math.min(fromMs + idleForMs, clock.wallMs())
      for (const { number } of partitions) progressTo(time, number, timeMs)
    }
    advanceWatermark(time, lateMaxMs)
    return count
  }
}
