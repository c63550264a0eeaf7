/**
 * Validates the arguments of every `LogStore` before anything is sent, and maps entries to partitions.
 */
import { ConfigurationError, InvalidArgumentError } from '../../../core/errors/errors.ts'
import { requireFunction, requireInteger, shownValue } from '../../../core/options/arguments.ts'
import type {
  JoinOptions,
  LogCapabilities,
  LogEntry,
  LogShape,
  ReadPage,
} from '../../../core/ports/log-store.ts'
import { requireEntry, requireId, requireQueue } from '../queue-arguments.ts'

/** Must agree with the released SQL of MariaDB and MySQL. */
export const logDefaults: LogShape = {
  partitions: 16,
  retainMs: 604_800_000,
  lengthMax: 10_000_000,
}

export function requireLog(log: string): void {
  requireQueue(log, 'log')
}

export function requireGroup(group: string): void {
  requireQueue(group, 'group')
}

export function requireShape({ partitions, retainMs, lengthMax }: Partial<LogShape>): void {
  if (partitions !== undefined) requireInteger('partitions', partitions, 1, 1_000)
  if (retainMs !== undefined) requireInteger('retainMs', retainMs, 1_000, 315_576_000_000)
  if (lengthMax !== undefined) requireInteger('lengthMax', lengthMax, 1, 1_000_000_000)
}

/** @throws {ConfigurationError} a log that other programs own deletes entries sooner than the user has asked for. */
export function requireRetention(subject: string, wanted: Partial<LogShape>, keptMs: number): void {
  const { retainMs = 0 } = wanted
  if (retainMs <= keptMs) return
  throw new ConfigurationError(
    `retainMs is ${retainMs}, but ${subject} keeps messages for ${keptMs} ms, and Holdfast does not change it; raise its retention, or leave out retainMs`,
  )
}

export function requireLogEntry(entry: LogEntry): void {
  requireEntry(entry)
  if (entry.key !== undefined) requireId(entry.key, 'key')
}

export function requirePartition(partition: number, { partitions }: LogShape): void {
  requireInteger('partition', partition, 0, partitions - 1)
}

export function requireReadPage({ limit, sizeMax = 1, waitMs = 0 }: ReadPage): void {
  requireInteger('sizeMax', sizeMax, 1, 100_000_000)
  requireInteger('limit', limit, 1, 1_000)
  requireInteger('waitMs', waitMs, 0, 30_000)
}

export function requirePosition(subject: string, position: string, pattern: RegExp): void {
  if (position === '0' || (typeof position === 'string' && pattern.test(position))) return
  throw new InvalidArgumentError(
    `${subject} is ${shownValue(position)}; expected a position of this engine's logs`,
  )
}

/** @returns the time in milliseconds since 1970. */
export function requireTime(subject: string, time: Date): number {
  const timeMs = time instanceof Date ? time.getTime() : Number.NaN
  if (Number.isFinite(timeMs)) return Math.max(0, timeMs)
  throw new InvalidArgumentError(`${subject} is ${shownValue(time)}; expected a valid Date`)
}

export function requireJoin(
  { ttlMs, begin = 'oldest' }: JoinOptions,
  { ttlMinMs }: LogCapabilities,
  work: unknown,
): void {
  requireInteger('ttlMs', ttlMs, ttlMinMs, 86_400_000)
  requireFunction('work', work)
  if (begin !== 'oldest' && begin !== 'newest') requireTime('begin', begin)
}

/**
 * FNV-1a, 32 bits, over UTF-16 units. This is a format: every process must find the same partition for a key, for as
 * long as the log lives.
 */
export function partitionOf({ key, id }: LogEntry, partitions: number): number {
  const text = key ?? id
  let hash = 0x811c9dc5
  for (let index = 0; index < text.length; index += 1) {
    hash = Math.imul(hash ^ text.charCodeAt(index), 0x01000193)
  }
  // The high bits are mixed better than the low ones, which alone would decide for 2, 4 or 16 partitions.
  return ((hash ^ (hash >>> 15)) >>> 0) % partitions
}
