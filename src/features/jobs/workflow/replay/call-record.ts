/**
 * What a run's journal says about one flow call.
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
  /** The position of that command, until the call runs again. */
  repairedAt?: number | undefined
  /** The position of that command, if the call may have taken effect and another has since taken its key. */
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
  readonly isUndo: boolean
  readonly isCleanup: boolean
  readonly firstAt: number
  /** Positions in the journal: of its last entry, the one that ended it, and the message that it consumed. */
  lastAt: number
  endAt: number | undefined = undefined
  signalAt: number | undefined = undefined
  isEmptySignal = false
  /** The wait had lost a race when it consumed that message. */
  wasLost = false
  end: CallEnd | undefined = undefined
  error: JobError | undefined = undefined
  readonly startedAtMs: number
  endedAtMs: number | undefined = undefined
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
  hasUndo = false
  turn: number | undefined = undefined
  shared: string | undefined = undefined
  inheritedId: string | undefined = undefined
  skips = 0
  isMovable = false
  repairedAt: number | undefined = undefined
  replacedAfter: number | undefined = undefined
  child: StartedEntry['child'] = undefined
  /** The end of its child that a repair has superseded. */
  previousEndId: string | undefined = undefined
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

  get mayHaveEffect(): boolean {
    if (this.end === undefined) return !this.isUndone
    return this.end === 'completed' || this.end === 'skipped' || this.hasUnknownOutcome
  }

  get isUnsuccessful(): boolean {
    return this.isWork && (this.end === 'failed' || this.end === 'cancelled')
  }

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
