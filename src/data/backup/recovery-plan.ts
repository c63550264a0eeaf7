/**
 * Plans a recovery: finds the generation that covers the target time, and reads its pieces in order. It never skips a piece or
 * substitutes a different time.
 */
import { CorruptDataError, InvalidArgumentError } from '../../errors.ts'
import type { Recovery } from '../../ports/data/backup-engine.ts'
import {
  type Archive,
  baseName,
  type Complete,
  isComplete,
  isLost,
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

export const moment = (ms: number): string => new Date(ms).toISOString()

/**
 * @param targetMs defaults to the latest time.
 * @param before excludes the generations from this number on.
 */
export async function recoveryPlan(
  archive: Archive,
  askedMs: number | undefined,
  signal: AbortSignal,
  before: number = Infinity,
): Promise<RecoveryPlan> {
  const listed = await archive.generations()
  const all = listed.filter(isComplete)
  const index = all.findLastIndex(
    ({ number, sinceMs }) => number < before && sinceMs <= (askedMs ?? Infinity),
  )
  const [generation, next] = [all[index], all[index + 1]]
  /** Find a later generation that would have been chosen if its manifest existed. */
  const lost = listed.find(
    (one) =>
      isLost(one) &&
      one.number > (generation?.number ?? 0) &&
      one.number < (next?.number ?? Infinity),
  )
  const manifestLost = (): CorruptDataError =>
    new CorruptDataError(
      `the manifest of generation ${lost?.number} is missing in ${archive.location}/index`,
    )
  if (generation === undefined) {
    if (lost && next === undefined) throw manifestLost()
    throw new InvalidArgumentError(
      next && askedMs !== undefined
        ? `at is ${moment(askedMs)}; expected ${moment(next.sinceMs)} or later, where the backup begins`
        : `${archive.location} has no complete backup`,
    )
  }
  const { number, sinceMs, verifiedMs = 0 } = generation
  const untilMs = (await archive.logEnd(number))?.untilMs ?? Infinity
  const atMs = askedMs ?? Math.max(untilMs, sinceMs)
  const isPastEnd = askedMs === undefined ? before === Infinity : askedMs > untilMs
  if (isPastEnd && lost)
    throw gap(Number.isFinite(untilMs) ? untilMs : sinceMs, next, manifestLost())
  if (isPastEnd && verifiedMs > untilMs) {
    throw gap(
      untilMs,
      next,
      new CorruptDataError(`the end of the log of generation ${number} is missing`),
    )
  }
  if (atMs > untilMs) {
    // Two generations overlap for a moment, and the older one may have shipped last.
    const older = all[index - 1]
    const olderEnd = older && (await archive.logEnd(older.number))
    if (olderEnd && atMs <= olderEnd.untilMs) return recoveryPlan(archive, atMs, signal, number)
    if (next) throw gap(untilMs, next, new CorruptDataError('no log of that time is archived'))
    throw new InvalidArgumentError(
      `at is ${moment(atMs)}; expected ${moment(untilMs)} or earlier, where the backup ends`,
    )
  }
  let intactMs = sinceMs - 1
  const damaged = (error: unknown): never => {
    throw error instanceof CorruptDataError ? gap(intactMs, next, error) : error
  }

  async function* pieces(nameOf: typeof logName, count: number): AsyncIterable<Uint8Array> {
    const ahead: Promise<{ head: Partial<LogHead>; bytes: Uint8Array }>[] = []
    for (let asked = 0; intactMs < atMs; ) {
      signal.throwIfAborted()
      while (ahead.length < piecesAhead && asked < count) {
        asked += 1
        const reading = archive.read<Partial<LogHead>>(nameOf(number, asked))
        reading.catch(() => {}) // Damage after the target time is harmless.
        ahead.push(reading)
      }
      const piece = await ahead.shift()?.catch(damaged)
      if (piece === undefined) return
      yield piece.bytes
      intactMs = Math.max(intactMs, piece.head.untilMs ?? 0)
    }
  }

  const { head } = await archive.read<Manifest>(manifestName(generation)).catch(damaged)
  const [base, log] = [pieces(baseName, head.pieces), pieces(logName, Infinity)]
  // The latest moment is unknown if the last piece is damaged. Reading up to it names the gap.
  if (atMs === Infinity) for await (const _ of log);
  return { generation: number, engine: head.engine, facts: head.facts, base, log, atMs, signal }
}

function gap(afterMs: number, next: Complete | undefined, cause: CorruptDataError): Error {
  const [after, before] = [moment(afterMs), next && moment(next.sinceMs)]
  return new CorruptDataError(
    `the backup has a gap after ${after}${before ? ` and before ${before}` : ''}: ${cause.message}`,
    { details: { ...cause.details, after, before } },
  )
}
