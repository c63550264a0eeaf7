/**
 * Detects that a broker has lost the tail of a partition, as in a power cut or a restore. It then gives new entries the offsets
 * that a group has passed, so the group must go back.
 *
 * The partition either ends before the group's position, or has refilled. An offset cannot show the second case, so the
 * group keeps a mark, the position and time of the last entry that it has read, and compares it with the entry that is there now.
 */
import type { DriverContext } from '../../../core/ports/driver.ts'
import type { LogPage, Position, ReadPage, StoredEntry } from '../../../core/ports/log-store.ts'
import { isAheadOfLog, offsetOf, positionOf } from './offsets.ts'

/** Identifies an entry, even if another one gets its position later. */
export type EntryMark = Pick<StoredEntry, 'position' | 'appendedAtMs'>

/** The part of `OffsetLog` that the guard uses. */
interface Broker {
  bounds(
    log: string,
    partitions: readonly number[],
  ): Promise<readonly { first: number; end: number }[]>
  offsetAt(log: string, partition: number, timeMs: number): Promise<number>
  isExisting?(log: string): boolean
  /** Absent where senders can set the times of entries. */
  readonly nowMs?: unknown
  dropCachedEntries?(): void
}

export interface TailGuardOptions {
  readonly broker: Broker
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

/** No broker crashes, restarts and refills within this time, so a busy group compares its mark only this often. */
const trustForMs = 1_000
/** A replica that has just become the leader may lag. One that stays short for this long has lost entries. */
const catchUpMs = 5_000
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
      const last = await this.#entryAt(after)
      this.#mark ??= toMark(last)
    } else if (await this.#differsFrom(mark, after)) return false
    this.#trustedUntilMs = nowMs + trustForMs
    this.#shortSinceMs = undefined
    return true
  }

  async #differsFrom(mark: EntryMark, after: Position): Promise<boolean> {
    const marked = await this.#entryAt(mark.position)
    if (marked !== undefined && marked.appendedAtMs !== mark.appendedAtMs) return true
    if (after <= mark.position) return false
    // The group has seen only other subjects or aborted transactions since its mark.
    const next = await this.#entryAfter(mark.position)
    return next !== undefined && next.position <= after
  }

  async #entryAt(position: Position): Promise<StoredEntry | undefined> {
    const offset = offsetOf(position) - 1
    if (offset < 0) return undefined
    const entry = await this.#entryAfter(positionOf(this.#options.partition, offset))
    return entry?.position === position ? entry : undefined
  }

  async #entryAfter(position: Position): Promise<StoredEntry | undefined> {
    return (await this.#options.read(position, { limit: 1, sizeMax: 1 })).entries[0]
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
    const hasForeignTimes = broker.isExisting?.(log) === true && broker.nowMs === undefined
    if (mark !== undefined && !hasForeignTimes) {
      const offset = await broker.offsetAt(log, partition, mark.appendedAtMs - clockSkewMs)
      // Otherwise the entry that has replaced the mark is far older, so the clock was set back.
      if (offset < offsetOf(mark.position)) return offset
    }
    const [bounds] = await broker.bounds(log, [partition])
    return bounds?.first ?? 0
  }
}

const toMark = (entry: StoredEntry | undefined): EntryMark | undefined =>
  entry && { position: entry.position, appendedAtMs: entry.appendedAtMs }
