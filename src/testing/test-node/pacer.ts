/**
 * Decides when virtual time moves, and how far. It moves only while the node has nothing else to do, no handler waits for
 * real work, and the test either advances it or awaits the node.
 *
 * The test can ask for time in two ways. A goal, from `advance` or `finish`, names a time to reach. A wait is a call of the
 * node that the test awaits: time moves until the call ends, or fails because nothing is left that could end it.
 *
 * One tick runs in each turn of the event loop:
 *
 * 1. While the node is active, which `wake` signals, the tick only schedules the next one.
 * 2. After a quiet turn it fires one timer that is due.
 * 3. If none is due, the instant is over. Real work, such as a handler's I/O, holds time, and the tick repeats a real
 *    millisecond later. Otherwise `#moveTime` jumps ahead.
 */
import timers from 'node:timers'
import { ClosedError, DeadlineExceededError } from '../../core/errors/errors.ts'
import { isLoadingLazyModule } from '../../core/runtime/lazy-module.ts'
import type { Backlog, MemoryStore } from './memory-store.ts'
import { realMs, type Scopes } from './scopes.ts'
import { pollMsMax, type Timeline } from './timeline.ts'

// Captured on load, so that a test runner's fake timers do not stop the node.
const { setImmediate, setTimeout } = timers

/** A call of the node that the test awaits. */
export interface Wait {
  readonly what: string
  /** Set for calls that do not block, such as `send`. They get one poll interval of virtual time. */
  readonly isShort: boolean
  /** Overrides how long, in real time, the call may appear stuck before it fails. */
  readonly graceMs?: number
  /** Called at each instant, when all its work is done. */
  poll?(): void
  fail(error: Error): void
}

interface WaitState {
  readonly sinceMs: number
  readonly sinceRealMs: number
  steps: number
}

interface Goal {
  /** The virtual time to reach. The result may change between calls. */
  atMs(backlog: Backlog): number
  /** The same, if it is fixed. */
  readonly endMs: number | undefined
  end(error?: unknown): void
}

/** The maximum number of time steps for one wait. */
const stepsMax = 10_000
/** The real time after which a wait that appears stuck fails. Until then, work that the pacer cannot see may still end it. */
const graceMs = { wait: 1_000, short: 3_000 } as const
/** After this real time, work that was passed to `inRealTime` or `holdTime` is assumed to be blocked. */
const realTimeMsMax = 10_000
const shortHoldMs = 20
/** A waiting job may be held by a rate limit, whose due time is not stored. */
const waitingJobMsMax = 32 * 86_400_000
/** How long a run that is parked because of its code counts as pending work. Such a run is retried for ever, at least daily. */
const parkedMsMax = 2 * 86_400_000
const never = Number.POSITIVE_INFINITY

export class Pacer {
  /** Open spans of the node's own work, such as a saga between its steps. It sends heartbeats, so no poll is postponed. */
  openSpans = 0
  /** When a handler last began or ended, other than that of a schedule. */
  handledAtMs = 0
  /** The next due time of each `schedule()`, on the wall clock. */
  readonly scheduled: Map<string, number> = new Map()
  /** Returns further hints for the error of a wait that does not end. */
  explain: () => readonly string[] = () => []
  /** Called when all work of an instant is done. If it calls `wake`, time does not move yet. */
  onIdle: () => void = () => {}
  /** Called before time moves, if the test or a handler may have committed a transaction since the last call. */
  onCommit: () => void = () => {}
  readonly #timeline: Timeline
  readonly #scopes: Scopes
  readonly #store: MemoryStore
  readonly #waits = new Map<Wait, WaitState>()
  readonly #goals = new Set<Goal>()
  /** Work during which virtual time runs no faster than real time. */
  readonly #realWork = new Set<Omit<WaitState, 'steps'>>()
  /** Requests during which virtual time stands still. */
  readonly #requests = new Set<Pick<WaitState, 'sinceRealMs'>>()
  /** The callbacks of `defer` that have not run yet. */
  #deferred = 0
  #mayHaveCommitted = false
  /** Whether anything has happened since the last tick. */
  #isWoken = false
  #isTickScheduled = false
  #isTickDelayed = false
  #isClosed = false
  /** The real times at which the test's own work began to hold virtual time, and at which the node ran out of events. */
  #heldSinceMs: number | undefined
  #stuckSinceMs: number | undefined

  constructor(timeline: Timeline, scopes: Scopes, store: MemoryStore) {
    this.#timeline = timeline
    this.#scopes = scopes
    this.#store = store
  }

  /** Calls back in a later turn of the event loop, at the same instant. */
  defer(callback: () => void): void {
    this.#deferred += 1
    setImmediate(() => {
      this.#deferred -= 1
      this.wake()
      callback()
    })
  }

  /** Signals a change that may allow time to move. */
  wake(): void {
    this.#isWoken = true
    this.#scheduleTick()
  }

  noteActivity(): void {
    this.#timeline.noteActivity()
    this.#mayHaveCommitted = true
    this.#stuckSinceMs = undefined
    this.wake()
  }

  /** Registers a wait, and returns a function that ends it. */
  await(wait: Wait): () => void {
    if (this.#waits.size === 0) this.#heldSinceMs = undefined
    this.#waits.set(wait, { sinceMs: this.#timeline.nowMs, sinceRealMs: realMs(), steps: 0 })
    this.noteActivity()
    return () => void this.#waits.delete(wait)
  }

  /** For work that waits for a real server under virtual timeouts. Until it ends, virtual time is no faster than real time. */
  async inRealTime<Value>(work: () => Promise<Value>): Promise<Value> {
    const end = this.beginRealTime()
    try {
      return await work()
    } finally {
      end()
      this.noteActivity()
    }
  }

  /** As `inRealTime`, until the returned function is called. */
  beginRealTime(): () => void {
    const start = { sinceMs: this.#timeline.nowMs, sinceRealMs: realMs() }
    this.#realWork.add(start)
    return () => {
      this.#realWork.delete(start)
      this.wake()
    }
  }

  /** For one request to a real server. Virtual time stands still until it ends. It is no activity, because it may be a poll. */
  async holdTime<Value>(work: () => Promise<Value>): Promise<Value> {
    const request = { sinceRealMs: realMs() }
    this.#requests.add(request)
    try {
      return await work()
    } finally {
      this.#requests.delete(request)
      this.wake()
    }
  }

  advance(durationMs: number): Promise<void> {
    const atMs = this.#timeline.nowMs + durationMs
    return this.#reach(() => atMs, atMs)
  }

  /** Advances until no work is left but that of schedules. @returns `false` if work is still left after `stepsMax`. */
  async finish(): Promise<boolean> {
    const timeline = this.#timeline
    const sinceMs = timeline.nowMs
    let busyAtMs = sinceMs
    let steps = 0
    await this.#reach((backlog) => {
      steps += 1
      if (steps > stepsMax) return timeline.nowMs
      const dueMs = Math.min(backlog.dueMs, this.#pendingRecheckMs(backlog, sinceMs))
      if (backlog.isRunning || dueMs < never || this.openSpans > 0) busyAtMs = timeline.nowMs
      const dueInMs = dueMs < never ? dueMs - timeline.clock.wallMs() : 0
      // One more poll interval lets the workers find what the last work has left.
      return Math.max(busyAtMs + dueInMs, this.handledAtMs) + pollMsMax
    })
    return steps <= stepsMax
  }

  /** Forgets what the test is waiting for. Those promises never settle. */
  dropWaits(): void {
    this.#waits.clear()
    this.#goals.clear()
  }

  /** Forgets what a dead process was waiting for. */
  reset(): void {
    this.dropWaits()
    this.onIdle = () => {}
    this.scheduled.clear()
    this.#realWork.clear()
    this.#requests.clear()
    this.openSpans = 0
  }

  close(): void {
    this.#isClosed = true
    this.#failAll(new ClosedError('the node was stopped'))
  }

  #failAll(error: Error): void {
    for (const goal of this.#goals) goal.end(error)
    for (const wait of this.#waits.keys()) wait.fail(error)
    this.#waits.clear()
  }

  async #reach(atMs: Goal['atMs'], endMs?: number): Promise<void> {
    if (this.#isClosed) throw new ClosedError('the node was stopped')
    const endWait = this.#scopes.beginWait(this.#scopes.current())
    await new Promise<void>((resolve, reject) => {
      const end = (error?: unknown): void => {
        this.#goals.delete(goal)
        if (error === undefined) resolve()
        else reject(error)
      }
      const goal = { atMs, endMs, end }
      this.#goals.add(goal)
      this.#mayHaveCommitted = true
      this.wake()
    }).finally(endWait)
  }

  #scheduleTick(): void {
    if (this.#isTickScheduled || this.#isClosed) return
    this.#isTickScheduled = true
    this.#scopes.runDetached(() => setImmediate(() => this.#tick()))
  }

  /** Ticks again after a millisecond of real time. */
  #tickLater(): void {
    if (this.#isTickDelayed) return
    this.#isTickDelayed = true
    setTimeout(() => {
      this.#isTickDelayed = false
      this.#scheduleTick()
    }, 1)
  }

  #tick(): void {
    this.#isTickScheduled = false
    if (this.#isClosed) return
    const isSettled = !this.#isWoken && this.#deferred === 0
    this.#isWoken = false
    const due = isSettled ? this.#timeline.takeDue() : undefined
    if (!isSettled || due !== undefined) {
      this.#scheduleTick()
      due?.fire()
      return
    }
    try {
      if (this.#endInstant() === 'held') this.#tickLater()
    } catch (error) {
      this.#failAll(error as Error)
    }
  }

  /** @returns `held` if real time must pass first. */
  #endInstant(): 'held' | undefined {
    const timeline = this.#timeline
    const isSleeping = timeline.timers.some(
      (timer) => timer.scope.kind === 'test' && !timer.isBackground,
    )
    if (this.#goals.size === 0 && this.#waits.size === 0 && !isSleeping) {
      this.#heldSinceMs = undefined
      return undefined
    }
    if (this.#scopes.isHandlerBusy() || isLoadingLazyModule()) return 'held'
    if (this.#isWaitingForServer()) return 'held'
    if (this.#mayHaveCommitted) {
      this.#mayHaveCommitted = false
      this.onCommit()
    }
    for (const wait of this.#waits.keys()) wait.poll?.()
    this.onIdle()
    if (this.#isWoken) return undefined
    if (this.#goals.size === 0) {
      this.#heldSinceMs ??= realMs()
      if (this.#scopes.isTestBusy(realMs() - this.#heldSinceMs)) return 'held'
    }
    timeline.endInstant()
    const backlog = this.#store.backlog(timeline.clock.wallMs())
    if (this.#goals.size > 0) this.#approachGoals(backlog)
    else if (isSleeping) this.#moveTime(backlog, never)
    else return this.#serveWaits(backlog)
    return undefined
  }

  #isWaitingForServer(): boolean {
    const { timers, nowMs } = this.#timeline
    for (const { sinceRealMs } of this.#requests)
      if (realMs() - sinceRealMs < realTimeMsMax) return true
    // Real work holds the next timer until as much real time has passed, and holds the end of an `advance` altogether.
    const isAdvanceOver = [...this.#goals].some(
      ({ endMs }) => endMs !== undefined && endMs <= nowMs,
    )
    const nextMs = isAdvanceOver ? never : (timers[0]?.atMs ?? never)
    for (const { sinceMs, sinceRealMs } of this.#realWork)
      if (realMs() - sinceRealMs < Math.min(nextMs - sinceMs, realTimeMsMax)) return true
    return false
  }

  #approachGoals(backlog: Backlog): void {
    let limitMs = never
    for (const goal of this.#goals) {
      const atMs = goal.atMs(backlog)
      if (atMs <= this.#timeline.nowMs) goal.end()
      limitMs = Math.min(limitMs, atMs)
    }
    if (limitMs > this.#timeline.nowMs) this.#moveTime(backlog, limitMs)
    else this.wake()
  }

  /** Moves time for the awaited calls, or fails them once no time can help and their grace period in real time is over. */
  #serveWaits(backlog: Backlog): 'held' | undefined {
    const { nowMs } = this.#timeline
    const waits = [...this.#waits]
    const isShort = waits.every(([wait]) => wait.isShort)
    if (isShort && waits.every(([, { sinceRealMs }]) => realMs() - sinceRealMs < shortHoldMs))
      return 'held'
    const sinceMs = Math.max(...waits.map(([, waiting]) => waiting.sinceMs))
    const limitMs = isShort ? sinceMs + pollMsMax : this.#horizonMs(backlog, sinceMs)
    if (limitMs <= nowMs) {
      this.#stuckSinceMs ??= realMs()
      const usualMs = graceMs[isShort ? 'short' : 'wait']
      const longestMs = Math.max(...waits.map(([wait]) => wait.graceMs ?? usualMs))
      if (realMs() - this.#stuckSinceMs < longestMs) return 'held'
      for (const [wait] of waits) this.#fail(wait, 'can never end: nothing is left to happen')
      return undefined
    }
    for (const [wait, waiting] of waits) {
      waiting.steps += 1
      if (waiting.steps <= stepsMax) continue
      const seconds = Math.round((nowMs - waiting.sinceMs) / 1_000)
      this.#fail(wait, `has not ended after ${seconds} s of virtual time`)
    }
    if (!this.#isWoken) this.#moveTime(backlog, limitMs)
    return undefined
  }

  /** The virtual time after which nothing can happen any more. */
  #horizonMs(backlog: Backlog, sinceMs: number): number {
    const { timers, activeAtMs } = this.#timeline
    const parkedDueMs = this.#pendingRecheckMs(backlog, sinceMs)
    const hasDueWork = this.#nextDueMs({ ...backlog, parkedDueMs }) < never
    const hasLateTimer = timers.some(
      ({ isPoll, isBackground, atMs }) => !isPoll && !isBackground && atMs > activeAtMs + pollMsMax,
    )
    if (backlog.isRunning || this.openSpans > 0 || hasDueWork || hasLateTimer) return never
    return activeAtMs + (backlog.isWaiting ? waitingJobMsMax : pollMsMax)
  }

  /** The next try of a parked run, unless it comes long after both `sinceMs` and the last handler. */
  #pendingRecheckMs({ parkedDueMs }: Backlog, sinceMs: number): number {
    const { nowMs, clock } = this.#timeline
    const atMs = nowMs + parkedDueMs - clock.wallMs()
    return atMs <= Math.max(sinceMs, this.handledAtMs) + parkedMsMax ? parkedDueMs : never
  }

  #fail(wait: Wait, reason: string): void {
    const handlers = [...this.#scopes.handlers].map(({ name }) => `${name} has not returned`)
    const hints = [...new Set([...this.explain(), ...handlers])].slice(0, 10)
    const advice = 'Does it need a consumer, a signal, or the release of a lock?'
    const message = [`${wait.what} ${reason}. ${advice}`, ...hints].join('\n- ')
    this.#waits.delete(wait)
    wait.fail(new DeadlineExceededError('unknown', message))
    this.noteActivity()
  }

  #nextDueMs({ dueMs, scheduleDueMs, parkedDueMs }: Backlog): number {
    const wallMs = this.#timeline.clock.wallMs()
    const scheduled = [...this.scheduled.values()].filter((atMs) => atMs > wallMs)
    return this.#timeline.nowMs + Math.min(dueMs, scheduleDueMs, parkedDueMs, ...scheduled) - wallMs
  }

  /**
   * Moves to the next timer, or skips polls up to the next known event. A step is no longer than the node has been idle, which
   * bounds the delay of work that only a poll can find.
   */
  #moveTime(backlog: Backlog, limitMs: number): void {
    const timeline = this.#timeline
    const { nowMs, timers } = timeline
    let toMs = timers[0]?.atMs ?? never
    // Running work must send its heartbeats on time.
    const maySkipPolls = !backlog.isRunning && this.openSpans === 0 && this.#realWork.size === 0
    if (maySkipPolls) {
      const strideMs = Math.floor((nowMs - timeline.activeAtMs) * (backlog.isWaiting ? 1 / 16 : 1))
      const exactMs = timers.find(({ isPoll }) => !isPoll)?.atMs ?? never
      toMs = Math.max(toMs, Math.min(exactMs, nowMs + strideMs))
    }
    const dueMs = this.#nextDueMs(backlog)
    timeline.moveTo(Math.min(toMs, dueMs, limitMs))
    if (timeline.nowMs === dueMs) timeline.noteActivity()
    this.#stuckSinceMs = undefined
    this.#scheduleTick()
  }
}
