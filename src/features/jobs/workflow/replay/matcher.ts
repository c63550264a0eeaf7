/**
 * Matches the calls of one execution with the records of the history, and knows which records the function has not reached.
 * After a deploy, these rules decide whether changed code may continue a run.
 *
 * A call is matched by its kind, its name, and how many such calls came before: `sleep:2:pause` is the second sleep named
 * `pause`. A *turn* is one activation of the function, numbered by the journal position of the completion that it delivers. A
 * call is always stored after the completion in whose turn it was made. So a record that is older than the present turn is
 * *stale*: it belongs to another call.
 *
 * For example, a deploy removes the first sleep from the code of this run:
 *
 *     positions 0 and 1: sleep:1:pause     position 2: step:1:charge     positions 3 and 4: sleep:2:pause
 *
 * The new code calls `charge`, gets its result in turn 2, and calls the sleep. `sleep:1:pause` is stale and has no result, so
 * it is skipped, and the call gets `sleep:2:pause`. A removed step would be *required* instead: `missing` returns it, and the
 * replay reports a difference.
 */
import { CallRecord, type Matchable, type ValueRecord } from './call-record.ts'
import { callKey, cleanupPrefix, firstTurn, parseCallKey } from './entries.ts'
import type { History } from './history.ts'

/** Markers are exempt from the order check, so a deploy can add, move and remove them. */
const isMarker = (kind: string): boolean => kind === 'patched' || kind === 'onCancel'

export class Matcher {
  /** The latest turn so far. */
  turn: number = firstTurn
  /** Whether the `onCancel` handlers are running in place of the workflow function. */
  isCleanup = false
  /** Lets `fork` supply a value that the history lacks. */
  findValue: ((key: string) => ValueRecord | undefined) | undefined
  readonly #history: History
  readonly #isStrict: boolean
  /** The number of the last call, by kind and name. */
  readonly #numbers = new Map<string, number>()
  readonly #reached = new Set<string>()
  /** The records among the first `#recordsSeen` of `history.order` that no call has matched. `missing` drops optional ones. */
  readonly #unreached = new Map<string, CallRecord | ValueRecord>()
  #recordsSeen = 0
  /** The highest journal position of a call that has been reached. */
  #reachedTo = -1

  /** @param isStrict `false` for a run that release 0.3 began, whose records can be in any order. */
  constructor(history: History, isStrict: boolean) {
    this.#history = history
    this.#isStrict = isStrict
  }

  get count(): number {
    return this.#reached.size
  }

  /** From now on, only the calls of `onCancel` handlers are matched. */
  startCleanup(turn: number): void {
    this.isCleanup = true
    this.turn = turn
    this.#numbers.clear()
    this.#unreached.clear()
    this.#recordsSeen = 0
  }

  keyOf(kind: string, name: string, number: number): string {
    return this.isCleanup
      ? cleanupPrefix + callKey(kind, name, number)
      : callKey(kind, name, number)
  }

  lastKey(kind: string, name: string): string | undefined {
    const number = this.#numbers.get(`${kind}:${name}`)
    return number === undefined ? undefined : this.keyOf(kind, name, number)
  }

  /** Returns the key for a new call. Stale sleeps and values of that name belong to calls that were removed, and are skipped. */
  match(kind: string, name: string): string {
    const { records, values } = this.#history
    const counterKey = `${kind}:${name}`
    for (let number = (this.#numbers.get(counterKey) ?? 0) + 1; ; number++) {
      const key = this.keyOf(kind, name, number)
      const record = records.get(key) ?? values.get(key)
      const isStale = record !== undefined && !isMarker(kind) && this.isTooOld(record)
      // A stale record with a result is matched, so that `Replay.call` halts the function instead of repeating the work.
      if (isStale && !hasResult(record)) continue
      // A repair has marked this time as outdated, as in a `finally` block that runs again, so the call reads the clock anew.
      if (kind === 'now' && this.turn > (record?.repeatsAfter ?? Infinity)) continue
      this.#numbers.set(counterKey, number)
      this.#reached.add(key)
      this.#unreached.delete(key)
      if (record instanceof CallRecord) this.#reachedTo = Math.max(this.#reachedTo, record.firstAt)
      return key
    }
  }

  /** Undoes the match of a call that has halted the function. */
  unmatch(key: string): void {
    const record = this.#history.records.get(key)
    this.#reached.delete(key)
    if (record !== undefined) this.#unreached.set(key, record)
  }

  /** Whether the record is stale. The order proves nothing for a call that a repair has made movable. */
  isTooOld(record: Matchable): boolean {
    return this.#isStrict && record.firstAt < this.turn && !record.isMovable
  }

  /** Whether later completions can be delivered although the function has not made this call. */
  maySkip(record: CallRecord): boolean {
    return !this.#isStrict || record.isMovable || record.skips > 0 || record.isPureWait
  }

  /** Whether the function has yet to make a call that it made before. */
  isReplaying(): boolean {
    for (const record of this.unreached()) {
      if (record instanceof CallRecord && this.#isRequired(record)) return true
    }
    return false
  }

  /** Returns the required records that the function has not reached. Call it once the replay has caught up. */
  missing(): readonly (CallRecord | ValueRecord)[] {
    const missing: (CallRecord | ValueRecord)[] = []
    for (const record of this.unreached()) if (this.#isRequired(record)) missing.push(record)
    // Forget optional records, so that the cost of a step does not grow with the number of removed calls.
    if (missing.length === 0) this.#unreached.clear()
    return missing
  }

  unreached(): Iterable<CallRecord | ValueRecord> {
    const { order } = this.#history
    for (; this.#recordsSeen < order.length; this.#recordsSeen++) {
      const record = order[this.#recordsSeen] as CallRecord | ValueRecord
      const { key } = record
      if (!this.#reached.has(key) && key.startsWith(cleanupPrefix) === this.isCleanup)
        this.#unreached.set(key, record)
    }
    return this.#unreached.values()
  }

  /** Whether the function must still make the call of this unreached record, for its code to fit the history. */
  #isRequired(record: CallRecord | ValueRecord): boolean {
    if (record.skips > 0 || record.isMovable) return false
    if (!(record instanceof CallRecord)) {
      // A deploy may remove all values of a name. If it removes only some, a remaining call may have got the value of a removed
      // one, so the values beyond the last call are required.
      const { kind, name, number } = parseCallKey(record.key)
      return this.#isStrict && number > (this.#numbers.get(`${kind}:${name}`) ?? number)
    }
    if (!this.#isStrict) return record.isWork
    // A removed sleep looks like a postponed one, until the function makes a call that came after it.
    return !record.isPureWait || record.endAt === undefined || record.endAt > this.#reachedTo
  }
}

const hasResult = (record: CallRecord | ValueRecord): boolean =>
  record instanceof CallRecord && !record.isPureWait
