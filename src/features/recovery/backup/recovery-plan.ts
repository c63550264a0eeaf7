/**
 * Plans a recovery: finds the generation that covers the target time, and reads its pieces in order. It never skips a piece or
 * substitutes a different time.
 */

import { CorruptDataError, InvalidArgumentError } from '../../../core/errors/errors.ts'
import type { Recovery } from '../../../core/ports/data/backup-engine.ts'
import { untilAborted } from '../../../core/runtime/lifecycle/until-aborted.ts'
import {
  type Archive,
  baseName,
  type CompleteGeneration,
  isComplete,
  isManifestLost,
  type LogHead,
  logName,
  type Manifest,
  manifestName,
} from './archive.ts'

export interface RecoveryPlan extends Recovery {
  readonly generation: number
  readonly engine: string
}

/** Hides the latency of the store, and bounds the memory of a restore. */
const piecesAhead = 4

export const formatTime = (ms: number): string => new Date(ms).toISOString()

/**
 * @param targetMs defaults to the latest time.
 * @param before excludes the generations from this number on.
 */
export async function planRecovery(
  archive: Archive,
  targetMs: number | undefined,
  signal: AbortSignal,
  before: number = Infinity,
): Promise<RecoveryPlan> {
  const listed = await archive.generations()
  const all = listed.filter(isComplete)
  const index = all.findLastIndex(
    ({ number, sinceMs }) => number < before && sinceMs <= (targetMs ?? Infinity),
  )
  const generation = all[index]
  const next = all[index + 1]
  /** Find a later generation that would have been chosen if its manifest existed. */
  const lost = listed.find(
    (entry) =>
      isManifestLost(entry) &&
      entry.number > (generation?.number ?? 0) &&
      entry.number < (next?.number ?? Infinity),
  )
  const manifestLostError = (): CorruptDataError =>
    new CorruptDataError(
      `the manifest of generation ${lost?.number} is missing in ${archive.location}/index`,
    )
  if (generation === undefined) {
    if (lost && next === undefined) throw manifestLostError()
    throw new InvalidArgumentError(
      next && targetMs !== undefined
        ? `at is ${formatTime(targetMs)}; expected ${formatTime(next.sinceMs)} or later, where the backup begins`
        : `${archive.location} has no complete backup`,
    )
  }
  const { number, sinceMs, verifiedMs = 0 } = generation
  const untilMs = (await archive.readLogEnd(number))?.untilMs ?? Infinity
  const atMs = targetMs ?? Math.max(untilMs, sinceMs)
  // If the target may lie beyond this log, the archive must show no sign that more of it once existed.
  const isPastEnd = targetMs === undefined ? before === Infinity : targetMs > untilMs
  if (isPastEnd && lost)
    throw gapError(Number.isFinite(untilMs) ? untilMs : sinceMs, next, manifestLostError())
  if (isPastEnd && verifiedMs > untilMs) {
    throw gapError(
      untilMs,
      next,
      new CorruptDataError(`the end of the log of generation ${number} is missing`),
    )
  }
  if (atMs > untilMs) {
    // Two generations overlap for a moment, and the older one may have shipped last.
    const older = all[index - 1]
    const olderEnd = older && (await archive.readLogEnd(older.number))
    if (olderEnd && atMs <= olderEnd.untilMs) return planRecovery(archive, atMs, signal, number)
    if (next) throw gapError(untilMs, next, new CorruptDataError('no log of that time is archived'))
    throw new InvalidArgumentError(
      `at is ${formatTime(atMs)}; expected ${formatTime(untilMs)} or earlier, where the backup ends`,
    )
  }
  /** The pieces that were read so far restore everything up to this time. */
  let intactMs = sinceMs - 1
  const throwAsGap = (error: unknown): never => {
    throw error instanceof CorruptDataError ? gapError(intactMs, next, error, number) : error
  }

  async function* readPieces(nameOf: typeof logName, count: number): AsyncIterable<Uint8Array> {
    const ahead: Promise<{ head: Partial<LogHead>; bytes: Uint8Array }>[] = []
    for (let requested = 0; intactMs < atMs;) {
      signal.throwIfAborted()
      while (ahead.length < piecesAhead && requested < count) {
        requested += 1
        const reading = archive.read<Partial<LogHead>>(nameOf(number, requested))
        reading.catch(() => {}) // Damage after the target time is harmless.
        ahead.push(reading)
      }
      const oldest = ahead.shift()
      if (oldest === undefined) return
      const piece = await untilAborted(oldest, signal).catch(throwAsGap)
      yield piece.bytes
      intactMs = Math.max(intactMs, piece.head.untilMs ?? 0)
    }
  }

  const { head } = await archive.read<Manifest>(manifestName(generation)).catch(throwAsGap)
  const base = readPieces(baseName, head.pieces)
  const log = readPieces(logName, Infinity)
  // The latest moment is unknown if the last piece is damaged. Reading up to it names the gap.
  if (atMs === Infinity) for await (const _ of log);
  return { generation: number, engine: head.engine, facts: head.facts, base, log, atMs, signal }
}

/** @param generation the one that has a missing or damaged object. */
function gapError(
  afterMs: number,
  next: CompleteGeneration | undefined,
  cause: CorruptDataError,
  generation?: number,
): Error {
  const after = formatTime(afterMs)
  const before = next && formatTime(next.sinceMs)
  return new CorruptDataError(
    `the backup has a gap after ${after}${before ? ` and before ${before}` : ''}: ${cause.message}`,
    { details: { ...cause.details, after, before, ...(generation && { generation }) } },
  )
}
