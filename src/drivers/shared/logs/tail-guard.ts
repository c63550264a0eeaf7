/**
 * Moves a group back when its broker has lost the tail of a partition (`entry-marks.ts`). A group delivers at least once, so
 * it goes back further than it must.
 */
import type { DriverContext } from '../../../core/ports/driver.ts'
import type { LogPage, Position, ReadPage } from '../../../core/ports/log-store.ts'
import {
  catchUpMs,
  differsFromMark,
  type EntryMark,
  entryAt,
  hasForeignTimes,
  type MarkedBroker,
  toMark,
  trustForMs,
} from './entry-marks.ts'
import { isAheadOfLog, offsetOf, positionOf } from './offsets.ts'

export interface TailGuardOptions {
  readonly broker: MarkedBroker
  readonly context: Pick<DriverContext, 'runtime' | 'observer'>
  readonly log: string
  readonly group: string
  readonly partition: number
  /** Where the group begins to read. */
  readonly start: Position
  /** That of an earlier holder of the partition. */
  readonly mark: EntryMark | undefined
  read(after: Position, page: ReadPage): Promise<LogPage>
  /** Moves the group's checkpoint back, and ends the work on the partition. */
  rewind(position: Position): Promise<void>
}

/** The clock that gives new entries their times may be behind the one that gave the mark its time. */
const clockSkewMs = 60_000

export class TailGuard {
  readonly #options: TailGuardOptions
  #mark: EntryMark | undefined
  #trustedUntilMs = Number.NEGATIVE_INFINITY
  #shortSinceMs: number | undefined

  constructor(options: TailGuardOptions) {
    this.#options = options
    // An earlier mark would make the entries that others have read since look new.
    if (options.mark !== undefined && options.mark.position >= options.start)
      this.#mark = options.mark
  }

  /** Store it with each checkpoint. It can be ahead of the checkpoint, because pages are read before they are handled. */
  get mark(): EntryMark | undefined {
    return this.#mark
  }

  /** Reads the group's next page. After a loss it rewinds the group, and the page is empty. */
  async read(after: Position, request: ReadPage): Promise<LogPage> {
    let page: LogPage | undefined
    try {
      page = await this.#options.read(after, request)
      // The comparison comes second, because the loss may happen while the read waits.
      if (request.signal?.aborted && page.entries.length === 0) return page
      if (await this.isIntact(after)) return this.#accept(page)
    } catch (error) {
      this.#trustedUntilMs = Number.NEGATIVE_INFINITY
      if (page?.entries.length) request.admission?.release()
      if (!isAheadOfLog(error) || !(await this.#staysShort(after))) throw error
      return this.#rewind(after)
    }
    if (page.entries.length > 0) request.admission?.release()
    return this.#rewind(after)
  }

  /**
   * Whether the entries up to `after` are still those that the group has read. One that retention has removed proves nothing.
   * @throws {UnavailableError} the partition ends before them.
   */
  async isIntact(after: Position): Promise<boolean> {
    const nowMs = this.#options.context.runtime.clock.monotonicMs()
    if (nowMs < this.#trustedUntilMs) return true
    const mark = this.#mark
    if (mark === undefined) {
      const last = await entryAt(this.#options, after)
      this.#mark ??= toMark(last)
    } else if (await differsFromMark(this.#options, mark, after)) return false
    this.#trustedUntilMs = nowMs + trustForMs
    this.#shortSinceMs = undefined
    return true
  }

  #accept(page: LogPage): LogPage {
    this.#mark = toMark(page.entries.at(-1)) ?? this.#mark
    return page
  }

  async #staysShort(after: Position): Promise<boolean> {
    const { broker, context, log, partition } = this.#options
    const [bounds] = await broker.bounds(log, [partition])
    const reached = Math.max(offsetOf(after), offsetOf(this.#mark?.position ?? after))
    if (bounds === undefined || reached <= bounds.end) return false
    // Without a mark, a partition that refills during the wait would look like one that has caught up.
    if (this.#mark === undefined) return true
    const nowMs = context.runtime.clock.monotonicMs()
    this.#shortSinceMs ??= nowMs
    return nowMs - this.#shortSinceMs >= catchUpMs
  }

  async #rewind(after: Position): Promise<LogPage> {
    const { broker, context, log, group, partition } = this.#options
    broker.dropCachedEntries?.()
    const offset = Math.min(await this.#findOffsetBeforeLoss(), offsetOf(after))
    context.observer.event('groupRewound', { group: `${log}.${group}`, partition, offset })
    await this.#options.rewind(positionOf(partition, offset))
    return { entries: [], next: after, missed: false }
  }

  /** What was appended after the loss is later than the mark. Where times do not tell, this is the oldest entry. */
  async #findOffsetBeforeLoss(): Promise<number> {
    const { broker, log, partition } = this.#options
    const mark = this.#mark
    if (mark !== undefined && !hasForeignTimes(broker, log)) {
      const offset = await broker.offsetAt(log, partition, mark.appendedAtMs - clockSkewMs)
      // Otherwise the entry that has replaced the mark is far older, so the clock was set back.
      if (offset < offsetOf(mark.position)) return offset
    }
    const [bounds] = await broker.bounds(log, [partition])
    return bounds?.first ?? 0
  }
}
