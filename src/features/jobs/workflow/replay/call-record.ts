/**
 * What a run's journal says about one flow call. `History` fills a record as it applies the entries (`entries.ts`), and
 * `repairs.ts` applies the commands of operators to it. The journal stores only the entries, so every field must follow from
 * them.
 *
 * A step that fails once and then succeeds can have these entries. Names that end in `At` are positions in the journal.
 *
 *     4 started   firstAt = 4
 *     7 failed    attempts = 1, failures = 1, hasUnknownOutcome, and dueAtMs is the time of the next attempt
 *     9 ended     attempts = 2, end = 'completed', endAt = lastAt = 9
 *
 * A call is open while `end` is unset. A *repair* is an operator's `retry` or `resume`, which opens an ended call again. A
 * *turn* is one activation of the workflow function, numbered by the position of the completion that it delivers.
 */
import type { JobError } from '../../core/types.ts'
import type { FailedAttempt } from '../types.ts'
import { type CallEnd, type CallKind, parseCallKey, type StartedEntry } from './entries.ts'

const errorsMax = 20

/** What a replay needs to match a call with its record. */
export interface Matchable {
  readonly key: string
  /** The position of its first entry in the journal. */
  readonly firstAt: number
  /** How many times an operator has skipped this call. */
  skips: number
  /**
   * Set if the call followed an error that an operator has since retried or skipped. The function may then make it later, or
   * never.
   */
  isMovable: boolean
  /** The position of the command that has made the call movable, until the call runs again. */
  repairedAt?: number | undefined
  /** Takes over `repairedAt` when another call gets this key, if this call may have taken effect (`reused-names.ts`). */
  replacedAfter?: number | undefined
}

/** The recorded value of `now`, `random`, `uuid`, `patched`, `onCancel` or the input's schema. */
export interface ValueRecord extends Matchable {
  readonly value: unknown
  /** The turn in which it was made. Release 0.3 did not store that. */
  readonly turn: number | undefined
  /** A call in a turn after this position gets a new value. */
  repeatsAfter?: number | undefined
}

/** The stored state of a step, sleep, wait, child or compensation. */
export class CallRecord implements Matchable {
  readonly key: string
  readonly kind: CallKind
  /** It is the compensation of another call. */
  readonly isUndo: boolean
  /** An `onCancel` handler has made the call. */
  readonly isCleanup: boolean
  readonly firstAt: number
  /** Positions in the journal: of its last entry, the one that ended it, and the message that it consumed. */
  lastAt: number
  endAt: number | undefined = undefined
  signalAt: number | undefined = undefined
  /** That message has no payload, so `waitForSignal` gives `null`, because `undefined` would mean a timeout. */
  isEmptySignal = false
  /** The wait had lost a race when it consumed that message. */
  wasLost = false
  end: CallEnd | undefined = undefined
  error: JobError | undefined = undefined
  readonly startedAtMs: number
  endedAtMs: number | undefined = undefined
  /** When a sleep or wait times out, or when the next attempt of a step starts. */
  dueAtMs: number | undefined = undefined
  attempts = 0
  /** `failures` and `crashes` count from the last `retry` by an operator. */
  failures = 0
  crashes = 0
  /** How often an operator has retried it. */
  retries = 0
  errors: readonly FailedAttempt[] = []
  /** An attempt without a result may have taken effect. */
  hasUnknownOutcome = false
  /** The call has a compensation. */
  hasUndo = false
  /** The turn in which the function made the call, if an entry says so. */
  turn: number | undefined = undefined
  /** In a fork, the reference by which the `Ledger` names this copied call. */
  shared: string | undefined = undefined
  /** In a fork, the step's id in the original run, which it keeps if it runs again. */
  inheritedId: string | undefined = undefined
  /** `Matchable` describes this field and the next three. */
  skips = 0
  isMovable = false
  repairedAt: number | undefined = undefined
  replacedAfter: number | undefined = undefined
  child: StartedEntry['child'] = undefined
  /** Set if a repair has kept the child of this call. The call then waits for another end of that child than this one. */
  previousEndId: string | undefined = undefined
  /** The child that the repair has kept has finished nothing, so a call of another job or workflow may replace it. */
  isReplaceable = false
  /** The position of the latest end of a child that was retried by its own id. */
  laterEndAt: number | undefined = undefined
  /** The step runs again if the function calls it in a turn after this position. */
  repeatsAfter: number | undefined = undefined
  /** How often the step has started over after its compensation, or replaced another. It is part of the step's id. */
  generation = 0
  /** It was compensated and reopened, or has replaced another, and has not started since. */
  isUndone = false

  constructor(key: string, at: number, startedAtMs: number) {
    const { kind, isUndo, isCleanup } = parseCallKey(key)
    this.key = key
    this.kind = kind
    this.isUndo = isUndo
    this.isCleanup = isCleanup
    this.firstAt = at
    this.lastAt = at
    this.startedAtMs = startedAtMs
  }

  /**
   * Whether the call may have changed something outside the run. An open call may be running, unless it has yet to start over.
   * A failed or cancelled call counts only if the outcome of one of its attempts is unknown.
   */
  get mayHaveEffect(): boolean {
    if (this.end === undefined) return !this.isUndone
    return this.end === 'completed' || this.end === 'skipped' || this.hasUnknownOutcome
  }

  get isUnsuccessful(): boolean {
    return this.isWork && (this.end === 'failed' || this.end === 'cancelled')
  }

  /** Whether the call runs a step or a child. All other calls only wait. */
  get isWork(): boolean {
    return this.kind === 'step' || this.kind === 'child' || this.kind === 'begin'
  }

  /** Whether this is a sleep, or a wait that consumed no message. A run loses no data if it continues without such a call. */
  get isPureWait(): boolean {
    return !this.isWork && this.signalAt === undefined
  }

  addError(failed: FailedAttempt): void {
    this.errors = [...this.errors.slice(1 - errorsMax), failed]
  }

  /** Clears the outcome, when an operator retries the call. */
  reopen(): void {
    const { error, attempts, endedAtMs = this.startedAtMs } = this
    if (error !== undefined) this.addError({ attempt: attempts, error, endedAtMs })
    // The effect of a completed call remains, even if all its new attempts are refused.
    this.hasUnknownOutcome ||= this.end === 'completed'
    // An aborted timer keeps its time, as one that was left pending does.
    if (this.isWork || this.end !== 'cancelled') this.dueAtMs = undefined
    this.end = undefined
    this.endAt = undefined
    this.endedAtMs = undefined
    this.error = undefined
    this.signalAt = undefined
    this.child = undefined
    this.previousEndId = undefined
    this.laterEndAt = undefined
    this.isReplaceable = false
    this.repeatsAfter = undefined
    this.repairedAt = undefined
    this.failures = 0
    this.crashes = 0
    this.retries += 1
  }
}
