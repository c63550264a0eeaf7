/**
 * The timers and waits of one execution. A wait ends by an entry that names its signal or request, so a replay repeats the choice,
 * whatever the clock says then.
 *
 * The planner registers calls with `evaluate`, and then calls `findLost` and `settle`. A wait with a timeout is in both `#timers` and
 * `#messageWaits`, and ends by whichever came first: a message that was sent in time wins even if the worker sees it late. A wait
 * that has lost a race gets no message, or gets it only in `deliverHeldBack`. `LostWaits` decides which.
 */
import type { LostWaits } from '../races/lost-waits.ts'
import type { Call } from '../replay/call.ts'
import type { EndedEntry } from '../replay/entries.ts'
import type { History, StoredMessage } from '../replay/history.ts'
import type { Journal } from './journal.ts'

interface Timer {
  readonly dueAtMs: number
  /** The length of the journal when it was first seen to be due. Messages from there on are later, whatever their sender's clock says. */
  dueBefore?: number
}

/** What `settle` has found, besides the entries that it has added. */
export interface SettleResult {
  /** The steps whose backoff is over. */
  readonly steps: readonly Call[]
  /** Whether a wait has consumed a message, or could have. */
  readonly hasMessage: boolean
}

interface Match {
  readonly call: Call
  readonly message: StoredMessage
}

const nothing: SettleResult = { steps: [], hasMessage: false }

export class Waits {
  readonly #history: History
  readonly #lost: LostWaits
  /** Sleeps, timeouts of waits, and backoffs of steps. */
  readonly #timers = new Map<Call, Timer>()
  readonly #messageWaits = new Set<Call>()
  /** No timer is due before this. */
  #earliestMs = Number.POSITIVE_INFINITY
  /** An aborted wait releases its message. Until that is stored, a later wait would consume the wrong one. */
  #isReleasingMessage = false

  constructor(history: History, lost: LostWaits) {
    this.#lost = lost
    this.#history = history
  }

  get earliestMs(): number {
    return this.#earliestMs
  }

  /** Whether a wait could take a message now. */
  get expectsMessages(): boolean {
    for (const call of this.#messageWaits) if (!this.#lost.isPlainLoser(call)) return true
    return false
  }

  /** Recomputes the exact earliest due time, by scanning all timers. */
  nextDueMs(): number {
    this.#earliestMs = Number.POSITIVE_INFINITY
    for (const [call, { dueAtMs, dueBefore }] of this.#timers) {
      // A lost wait whose message came in time does not time out, because the function may await it again.
      if (dueBefore !== undefined && this.#lost.has(call) && this.#findMessage(call)) continue
      if (this.#hasEnded(call)) this.#timers.delete(call)
      else this.#earliestMs = Math.min(this.#earliestMs, dueAtMs)
    }
    return this.#earliestMs
  }

  setTimer(call: Call, dueAtMs: number): void {
    this.#timers.set(call, { dueAtMs })
    this.#earliestMs = Math.min(this.#earliestMs, dueAtMs)
  }

  remove(call: Call): void {
    this.#timers.delete(call)
    this.#messageWaits.delete(call)
  }

  clear(): void {
    this.#timers.clear()
    this.#messageWaits.clear()
    this.#earliestMs = Number.POSITIVE_INFINITY
  }

  /** Registers a new sleep or wait, or ends an aborted one. @param excessMs shortens a new timer. */
  evaluate(call: Call, journal: Journal, nowMs: number, excessMs = 0): void {
    const { key, plan } = call
    const record = this.#history.records.get(key)
    if (call.state === 'aborted') {
      this.remove(call)
      if (record?.end !== undefined && record.signalAt === undefined) return
      // If it had consumed a message, the entry `cancelled` makes that message unread again.
      this.#isReleasingMessage ||= record?.signalAt !== undefined
      journal.add({ type: 'ended', key, status: 'cancelled', atMs: nowMs })
      return
    }
    if (record?.end !== undefined) return
    let dueAtMs = record?.dueAtMs
    const needsTimer = dueAtMs === undefined && plan.durationMs !== undefined
    // The due time is stored once, and again only if a repair has reopened the call.
    if (record === undefined || (record.retries > 0 && needsTimer)) {
      dueAtMs =
        plan.durationMs === undefined ? undefined : nowMs + Math.ceil(plan.durationMs) - excessMs
      const original = this.#history.fork?.timers?.[key]
      if (original && original.durationMs === plan.durationMs) dueAtMs = original.dueAtMs
      journal.add({
        type: 'started',
        turn: call.turn,
        key,
        atMs: nowMs,
        ...(dueAtMs === undefined ? {} : { dueAtMs }),
      })
    }
    if (dueAtMs !== undefined) this.setTimer(call, dueAtMs)
    if (plan.inboxes !== undefined) this.#messageWaits.add(call)
  }

  /** Call it before `settle`. @returns a promise if it takes a replay to learn whether a wait with a message has lost a race. */
  findLost(nowMs: number): Promise<void> | undefined {
    for (const call of this.#messageWaits) {
      const isUnclear = this.#lost.needsProbe(call) && !this.#lost.has(call)
      const message = isUnclear ? this.#findMessage(call) : undefined
      if (message === undefined) continue
      const entry = toConsumingEntry({ call, message }, nowMs)
      return this.#lost.probe(call, entry).then(() => this.findLost(nowMs))
    }
    return undefined
  }

  /**
   * Ends the timers that were due before the next message, or else gives that message to its wait. Messages go one at a time and in
   * their stored order, because the function may wait for an older one after each.
   */
  settle(journal: Journal, nowMs: number, mayConsume: boolean): SettleResult {
    if (this.#isReleasingMessage) {
      this.#isReleasingMessage = false
      return nothing
    }
    if (this.#messageWaits.size === 0 && this.#earliestMs > nowMs) return nothing
    const { steps, due } = this.#dueTimers(nowMs)
    const next = this.#nextMatch()
    let hasEndedTimer = false
    for (const [call, timer] of due) {
      if (next !== undefined && !isAfter(next.message, timer)) break
      if (this.#findMessage(call) !== undefined) continue
      this.remove(call)
      const status = call.kind === 'sleep' ? 'completed' : 'timed-out'
      journal.add({ type: 'ended', key: call.key, atMs: nowMs, status })
      hasEndedTimer = true
    }
    if (next !== undefined && !hasEndedTimer && mayConsume) this.#consume(next, journal, nowMs)
    if (this.#earliestMs <= nowMs) this.nextDueMs()
    return { steps, hasMessage: next !== undefined && !hasEndedTimer }
  }

  /** Call it before the journal is written. It gives the messages that were held back to their waits, ahead of the new results. */
  deliverHeldBack(journal: Journal): Promise<void> | undefined {
    if (this.#messageWaits.size === 0) return undefined
    const held = [...this.#messageWaits].filter(
      (call) => this.#lost.isHeldBack(call) && this.#findMessage(call) !== undefined,
    )
    const ends = held.length === 0 ? [] : journal.unstoredResults()
    const [first] = ends
    if (first === undefined) return undefined
    return this.#lost.findUnreplaced(held, ends).then((calls) => {
      const byMessage = new Map<StoredMessage, Call>()
      for (const call of calls.toReversed())
        byMessage.set(this.#findMessage(call) as StoredMessage, call)
      for (const [message, call] of [...byMessage].sort(([a], [b]) => a.at - b.at)) {
        if (message.at >= (first.signal ?? Number.POSITIVE_INFINITY)) break
        this.remove(call)
        journal.addBefore(first, { ...toConsumingEntry({ call, message }, first.atMs), lost: true })
      }
    })
  }

  /** The wait whose message is oldest. An overdue wait goes before all others, so its rank is negative. */
  #nextMatch(): Match | undefined {
    let next: Match | undefined
    let lowestRank = Number.POSITIVE_INFINITY
    for (const call of this.#messageWaits) {
      const message = this.#findMessage(call)
      if (message === undefined || this.#lost.has(call)) continue
      const rank = message.at - (this.#lost.isOverdue(call, message.at) ? this.#history.length : 0)
      if (rank >= lowestRank) continue
      lowestRank = rank
      next = { call, message }
    }
    return next
  }

  #consume(match: Match, journal: Journal, atMs: number): void {
    const lost = this.#lost.isBehindLoser(match.call) && { lost: true as const }
    const entry = { ...toConsumingEntry(match, atMs), ...lost }
    // With `seen`, the entry is void if another call ends first. The wait stays registered, and is then examined again.
    if (this.#lost.mayChange) {
      journal.add({ ...entry, seen: this.#history.length })
      return
    }
    this.remove(match.call)
    journal.add(entry)
  }

  /** `due` has the sleeps and timeouts, earliest first. */
  #dueTimers(nowMs: number): { readonly steps: Call[]; readonly due: [Call, Timer][] } {
    const steps: Call[] = []
    const due: [Call, Timer][] = []
    for (const [call, timer] of this.#earliestMs <= nowMs ? this.#timers : []) {
      if (timer.dueAtMs > nowMs) continue
      timer.dueBefore ??= this.#history.length
      if (call.kind !== 'step' && !this.#hasEnded(call)) due.push([call, timer])
      else this.remove(call)
      if (call.kind === 'step') steps.push(call)
    }
    return { steps, due: due.sort(([, a], [, b]) => a.dueAtMs - b.dueAtMs) }
  }

  /** The oldest message that the wait accepts, unless that came after its timeout. */
  #findMessage(call: Call): StoredMessage | undefined {
    if (this.#hasEnded(call)) {
      this.remove(call)
      return undefined
    }
    let oldest: StoredMessage | undefined
    for (const inbox of call.plan.inboxes ?? []) {
      const message = this.#history.oldestUnread(inbox)
      if (message !== undefined && message.at < (oldest?.at ?? Number.POSITIVE_INFINITY))
        oldest = message
    }
    const timer = this.#timers.get(call)
    if (oldest === undefined || timer === undefined || !isAfter(oldest, timer)) return oldest
    // A message that was stored before the wait began is in time, whatever its sender's clock says.
    const startedAt = this.#history.records.get(call.key)?.firstAt ?? Number.POSITIVE_INFINITY
    return oldest.at < startedAt ? oldest : undefined
  }

  /** Another worker may have ended it while this execution was kept in memory. */
  #hasEnded(call: Call): boolean {
    return this.#history.records.get(call.key)?.end !== undefined
  }
}

function toConsumingEntry({ call, message }: Match, atMs: number): EndedEntry {
  const { key, kind, plan } = call
  const looksLikeTimeout = message.isEmpty && kind === 'signal' && plan.durationMs !== undefined
  const empty = looksLikeTimeout ? { empty: true as const } : {}
  return { type: 'ended', key, atMs, status: 'completed', signal: message.at, ...empty }
}

const isAfter = ({ at, atMs }: StoredMessage, { dueAtMs, dueBefore }: Timer): boolean =>
  dueBefore !== undefined && (atMs > dueAtMs || at >= dueBefore)
