/**
 * Builds the journal of a fork. It starts with the original's entries before the chosen call (the cut), at their positions. The
 * caller then appends, with `keep`, the results of calls in other branches that ended later. Finally `inheritIds` and `alignTimers`
 * prepare the calls that the fork makes again.
 *
 * `entries` is what will be stored, and `history` is the same journal in applied form, on which a replay can run.
 */
import type { JobClient } from '../../core/internal-types.ts'
import { parseMeta } from '../../core/values.ts'
import type { CallRecord } from '../replay/call-record.ts'
import { type Entry, firstTurn, type StartedEntry } from '../replay/entries.ts'
import { History } from '../replay/history.ts'
import { buildCallId } from '../worker/run-context.ts'
import { referenceOf, type StoredRun } from './shared-steps.ts'

export interface CopiedEntry {
  readonly entry: Entry
  readonly key?: string | undefined
}

export interface ForkSource extends StoredRun {
  readonly client: JobClient
  readonly cut: CallRecord
  /** The history up to the cut. */
  readonly before: History
  readonly undone: ReadonlySet<CallRecord>
  /** The calls that had ended at the cut, and keep their entries. */
  readonly earlier: ReadonlySet<CallRecord>
  /** The other calls of the function, except the cut. */
  readonly later: ReadonlySet<CallRecord>
  /** The later children whose handles the function had at the cut. */
  readonly handles: ReadonlySet<CallRecord>
  /** Calls that failed before the cut was stored, and count as later ones without an outcome. */
  readonly reopened: ReadonlySet<CallRecord>
}

/** A call of the original, with the key and turn that it has in the fork. */
export interface ForkCall {
  readonly record: CallRecord
  readonly key: string
  readonly turn: number
}

/** What the fork gets from `flow.now()` before it makes the cut again. */
interface Readings {
  /** The turn of the last copied reading, among those up to the cut's turn. */
  readonly staleTurn: number | undefined
  /** The fork reads the clock again in the cut's own turn. */
  readonly isRefreshed: boolean
}

/** Entries refer to each other by position, so one that is left out keeps its place. */
const placeholder: CopiedEntry = { entry: { type: 'extended' } }
const omittedTypes = new Set(['cancel', 'failing', 'rollBack', 'shared'])

export const hasResult = ({ end }: CallRecord): boolean => end === 'completed' || end === 'skipped'

/** Whether a fork would repeat work, or lose a message, if it made this call again. */
export const isFinished = ({ undone }: ForkSource, record: CallRecord): boolean =>
  hasResult(record) && !record.isPureWait && record.kind !== 'begin' && !undone.has(record)

/** A step without a result that may have taken effect. */
export const isInDoubt = ({ undone }: ForkSource, record: CallRecord): boolean =>
  record.kind === 'step' && !hasResult(record) && record.mayHaveEffect && !undone.has(record)

const inDoubtError = {
  name: 'Error',
  message: 'the run that was forked may have executed this step',
  outcome: 'unknown',
} as const

export const childOf = ({ history }: ForkSource, begin: CallRecord): CallRecord | undefined =>
  history.children.get(history.resultOf(begin) as string)

/** For a `begin` call, the record of its child, if it has one. Any other call is its own work. */
export const workOf = (source: ForkSource, record: CallRecord): CallRecord =>
  (record.kind === 'begin' && childOf(source, record)) || record

/** A fork that has the handle of a child cannot begin another, so it needs the end of that one. */
export function canKeep(source: ForkSource, record: CallRecord): boolean {
  const { end, kind } = record
  if (!source.later.has(record) || source.undone.has(record) || source.reopened.has(record))
    return false
  if (kind !== 'begin' || end !== 'completed') return end !== undefined && end !== 'cancelled'
  const child = childOf(source, record)
  if (child === undefined || child.child?.id !== source.history.resultOf(record)) return false
  return source.earlier.has(child) || canKeep(source, child)
}

/** The turn in which a call was made. If that is not stored, the latest possible one. */
export function turnOf(
  { completions }: History,
  { turn, firstAt }: { readonly turn?: number | undefined; readonly firstAt: number },
): number {
  if (turn !== undefined) return turn
  let low = 0
  let high = completions.length
  while (low < high) {
    const middle = (low + high) >>> 1
    if ((completions[middle]?.at as number) < firstAt) low = middle + 1
    else high = middle
  }
  return completions[low - 1]?.at ?? firstTurn
}

export class ForkCopy {
  readonly entries: CopiedEntry[] = []
  readonly history: History
  /** The cut, and the later calls that do not depend on it. */
  readonly calls: Map<CallRecord, ForkCall> = new Map()
  readonly kept: Set<CallRecord> = new Set()
  /** The kept calls, by the positions of their ends in the copy. */
  readonly byEnd: Map<number | undefined, ForkCall> = new Map()
  readonly #source: ForkSource
  readonly #firstFailureAt: number

  constructor(source: ForkSource) {
    this.#source = source
    this.#firstFailureAt =
      source.history.completions.find(({ record }) => record.isUnsuccessful)?.at ?? Infinity
    this.history = new History(source.job.id, source.client.values)
    for (let at = 0; at < source.before.length; at++) this.append(this.#copyEarlier(at))
  }

  append(copied: CopiedEntry): void {
    const { client, job } = this.#source
    const { entry, key } = copied
    this.entries.push(copied)
    this.history.append(client.values.encodeEntry(job.id, 'an entry', entry, key), entry)
  }

  /** Appends a call with its final outcome. */
  keep(call: ForkCall): void {
    const { history, before } = this.#source
    const { record, key } = call
    const { signalAt, endedAtMs: atMs = 0, errors } = record
    const end = history.read(record.endAt as number)
    // A wait refers to its message by position, so a message that the copy lacks is appended first.
    let signal = signalAt
    if (
      signalAt !== undefined &&
      (signalAt >= before.length || !this.history.messages.has(signalAt))
    ) {
      signal = this.entries.length
      this.append({ entry: history.read(signalAt), key: history.stored[signalAt]?.key })
    }
    this.kept.add(record)
    this.#appendStart(call)
    for (const { error, endedAtMs: at } of record.hasUnknownOutcome ? errors : [])
      this.append({ entry: { type: 'failed', key, error, atMs: at, retryAtMs: at } })
    if (end.type === 'child') this.append({ entry: { ...end, key: record.child?.id as string } })
    else if (end.type !== 'ended')
      this.append({ entry: { type: 'ended', key, atMs, status: 'skipped' } })
    else {
      const { shared: _, turn: __, seen: ___, ...rest } = end
      this.append({ entry: { ...rest, key, ...(signal !== undefined && { signal }) } })
    }
    this.byEnd.set(this.entries.length - 1, call)
  }

  /** A step of another branch that may have taken effect keeps its id, so that the other system can deduplicate it. */
  inheritIds(): void {
    const { cut } = this.#source
    for (const [record, call] of this.calls) {
      if (record === cut || this.kept.has(record) || !isInDoubt(this.#source, record)) continue
      this.#appendStart(call, this.#idOf(record))
      const atMs = record.startedAtMs
      const attempt = { key: call.key, error: inDoubtError, atMs, retryAtMs: atMs }
      // The row of a transaction fences off attempts by their numbers.
      for (let count = Math.max(1, record.attempts); count > 0; count--)
        this.append({ entry: { type: 'failed', ...attempt, uncounted: true } })
    }
  }

  /**
   * A duration may have been computed from `flow.now()`, so a timer must not restart from an old value. The fork reads the
   * clock again where no kept call can have used the value. Elsewhere timers keep their due times.
   */
  alignTimers(nowMs: number): void {
    const { cut } = this.#source
    const cutTurn = this.calls.get(cut)?.turn ?? firstTurn
    // The sleeps and timeouts that the fork waits for again. With a `started` entry, one keeps its due time. Without, it restarts.
    const timers = [...this.calls.values()].filter(
      ({ record }) => !record.isWork && record.dueAtMs !== undefined && !this.kept.has(record),
    )
    for (const timer of timers) if (timer.turn !== cutTurn) this.#appendStart(timer)
    const { staleTurn, isRefreshed } = this.#dropUnusedReadings(cutTurn)
    // The timers of the cut's own turn are then computed from a new reading.
    if (isRefreshed) return
    const keepsDueTime = ({ record }: ForkCall): boolean => {
      if (staleTurn === cutTurn) return true
      const isAhead = (record.dueAtMs as number) > nowMs
      if (record !== cut) return isAhead
      // An expired timeout of the cut restarts, or the fork could only time out again.
      return staleTurn !== undefined && (isAhead || cut.kind === 'sleep')
    }
    for (const timer of timers)
      if (timer.turn === cutTurn && keepsDueTime(timer)) this.#appendStart(timer)
  }

  /** Removes the values of `flow.now()`, from the cut's turn on, that no copied call can have used. */
  #dropUnusedReadings(cutTurn: number): Readings {
    const { history } = this
    let usedTo = Number.NEGATIVE_INFINITY
    for (const record of history.records.values())
      usedTo = Math.max(usedTo, turnOf(history, record))
    let staleTurn: number | undefined
    let isRefreshed = false
    for (const { key, firstAt, turn = turnOf(history, { firstAt }) } of history.values.values()) {
      if (!key.startsWith('now:')) continue
      if (turn > usedTo && turn >= cutTurn) {
        this.entries[firstAt] = placeholder
        isRefreshed ||= turn === cutTurn
      } else if (turn <= cutTurn) staleTurn = turn
    }
    return { staleTurn, isRefreshed }
  }

  /** The time since the original was at the end of this copy. `undefined` if the copy has no clock reading. */
  measureLagMs(nowMs: number): number | undefined {
    const readings = this.entries.flatMap(({ entry }) =>
      entry.type === 'value' && entry.key.startsWith('now:') ? (entry.value as number) : [],
    )
    if (readings.length === 0) return undefined
    const waits = [...this.history.records.values()].filter(({ isWork }) => !isWork)
    const timesMs = [...readings, ...waits.map(({ endedAtMs = 0 }) => endedAtMs)]
    const fromMs = timesMs.reduce((a, b) => Math.max(a, b), this.#source.cut.startedAtMs)
    return Math.max(0, Math.floor(nowMs - fromMs))
  }

  #idOf({ key }: CallRecord): string {
    const { client, job, history } = this.#source
    const { node, name: workflow } = client.options
    const about = { workflow, id: job.id }
    return buildCallId({ node, about, meta: parseMeta(job.meta), claim: { job } }, history, key)
  }

  /** A repair of the fork can run a copied step again if it has failed or followed a failure, as in `finally`. */
  #originalIdOf(record: CallRecord): Pick<StartedEntry, 'originalId'> {
    const mayRepeat =
      record.kind === 'step' && record.mayHaveEffect && record.lastAt >= this.#firstFailureAt
    return mayRepeat ? { originalId: this.#idOf(record) } : {}
  }

  #appendStart({ record, key, turn }: ForkCall, id = record.inheritedId): void {
    const { startedAtMs, child, dueAtMs } = record
    const shared = referenceOf(this.#source, record)
    const entry: StartedEntry = {
      type: 'started',
      key,
      atMs: startedAtMs,
      turn,
      ...(id ? { id } : this.#originalIdOf(record)),
      ...(child && { child }),
      ...(dueAtMs !== undefined && !record.isWork && { dueAtMs }),
      ...(record.hasUndo && { undo: true }),
      ...(this.#source.history.pivots.has(record) && { pivot: true }),
      ...(shared && { shared }),
    }
    this.append({ entry })
  }

  /** The fork's version of an entry before the cut. It lacks the original's stop, and the entries of calls that had not ended. */
  #copyEarlier(at: number): CopiedEntry {
    const { history, before, earlier } = this.#source
    const entry = history.read(at)
    const key = history.stored[at]?.key
    if (omittedTypes.has(entry.type)) return placeholder
    // The original restarts for this signal if it leaves it unread.
    if (entry.type === 'signal') {
      const { orBegin: _, ...signal } = entry
      return { entry: signal, key }
    }
    if (entry.type === 'request' && !before.messages.get(at)?.isRead) return placeholder
    if (entry.type !== 'started' && entry.type !== 'failed' && entry.type !== 'ended')
      return { entry, key }
    const record = history.records.get(entry.key)
    if (record === undefined || !earlier.has(record)) return placeholder
    const isReplacement = at > record.firstAt && history.read(record.firstAt).type === 'replaced'
    // Only the first entry of a call carries its reference in the ledger, and its original id.
    if (at !== record.firstAt && !isReplacement) return { entry, key }
    const shared = referenceOf(this.#source, record)
    const first = { ...entry, ...this.#originalIdOf(record) }
    return { entry: shared === undefined ? first : { ...first, shared, undo: true }, key }
  }
}
