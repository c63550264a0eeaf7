/**
 * Runs the retry machine for one call: it supplies the time, the endpoints and the budget, and carries out the actions. A subclass
 * sends the attempts and answers the caller.
 *
 * The machine (`retry-machine.ts`) makes every decision, and `retry-protocol.ts` defines its events and actions. A call goes:
 *
 *   1. `start` offers it to the service's queue, which limits the calls in flight. It may have to wait there for a slot.
 *   2. With a slot, the event `began` makes the machine ask for a `pick`. The host answers at once with the event `picked`,
 *      and the machine usually with `send`.
 *   3. The subclass dispatches how each attempt ends, and `woke` for its timer. Either may lead to another pick.
 *   4. When the phase becomes `over`, the timer stops and the slot is released, once.
 *
 * `dispatch` is reentrant: an action can dispatch another event before the remaining actions of the first have run.
 */
import type { CallEnd } from '../../../core/primitives/calls/fair-queue.ts'
import type { Ticket } from '../../../core/primitives/calls/lane.ts'
import type { RetryBudget } from '../../../core/resilience/retry-budget.ts'
import { captureContinuation } from '../../../core/runtime/lifecycle/continuation.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import type { Choice } from '../balancing/picker.ts'
import type { EndpointPool } from '../health/endpoint-pool.ts'
import { step } from './retry-machine.ts'
import type {
  Attempt,
  Picked,
  Purpose,
  RetryAction,
  RetryEvent,
  RetryState,
} from './retry-protocol.ts'
import type { QueuedCall, ServiceQueue } from './service-queue.ts'
import type { SlowEndpoints } from './slow-endpoints.ts'

/** What the calls to one service share. */
export interface RetryContext {
  readonly runtime: Pick<Runtime, 'clock' | 'random'>
  readonly pool: Pick<EndpointPool, 'stateOf' | 'reasonOf'>
  readonly budget: RetryBudget
  readonly slow: SlowEndpoints
  readonly queue: ServiceQueue
}

export interface HostedAttempt {
  readonly choice: Choice
  /** If `false`, it was not applied. */
  readonly isSent: boolean
  readonly isWaitingForCaller: boolean
  /** Safe to repeat. */
  cancel(): void
}

export abstract class RetryHost<Context extends RetryContext, Hosted extends HostedAttempt> {
  protected readonly context: Context
  protected readonly state: RetryState
  /** By the number of the attempt. */
  readonly #attempts: Hosted[] = []
  /** The candidate of the latest pick, until it is sent to. */
  #choice: Choice | undefined
  /** The call's place in the queue. It holds its slot until the response begins. */
  #ticket: Ticket<QueuedCall> | undefined
  /** Whether the call has got a slot. Until then the machine has made no attempt, and the only timer is the deadline. */
  #hasBegun = false

  constructor(context: Context, state: RetryState) {
    this.context = context
    this.state = state
  }

  protected abstract pick(avoided: ReadonlySet<string> | undefined): Choice | undefined
  /** It must dispatch nothing before it has returned. */
  protected abstract send(choice: Choice, attempt: Attempt): Hosted
  /** Replaces the timer, which dispatches `woke` at that time or later. */
  protected abstract wakeAt(atMs: number | undefined): void
  protected abstract report(attempt: Attempt, isRetried: boolean): void
  protected abstract deliver(attempt: Attempt): void
  protected abstract fail(isTimeout: boolean, silent: readonly Attempt[]): void
  /** The service is overloaded, and nothing was sent. */
  protected abstract refuse(retryAfterMs: number): void
  /** Whether the time of the winner shows how busy the service is. That of an error or a rejection does not. */
  protected abstract isServed(winner: Attempt): boolean
  /** Runs a step that no caller waits for. */
  protected abstract guarded(action: () => void): void
  protected onBudgetDenied(): void {}

  protected nowMs(): number {
    return this.context.runtime.clock.monotonicMs()
  }

  protected hosted({ number }: Attempt): Hosted {
    return this.#attempts[number] as Hosted
  }

  /** @param deadlineMs when the caller leaves, if it has said so. */
  protected start(deadlineMs: number = this.state.deadlineMs): void {
    const ticket = this.context.queue.offer({ onDecided: undefined }, { deadlineMs })
    this.#ticket = ticket
    if (ticket.state === 'running') return void this.#begin(this.state.beganMs)
    if (ticket.state === 'ended') return void this.#refuse(ticket)
    // `onDecided` runs within the call that frees the slot. This call must continue in its own async context.
    const resume = captureContinuation()
    ticket.item.onDecided = (hasSlot) =>
      resume(() => this.guarded(() => (hasSlot ? this.#begin(this.nowMs()) : this.#refuse(ticket))))
    this.wakeAt(this.state.deadlineMs)
  }

  #begin(nowMs: number): void {
    this.#hasBegun = true
    this.context.budget.requested()
    this.dispatch({ type: 'began' }, nowMs)
  }

  #refuse(ticket: Ticket<QueuedCall>): void {
    if (this.state.phase === 'over') return
    this.dispatch({ type: 'left', departure: 'abort' })
    this.refuse(this.context.queue.retryAfterMs(ticket))
  }

  #endOf(event: RetryEvent, nowMs: number): CallEnd {
    const { winner, deadlineMs } = this.state
    if (winner !== undefined) return this.isServed(winner) ? 'answered' : 'failed'
    return event.type === 'left' || nowMs >= deadlineMs ? 'abandoned' : 'failed'
  }

  /** Tells the machine how far the running attempts have got. */
  protected observe(nowMs: number): void {
    for (const attempt of this.state.running) {
      // It is missing if `send` has thrown.
      const { isSent = false, isWaitingForCaller = false } = this.#attempts[attempt.number] ?? {}
      if (isSent === attempt.isSent && isWaitingForCaller === attempt.isWaitingForCaller) continue
      const { number } = attempt
      step(this.state, { type: 'progressed', attempt: number, isSent, isWaitingForCaller }, nowMs)
    }
  }

  protected dispatch(event: RetryEvent, nowMs: number = this.nowMs()): void {
    const { state } = this
    const ticket = this.#ticket
    // The deadline has passed while the call was waiting in the queue.
    if (event.type === 'woke' && !this.#hasBegun && ticket) return void this.#refuse(ticket)
    const wasOver = state.phase === 'over'
    this.observe(nowMs)
    const actions = step(state, event, nowMs)
    if (!wasOver && state.phase === 'over') {
      this.wakeAt(undefined)
      if (state.winner !== undefined) this.context.slow.onAnswered(state.winner, nowMs)
      if (ticket !== undefined) this.context.queue.leave(ticket, this.#endOf(event, nowMs))
    }
    // The balancer counts each pick as a call in flight, so one that the machine does not use must be given back.
    if (event.type === 'picked' && !actions.some(({ type }) => type === 'send'))
      this.#choice?.finish('cancelled', 0)
    for (const action of actions) this.#perform(action, nowMs)
  }

  #perform(action: RetryAction, nowMs: number): void {
    const { budget, slow, runtime } = this.context
    // A listener or a cancelled attempt may have ended the call meanwhile.
    const isOver = this.state.phase === 'over'
    switch (action.type) {
      case 'pick':
        if (!isOver) this.dispatch(this.#picked(action.avoided, action.purpose), nowMs)
        break
      case 'send':
        this.#send(this.#choice as Choice, action.attempt)
        break
      case 'cancel':
        this.#attempts[action.attempt.number]?.cancel()
        break
      case 'wake':
        if (!isOver) this.wakeAt(action.atMs)
        break
      case 'pause': {
        const pauseMs = action.baseMs * (1 + runtime.random.fraction('upstream-backoff'))
        if (!isOver) this.wakeAt(Math.min(nowMs + pauseMs, this.state.deadlineMs))
        break
      }
      case 'budget':
        if (action.isGranted) budget.tryTake()
        else this.onBudgetDenied()
        break
      case 'note':
        this.#attempts[action.attempt.number]?.choice.release?.[action.note]?.()
        break
      case 'late':
        slow.onLate(action.attempt)
        break
      case 'blame': {
        const { result, isError, cause } = action.result
        this.#attempts[action.attempt.number]?.choice.finish(result, action.tookMs, isError, cause)
        break
      }
      case 'report':
        this.report(action.attempt, action.isRetried)
        break
      case 'deliver':
        this.deliver(action.attempt)
        break
      case 'fail':
        this.fail(action.isTimeout, action.silent)
    }
  }

  #picked(avoided: readonly string[], purpose: Purpose): Picked {
    const { pool, budget, slow } = this.context
    const { attempts, best } = this.state
    const ids = purpose === 'hedge' ? [...avoided, ...slow.ids] : avoided
    this.#choice = this.pick(ids.length === 0 ? undefined : new Set(ids))
    const id = this.#choice?.endpoint.id
    // The machine needs the endpoint's health only for later attempts, and first attempts are by far the most common.
    const state = attempts > 0 && id !== undefined ? pool.stateOf(id) : undefined
    const health = state === 'ejected' || state === 'unhealthy' ? state : 'usable'
    // A hedged attempt would take the place of a call that waits.
    const isWaste = purpose === 'hedge' && this.context.queue.waiting > 0
    return {
      type: 'picked',
      candidate: id === undefined ? undefined : { id, health },
      hasBudget: attempts === 0 || (budget.balance() >= 1 && !isWaste),
      isBestFailing: best !== undefined && pool.reasonOf(best.attempt.endpoint) !== undefined,
      slow: slow.ids,
    }
  }

  #send(choice: Choice, attempt: Attempt): void {
    if (attempt.isRepeat) choice.release?.skip?.()
    this.#attempts[attempt.number] = this.send(choice, attempt)
  }
}
