/**
 * Tracks the work in flight for one run: step attempts, and store calls for children. The run is suspended, parked or ended
 * only when there is none.
 */
import { createDeadline } from '../../../../core/runtime/lifecycle/deadlines.ts'
import type { Call } from '../replay/call.ts'
import type { Journal } from './journal.ts'
import type { RunContext } from './run-context.ts'
import type { StepAttempt } from './step-attempt.ts'

/** A step that runs for longer gets a `started` entry, if it has none, so that `find` shows it. */
const announceAfterMs = 1_000
/** How long a result waits for the messages ahead of it, because they may never stop coming. */
const messagesFirstMs = 500

/** A step that has ended, and waits in `deliverMessages`. */
interface HeldResult {
  /** Set once the journal has been read for it. */
  untilMs?: number
  release(): void
}

export class Activities {
  /** Calls that must be left alone: their activity is running, or its entry is not stored yet. */
  readonly busy: Map<Call, StepAttempt | undefined> = new Map()
  /** Resolves when the store calls for children have ended. Absent if there were none. */
  tracked: Promise<void> | undefined
  readonly #context: RunContext
  readonly #journal: Journal
  #finished: Call[] = []
  /** Oldest first. */
  readonly #unannounced = new Set<StepAttempt>()
  readonly #held = new Set<HeldResult>()
  #failure: { readonly thrown: unknown } | undefined
  #abandoning:
    | {
        readonly atMs: number
        readonly reason: Error
        readonly attempts: (StepAttempt | undefined)[]
      }
    | undefined
  #isWoken = false
  #resume: (() => void) | undefined
  readonly #deadline = createDeadline(0, () => this.wake())

  constructor(context: RunContext, journal: Journal) {
    this.#context = context
    this.#journal = journal
  }

  readonly wake = (): void => {
    this.#isWoken = true
    this.#context.deadlines.remove(this.#deadline)
    this.#resume?.()
    this.#resume = undefined
  }

  startAttempt(attempt: StepAttempt): void {
    if (!attempt.isAnnounced) this.#unannounced.add(attempt)
    this.busy.set(attempt.call, attempt)
    this.#wakeWhenSettled([attempt.call], attempt.run(this.#deliverMessages))
  }

  track(calls: readonly Call[], work: (calls: readonly Call[]) => Promise<unknown>): void {
    if (calls.length === 0) return
    for (const call of calls) this.busy.set(call, undefined)
    const working = work(calls)
    this.tracked = Promise.allSettled([this.tracked, working]).then(() => {})
    this.#wakeWhenSettled(calls, working)
  }

  abortAll(reason: Error): void {
    for (const attempt of this.busy.values()) attempt?.abort(reason)
    for (const held of this.#held) held.release()
  }

  /**
   * Resolves when the waits have had the messages that are stored now. The function gets results in the order of the journal,
   * so a step's result would otherwise overtake a signal that was sent while the step ran.
   */
  readonly #deliverMessages = (): Promise<void> =>
    new Promise((resolve) => {
      const held: HeldResult = {
        release: () => {
          this.#held.delete(held)
          resolve()
        },
      }
      this.#held.add(held)
      this.wake()
    })

  async #readForHeldResults(): Promise<void> {
    const { clock } = this.#context.node.runtime
    const unread = [...this.#held].filter(({ untilMs }) => untilMs === undefined)
    if (unread.length > 0) await this.#journal.read()
    for (const held of unread) held.untilMs = clock.monotonicMs() + messagesFirstMs
  }

  /** Releases the results whose wait ends by this monotonic time. */
  #releaseHeldResults(atMs: number): void {
    for (const { untilMs, release } of this.#held)
      if (untilMs !== undefined && untilMs <= atMs) release()
  }

  /** Stops waiting at `atMs` for the current attempts that are still running then. Their code may continue. */
  abandonAt(atMs: number, reason: Error): void {
    this.#abandoning = { atMs, reason, attempts: [...this.busy.values()] }
  }

  /**
   * Stores what activities have added to the journal.
   * @returns the calls that are no longer busy.
   */
  async collect(): Promise<readonly Call[]> {
    if (this.#failure !== undefined) throw this.#failure.thrown
    const finished = this.#finished
    this.#finished = []
    this.#isWoken = false
    if (!this.#journal.isCurrent || this.#hasProgress) await this.#journal.sync()
    if (this.#held.size > 0) {
      this.#releaseHeldResults(this.#context.node.runtime.clock.monotonicMs())
      await this.#readForHeldResults()
    }
    for (const call of finished) {
      const attempt = this.busy.get(call)
      this.busy.delete(call)
      if (attempt === undefined) continue
      this.#unannounced.delete(attempt)
      attempt.notifyProbe('stored')
    }
    return finished
  }

  /** Waits until something has happened since `collect`, or until this wall time. */
  async waitForChange(untilMs: number): Promise<void> {
    const { deadlines, node } = this.#context
    const { clock } = node.runtime
    // The function has seen the whole history, and no wait can take another message.
    this.#releaseHeldResults(Number.POSITIVE_INFINITY)
    const nowMs = clock.wallMs()
    const dueMs = Math.min(
      untilMs,
      this.#abandonIfDue(nowMs),
      this.#announceSlowAttempts(Math.floor(nowMs)),
    )
    if (this.#isWoken || this.#journal.hasUnstored || this.#hasProgress) return
    if (dueMs !== Number.POSITIVE_INFINITY) {
      this.#deadline.atMs = clock.monotonicMs() + Math.max(0, dueMs - nowMs)
      deadlines.add(this.#deadline)
    }
    await new Promise<void>((resolve) => {
      this.#resume = resolve
    })
  }

  /** @returns when attempts are to be abandoned. */
  #abandonIfDue(nowMs: number): number {
    if (this.#abandoning === undefined) return Number.POSITIVE_INFINITY
    const { atMs, reason, attempts } = this.#abandoning
    if (atMs > nowMs) return atMs
    this.#abandoning = undefined
    for (const attempt of attempts) attempt?.abandon(reason)
    return Number.POSITIVE_INFINITY
  }

  /** While nothing runs, progress can wait for the next write. */
  get #hasProgress(): boolean {
    return this.#journal.progress !== undefined && this.busy.size > 0
  }

  /** @returns when the next attempt is to be announced. */
  #announceSlowAttempts(nowMs: number): number {
    for (const attempt of this.#unannounced) {
      const { key, startedAtMs: atMs, call, isUndo } = attempt
      if (atMs + announceAfterMs > nowMs) return atMs + announceAfterMs
      this.#unannounced.delete(attempt)
      if (attempt.hasEnded) continue
      const undo = isUndo || call.plan.compensate === undefined ? {} : { undo: true as const }
      this.#journal.add({ type: 'started', key, atMs, ...undo })
    }
    return Number.POSITIVE_INFINITY
  }

  #wakeWhenSettled(calls: readonly Call[], work: Promise<unknown>): void {
    work.then(
      () => {
        for (const call of calls) this.#finished.push(call)
        this.wake()
      },
      (thrown: unknown) => {
        this.#failure ??= { thrown }
        this.wake()
      },
    )
  }
}
