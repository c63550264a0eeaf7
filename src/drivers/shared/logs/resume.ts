/**
 * `LogStore.resume` on a broker that can lose the tail of a partition (`entry-marks.ts`). Unlike a group, its caller cannot
 * handle an entry twice, so it goes back only to an entry that it cannot have read.
 *
 * The entries that survived come first, and none that the reader has read is later than `latestMs`. So the first later entry
 * and all behind it are unread. No new entry lies before it, unless new entries can get earlier times.
 */
import { UnavailableError } from '../../../core/errors/errors.ts'
import type { DriverContext } from '../../../core/ports/driver.ts'
import type {
  LogPage,
  Position,
  ReaderMark,
  ResumedReader,
  StoredReader,
} from '../../../core/ports/log-store.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import {
  catchUpMs,
  differsFromMark,
  type EntryMark,
  entryAt,
  hasForeignTimes,
  type MarkedBroker,
  type MarkedPartition,
  toMark,
  trustForMs,
} from './entry-marks.ts'
import { offsetOf, positionOf } from './offsets.ts'

export interface ResumeOptions extends MarkedPartition {
  readonly broker: MarkedBroker
  readonly context: Pick<DriverContext, 'runtime' | 'observer'>
  readonly log: string
}

interface Loss {
  /** Where the reader continues. */
  readonly offset: number
  readonly mayHaveSkipped: boolean
}

/** Before every entry's time. */
const noTimeMs = -1

export async function resumeReader(
  options: ResumeOptions,
  { name, after: stored, mark: storedMark }: StoredReader,
): Promise<ResumedReader> {
  const { broker, context, log, partition } = options
  const strict = refusingHeldBack(options)
  const from = stored === 'oldest' ? positionOf(partition, 0) : stored
  const loss = await findLoss(strict, from, storedMark)
  if (loss !== undefined) {
    broker.dropCachedEntries?.()
    const fields = { group: `${log}.${name}`, partition, offset: loss.offset }
    context.observer.event('groupRewound', fields)
  }
  const after = loss === undefined ? stored : positionOf(partition, loss.offset)
  const isMarkValid = loss === undefined && storedMark !== undefined
  const mark = isMarkValid ? storedMark : await markAt(strict, loss ? after : from, storedMark)
  const verifier = new PageVerifier(options, mark)
  return {
    after,
    mark,
    mayHaveSkipped: loss?.mayHaveSkipped ?? false,
    verify: (start, page) => verifier.verify(start === 'oldest' ? from : start, page),
  }
}

/** An entry that is held back would be taken for one that is gone. */
function refusingHeldBack(options: ResumeOptions): ResumeOptions {
  return {
    ...options,
    async read(after, request) {
      const page = await options.read(after, request)
      if (!page.isHeldBack) return page
      throw new UnavailableError(
        `entries of "${options.log}" are held back, as by an open transaction`,
      )
    },
  }
}

async function markAt(
  options: ResumeOptions,
  position: Position,
  earlier: ReaderMark | undefined,
): Promise<ReaderMark> {
  const appendedAtMs = (await entryAt(options, position))?.appendedAtMs ?? noTimeMs
  return { position, appendedAtMs, latestMs: Math.max(appendedAtMs, earlier?.latestMs ?? noTimeMs) }
}

/** It never reads beyond the end, because that would fail the reads of other partitions in the same request. */
async function findLoss(
  options: ResumeOptions,
  after: Position,
  mark: ReaderMark | undefined,
): Promise<Loss | undefined> {
  const { broker, context, log, partition } = options
  if (offsetOf(after) === 0) return undefined
  const readEnd = async (): Promise<number> => (await broker.bounds(log, [partition]))[0]?.end ?? 0
  const firstEnd = await readEnd()
  let end = firstEnd
  if (end < offsetOf(after)) {
    await sleep(context.runtime.timers, catchUpMs, { background: true })
    end = await readEnd()
  }
  const isShort = end < offsetOf(after)
  if (mark === undefined) return isShort ? { offset: firstEnd, mayHaveSkipped: true } : undefined
  const isLost = isShort || (await differsFromMark(options, mark, after))
  return isLost ? locateLoss(options, mark, end) : undefined
}

async function locateLoss(options: ResumeOptions, mark: ReaderMark, end: number): Promise<Loss> {
  const { broker, log, partition } = options
  const markOffset = offsetOf(mark.position)
  const marked = markOffset <= end ? await entryAt(options, mark.position) : undefined
  if (marked?.appendedAtMs === mark.appendedAtMs)
    return { offset: markOffset, mayHaveSkipped: false }
  const firstLater = await broker.offsetAt(log, partition, mark.latestMs + 1)
  // The entry that has replaced the mark is new but not later, so those before it may be new too.
  if (marked !== undefined && firstLater >= markOffset)
    return { offset: markOffset - 1, mayHaveSkipped: true }
  return { offset: Math.min(firstLater, markOffset), mayHaveSkipped: hasForeignTimes(broker, log) }
}

/** Its mark is that of the last page, which can be ahead of what the reader has stored. */
class PageVerifier {
  readonly #options: ResumeOptions
  #mark: EntryMark
  #trustedUntilMs = Number.NEGATIVE_INFINITY

  constructor(options: ResumeOptions, mark: EntryMark) {
    this.#options = options
    this.#mark = mark
  }

  async verify(after: Position, page: LogPage): Promise<void> {
    const { broker, context, log, partition } = this.#options
    const nowMs = context.runtime.clock.monotonicMs()
    if (nowMs >= this.#trustedUntilMs) {
      if (await differsFromMark(this.#options, this.#mark, after)) {
        broker.dropCachedEntries?.()
        throw new UnavailableError(
          `partition ${partition} of log "${log}" has other entries than its reader has read: the broker has lost entries`,
        )
      }
      this.#trustedUntilMs = nowMs + trustForMs
    }
    this.#mark = toMark(page.entries.at(-1)) ?? this.#mark
  }
}
