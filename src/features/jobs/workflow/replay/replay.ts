/**
 * One execution of a workflow function against a history. It runs no steps and does no I/O. It collects the calls that the
 * function makes, and settles them from stored completions, one in each turn and in journal order.
 *
 * A first execution gets its results in the same way, so a replay of the same code cannot differ from it. A replay of changed
 * code stops at the first difference.
 *
 * It has two sides. `flow.ts` calls `acceptsCall`, `call`, `value` and `finish` on behalf of the function. A worker calls `start` once,
 * and then `catchUp` and `findDifference` whenever the history has grown. A replay is running until it has an `end` or is `halted`.
 * The function runs inside turns. If it goes on outside one, it has awaited something that is not a flow call. That halts the replay,
 * unless no call was pending, so that the order of results cannot depend on it.
 */

import { errorText } from '../../../../core/errors/describe-error.ts'
import {
  CancelledError,
  HoldfastError,
  InvalidArgumentError,
  isHoldfastError,
  isRefusal,
  LimitExceededError,
} from '../../../../core/errors/errors.ts'
import { captureContinuation } from '../../../../core/runtime/lifecycle/continuation.ts'
import type { Runtime, TurnListener } from '../../../../core/runtime/runtime.ts'
import { toJobError } from '../../core/values.ts'
import type { NextInput } from '../continuation/next-input.ts'
import { Sections, withOuter } from '../exclusive/sections.ts'
import type { ContinueOptions } from '../flow-types.ts'
import { Subscribers } from '../races/subscribers.ts'
import type { RunRules } from '../rule-types.ts'
import { adviceForRepeat, type Call, type CallPlan, type FunctionEnd, resolveCall } from './call.ts'
import { callsMax } from './call-plans.ts'
import { CallRecord, type ValueRecord } from './call-record.ts'
import { Completions } from './completions.ts'
import {
  addedValue,
  type Difference,
  describeCall,
  droppedMessage,
  foreignAwait,
  ignoredRejection,
  isProgrammingError,
  lateCall,
  programmingError,
  unfitInput,
  unreachedCalls,
} from './difference.ts'
import { beforeFirstTurn, type CallKind, type PendingWrite } from './entries.ts'
import type { History, StoredMessage } from './history.ts'
import { Matcher } from './matcher.ts'
import { cancelledError, restoreError } from './stored-error.ts'
import { Turns } from './turns.ts'

/** The most turns in one iteration of the event loop. */
const turnsMax = 256

export interface ReplayOptions {
  readonly runtime: Runtime
  readonly about: TurnListener['about']
  /** Whether calls must come in their recorded order. It is `false` for a run that release 0.3 began. */
  readonly isStrict: boolean
  readonly rules: RunRules
  /** The last turn that an earlier execution counts as having run. `flow.patched` depends on it. */
  readonly lastExecutedTurn: number
  /** Called when the function continues outside a turn. Absent if no worker executes this replay. */
  readonly onStray?: (isTolerated: boolean) => void
  resolveInput(input: unknown, options: ContinueOptions | undefined): Promise<NextInput>
}

export class Replay {
  readonly history: History
  readonly revision: number
  readonly isStrict: boolean
  readonly matcher: Matcher
  readonly turns: Turns
  readonly subscribers: Subscribers
  readonly sections: Sections
  readonly calls: Map<string, Call> = new Map()
  readonly pending: Set<Call> = new Set()
  /** The worker drains these two lists: new and aborted calls, and the writes to store if the function matches the history. */
  changedCalls: Call[] = []
  pendingWrites: PendingWrite[] = []
  /** In the order of their registration. */
  readonly cancelHandlers: (() => unknown)[] = []
  lastExecutedTurn: number
  lastDelivered = ''
  end: FunctionEnd | undefined
  nextInput: NextInput | undefined
  /** Once this is set, the function receives no more results, and its calls have no effect. */
  halted: Difference | undefined
  /** Set if a step has made a flow call, whose promise will never settle. */
  blockedStep: Error | undefined
  /** Attempts of steps that have not returned, including those that timed out. */
  runningAttempts = 0
  /** The call whose error was delivered in the last turn. */
  lastFailed: Call | undefined
  /** The calls by the errors with which they were rejected. */
  readonly callsByError: Map<unknown, Call> = new Map()
  readonly #onStray: ReplayOptions['onStray']
  readonly #resolveInput: ReplayOptions['resolveInput']
  readonly #completions: Completions
  /** Recorded values that this replay has requested in an earlier turn than the one that recorded them. */
  readonly #takenEarly = new Set<ValueRecord>()
  #previousTurn = beforeFirstTurn

  constructor(history: History, options: ReplayOptions) {
    this.history = history
    this.revision = history.revision
    this.isStrict = options.isStrict
    this.lastExecutedTurn = options.lastExecutedTurn
    this.matcher = new Matcher(history, options.isStrict)
    this.subscribers = new Subscribers(() => this.matcher.turn, options.rules)
    this.sections = new Sections(this.matcher)
    this.turns = new Turns(options.runtime, options.about, (error) => this.#onThrow(error))
    this.turns.onActive = (isActive) => this.subscribers.setActive(isActive)
    this.#resolveInput = options.resolveInput
    this.#onStray = options.onStray
    this.#completions = new Completions(this)
  }

  /** The cancel or failure after which nothing is delivered or started. It does not stop the `onCancel` handlers. */
  get stop(): History['stop'] {
    return this.matcher.isCleanup ? undefined : this.history.stop
  }

  /** The last turn that has run without an error. */
  get lastGoodTurn(): number {
    return Math.max(this.lastExecutedTurn, this.#previousTurn)
  }

  /** Runs the function until its first await. */
  start(run: () => unknown): Promise<void> {
    const { isCleanup } = this.matcher
    const onThrow = (error: unknown): void => {
      if (isCleanup === this.matcher.isCleanup) this.#onThrow(error)
    }
    const onReturn = (result: unknown): void => {
      if (isRefusal(result)) onThrow(result)
      else if (isCleanup === this.matcher.isCleanup) this.finish({ kind: 'returned', result })
    }
    return this.turns.run(1, () => new Promise((resolve) => resolve(run())).then(onReturn, onThrow))
  }

  /** Abandons the workflow function, and runs its `onCancel` handlers in reverse order. */
  startCleanup(): Promise<void> {
    for (const call of this.pending) this.#settle(call, 'aborted')
    this.calls.clear()
    this.changedCalls = []
    this.pendingWrites = []
    this.end = undefined
    this.halted = undefined
    this.lastFailed = undefined
    this.blockedStep = undefined
    this.matcher.startCleanup(this.history.stop?.at as number)
    if (!this.history.hasCleanup) this.lastExecutedTurn = beforeFirstTurn
    return this.start(async () => {
      for (const handler of this.cancelHandlers.toReversed()) {
        const result = await handler()
        if (isRefusal(result)) throw result
      }
    })
  }

  /** Delivers every completion that can be delivered. */
  async catchUp(): Promise<void> {
    const completions = this.#completions
    while (this.#isRunning) {
      if (this.pending.size === 0) {
        // The function awaits something other than a flow call. With no call pending, that cannot reorder completions, so it
        // is tolerated.
        if (!(await this.turns.awaitFunction(this.#onStray !== undefined))) this.halt(foreignAwait)
        continue
      }
      if (completions.next() === undefined) return
      await this.turns.run(Math.min(completions.remaining, turnsMax), () => this.#deliverNext())
    }
    // After `continueAsNew`, the next input is checked once, while the history still exists.
    if (this.end?.kind !== 'continued' || this.nextInput || this.stop) return
    try {
      this.nextInput = await this.#resolveInput(this.end.input, this.end.options)
      this.end = { kind: 'continued', input: this.nextInput.input }
    } catch (error) {
      this.end = undefined
      this.halt(unfitInput(error))
    }
  }

  /** How the function differs from the history, or what is wrong with it. Call it after `catchUp`. */
  findDifference(): Difference | undefined {
    if (this.halted !== undefined) return this.halted
    const keys = this.matcher.missing().map(({ key }) => key)
    if (keys.length === 0) return this.#findMistake()
    const { end, pending, history } = this
    if (end?.kind === 'threw')
      return unreachedCalls(keys, errorText(end.error), toJobError(end.error))
    // For the message, a call without a record is the likeliest to have taken the place of the missing ones.
    const [call] = [...pending].sort(
      (a, b) => Number(history.records.has(a.key)) - Number(history.records.has(b.key)),
    )
    const isOver = end !== undefined || call === undefined
    return unreachedCalls(keys, isOver ? 'the end of the function' : describeCall(call.key))
  }

  /**
   * Whether a cancelled or failed run, whose function differs from its history, cannot safely compensate. The function may not
   * have reached a call that must be cancelled or compensated. Or a missing call may share its name with others, which then
   * received the wrong results.
   */
  isUndoUnsafe(): boolean {
    const { history } = this
    const needsUndo = (record: CallRecord): boolean =>
      record.skips === 0 &&
      !record.isMovable &&
      history.isOwn(record) &&
      record.hasUndo &&
      record.mayHaveEffect
    const isCancelled = history.stop?.error === undefined
    for (const record of this.matcher.unreached()) {
      if (record.skips > 0 || record.isMovable) continue
      if (!(record instanceof CallRecord)) {
        if (isCancelled && record.key.startsWith('onCancel:')) return true
      } else if (record.kind === 'child' && record.end === undefined) return true
      else if (needsUndo(record)) return true
    }
    const mayBeShifted = this.isStrict && this.matcher.isReplaying()
    return mayBeShifted && [...history.records.values()].some(needsUndo)
  }

  halt(difference: Difference): void {
    this.halted ??= difference
  }

  /** Call it first in every flow call that is matched with the history. @returns `false` if the call must have no effect. */
  acceptsCall(method: string, isAsync: boolean): boolean {
    if (this.turns.isActive) return this.#isRunning
    // Outside a turn, the caller is either the function after a foreign await, or the code of a running step.
    if (this.runningAttempts === 0) return this.#isRunning && this.#onResumedOutsideTurn()
    const message = `flow.${method}() was called inside a step, or after awaiting something that is not a flow call; call it from the workflow function, and do other asynchronous work inside flow.step()`
    const error = new InvalidArgumentError(message)
    this.halt(programmingError(error))
    if (isAsync) this.blockedStep = error
    this.turns.resume()
    this.#onStray?.(false)
    return false
  }

  /** Registers a flow call. @throws the arguments are invalid, or the run has reached `callsMax`. */
  call(kind: CallKind, name: string, buildPlan: (key: string) => CallPlan): Promise<unknown> {
    const last = this.calls.get(this.matcher.lastKey(kind, name) ?? '')
    // Concurrent calls of one name would be numbered by timing, so they are refused, unless the earlier one has lost a race.
    // Sections of one key, and children whose handles the function has, may overlap.
    const mayOverlap = kind === 'exclusive' || last?.plan.hasHandle
    if (last?.state === 'pending' && !mayOverlap && !this.subscribers.supersede(last)) {
      throw new InvalidArgumentError(
        `${kind} "${name}" is still pending and was called again; ${adviceForRepeat(kind)}`,
      )
    }
    const key = this.#match(kind, name)
    const record = this.history.records.get(key)
    let plan: CallPlan
    try {
      if (record !== undefined && this.matcher.isTooOld(record))
        this.halt(lateCall(key, describeCall(this.lastDelivered), record.skips > 0))
      plan = buildPlan(key)
    } catch (error) {
      this.matcher.unmatch(key)
      throw error
    }
    if (this.halted !== undefined) {
      this.matcher.unmatch(key)
      return new Promise(() => {})
    }
    return new Promise((resolve, reject) => {
      const { turn } = this.matcher
      const mayRunStep = kind === 'step' && (!record?.end || record.repeatsAfter)
      const runsCode = mayRunStep || plan.compensate
      const section = this.sections.current
      if (plan.compensate) for (const one of withOuter(section)) one.hasUndo = true
      const call: Call = {
        key,
        kind,
        name,
        turn,
        section,
        plan,
        state: 'pending',
        inContext: runsCode ? captureContinuation() : undefined,
        resolve,
        reject,
        unlisten: undefined,
      }
      this.#add(call)
      if (record !== undefined) this.#completions.onCalled(record)
    })
  }

  /** Makes a call of the function pending again, for an `onCancel` handler that needs its result. */
  awaitInCleanup(call: Call): Promise<unknown> {
    if (!this.acceptsCall('begin().result', true)) return new Promise(() => {})
    return new Promise((resolve, reject) => {
      this.#add({ ...call, state: 'pending', resolve, reject })
      this.#completions.onCalled(this.history.records.get(call.key) as CallRecord)
    })
  }

  /** The recorded value, or a new one that is then recorded. */
  value<Value>(kind: string, name: string, make: () => Value): Value {
    const { values } = this.history
    const previous = values.get(this.matcher.lastKey(kind, name) ?? '')
    const key = this.#match(kind, name)
    const record = values.get(key) ?? this.matcher.findValue?.(key)
    const { turn } = this.matcher
    if (record !== undefined) {
      if (turn < (record.turn ?? turn)) this.#takenEarly.add(record)
      return record.value as Value
    }
    if (previous !== undefined && this.#isShifted(previous) && this.isStrict)
      this.halt(addedValue(key))
    const value = make()
    this.pendingWrites.push({ entry: { type: 'value', key, value, turn } })
    return value
  }

  finish(end: FunctionEnd): void {
    if (this.#isRunning && (this.turns.isActive || this.#onResumedOutsideTurn())) this.end = end
  }

  get #isRunning(): boolean {
    return this.end === undefined && this.halted === undefined
  }

  /** The waits that have consumed a message for a callback whose value was dropped. */
  get droppedWaits(): Call[] {
    return this.subscribers.dropped.filter(({ key }) => this.history.records.get(key)?.skips === 0)
  }

  /** Another pending wait that accepts a message of this one, and is not known to have lost a race. */
  hasRival(wait: Call): boolean {
    const isShared = (inbox: string): boolean => wait.plan.inboxes?.includes(inbox) === true
    return [...this.pending].some(
      (call) =>
        call !== wait && call.plan.inboxes?.some(isShared) && !this.subscribers.isLost(call),
    )
  }

  #messageOf(record: CallRecord | undefined): StoredMessage | undefined {
    return this.history.messages.get(record?.signalAt ?? -1)
  }

  /** What a function that matches its history may still have done wrong. */
  #findMistake(): Difference | undefined {
    const { end, history } = this
    if (this.stop !== undefined || end?.kind === 'threw') return undefined
    const isWantedAgain = (wait: Call): boolean => {
      if (end === undefined) return this.hasRival(wait)
      const { at } = this.#messageOf(history.records.get(wait.key)) as StoredMessage
      return end.kind === 'continued' || 'orBegin' in history.read(at)
    }
    const dropped = this.droppedWaits.find(isWantedAgain)
    if (dropped !== undefined) return droppedMessage(dropped.key)
    if (end === undefined) return undefined
    // An abort rejects the promises of a loser on purpose.
    for (const reason of this.turns.unhandled.values())
      if (!isHoldfastError(reason) || reason.code !== 'cancelled') return ignoredRejection(reason)
    return undefined
  }

  /** Whether a deploy has inserted an earlier call with this name, which received the value recorded for the present one. */
  #isShifted(previous: ValueRecord): boolean {
    const { turn } = this.matcher
    if (previous.turn === turn && this.#takenEarly.has(previous)) return true
    return previous.firstAt > turn && this.matcher.isReplaying()
  }

  #match(kind: string, name: string): string {
    if (this.matcher.count < callsMax) return this.matcher.match(kind, name)
    throw new LimitExceededError(
      `the run has made ${callsMax} flow calls, which is the limit; use flow.continueAsNew() or children`,
    )
  }

  #add(call: Call): void {
    const { signal } = call.plan
    this.calls.set(call.key, call)
    this.pending.add(call)
    if (signal?.aborted) {
      this.#abort(call)
      return
    }
    this.changedCalls.push(call)
    if (signal === undefined) return
    const abort = (): void => this.#abort(call)
    signal.addEventListener('abort', abort)
    call.unlisten = () => signal.removeEventListener('abort', abort)
  }

  /** A step's error is not a bug in the workflow function, whatever its class. */
  #onThrow(error: unknown): void {
    if (!isProgrammingError(error) || this.callsByError.has(error))
      this.finish({ kind: 'threw', error })
    else if (this.#isRunning && (this.turns.isActive || this.#onResumedOutsideTurn()))
      this.halt(programmingError(error))
  }

  /** @returns whether the function may continue. */
  #onResumedOutsideTurn(): boolean {
    const isTolerated = this.turns.resume()
    if (!isTolerated) this.halt(foreignAwait)
    this.#onStray?.(isTolerated)
    return isTolerated
  }

  #deliverNext(): void {
    const next = this.#isRunning && this.pending.size > 0 ? this.#completions.next() : undefined
    if (next === undefined) return
    const { at, record } = next
    const call = this.calls.get(record.key) as Call
    this.#settle(call, 'settled')
    this.#previousTurn = this.matcher.turn
    this.lastDelivered = record.key
    this.matcher.turn = Math.max(this.matcher.turn, at)
    this.lastFailed = undefined
    if (record.end !== 'failed' && record.end !== 'cancelled') {
      const { resultOf } = call.plan
      if (record.wasLost)
        this.subscribers.onLateDelivery(call, this.#messageOf(record)?.isEmpty === true)
      resolveCall(call, resultOf === undefined ? this.history.resultOf(record) : resultOf(record))
      return
    }
    const error = record.error === undefined ? cancelledError(call.key) : restoreError(record.error)
    this.lastFailed = call
    this.callsByError.set(error, call)
    call.reject(error)
  }

  #abort(call: Call): void {
    if (!this.#isRunning) return
    // A signal from outside, such as a real timer, would not abort at the same point of a replay.
    if (!this.turns.isActive) {
      this.halt(foreignAwait)
      this.#onStray?.(false)
      return
    }
    this.#settle(call, 'aborted')
    this.changedCalls.push(call)
    const cause: unknown = call.plan.signal?.reason
    const message = `${call.kind} "${call.name}" was aborted`
    const isWork = call.kind === 'step' || call.kind === 'child' || call.kind === 'begin'
    call.reject(
      isWork
        ? new HoldfastError('cancelled', 'unknown', message, { cause })
        : new CancelledError(message, { cause }),
    )
  }

  #settle(call: Call, state: Call['state']): void {
    call.state = state
    call.unlisten?.()
    this.pending.delete(call)
  }
}
