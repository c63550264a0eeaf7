/**
 * The context of one attempt. Most work never reads its signal, and an `AbortController` is the most expensive part of a call,
 * so it is created lazily.
 *
 * It is a class because a getter on a prototype costs nothing to create, unlike one on an object literal.
 *
 * Nested rules form a chain of scopes, each the `#caller` of the next. Two things travel along it:
 *
 * - An abort goes inwards. A scope subscribes to its caller only when a signal is first read, here or further in (`#follow`).
 * - Facts about local queues go outwards (`holdBack`, `shed`, `addQueueTime`), so that an outer circuit breaker does not blame
 *   the server for time that was lost in this process.
 */
import { anySignal, onAbort, sharedAbortController } from '../runtime/lifecycle/shared-signal.ts'
import type { Attempt, ExecuteOptions, Repeats } from './executor.ts'

/** A timer can fire this much before its time on the monotonic clock. */
const timerErrorMs = 2

export class AttemptScope implements Attempt {
  readonly attempt: number
  readonly #caller: ExecuteOptions
  #controller: AbortController | undefined
  #unsubscribe: (() => void) | undefined
  /** Scopes are linked directly, so that a call needs only one signal however many rules it passes. */
  #parent: AttemptScope | undefined
  #children: Set<AttemptScope> | undefined
  #isFollowing = false
  /** An object means that it was aborted. */
  #state: 'running' | 'finished' | { readonly reason: unknown } = 'running'
  #isHeldBack = false
  #wasShed = false
  #queuedMs = 0
  /** The scope, this one or an inner one, that a queue has left too little time. */
  #starved: AttemptScope | undefined

  constructor(caller: ExecuteOptions, attempt: number) {
    this.#caller = caller
    this.attempt = attempt
  }

  get remainingMs(): () => number | undefined {
    return this.#caller.remainingMs ?? unlimited
  }

  get repeats(): Repeats {
    return repeatsOf(this.#caller)
  }

  get signal(): AbortSignal {
    if (this.#controller === undefined) {
      this.#controller = this.createController()
      if (typeof this.#state === 'object') this.#controller.abort(this.#state.reason)
      else this.#follow()
    }
    return this.#controller.signal
  }

  /** The same as `signal.aborted`, without making a signal. */
  get isAborted(): boolean {
    return typeof this.#state === 'object' || (this.#state === 'running' && isAborted(this.#caller))
  }

  /** The time that this attempt has waited for slots, in its own rule and the inner ones. */
  get queuedMs(): number {
    return this.#queuedMs
  }

  /** Whether a failure says nothing about the other side: the work never began, or a queue had used up its time. */
  get hasFailedLocally(): boolean {
    if (this.#isHeldBack) return true
    const starved = this.#starved ?? this.#findStarvedOuter()
    return starved !== undefined && (starved.remainingMs() ?? 0) <= timerErrorMs
  }

  /** A rule has queued or rejected the attempt. That of a retry does not tell outer rules, since an earlier one may have run. */
  holdBack(): void {
    this.#isHeldBack = true
    if (this.#outer?.attempt === this.attempt) this.#outer.holdBack()
  }

  /** A queue has refused the attempt, because it could not have finished in time. */
  get wasShed(): boolean {
    return this.#wasShed
  }

  shed(): void {
    this.#wasShed = true
    if (this.#outer?.attempt === this.attempt) this.#outer.shed()
  }

  letThrough(): void {
    this.#isHeldBack = false
    this.#outer?.letThrough()
  }

  /** @param isStarved the wait is to blame if the attempt now runs out of time. */
  addQueueTime(waitedMs: number, isStarved: boolean): void {
    for (let scope: AttemptScope | undefined = this; scope !== undefined; scope = scope.#outer) {
      scope.#queuedMs += waitedMs
      if (isStarved) scope.#starved = this
    }
  }

  /** Marks the attempt as complete and detaches it from its caller. The signal never aborts after this. */
  finish(): void {
    if (this.#state !== 'running') return
    this.#state = 'finished'
    this.#detach()
  }

  /** Aborts this attempt and its children. */
  abort(reason: unknown): void {
    if (this.#state !== 'running') return
    this.#state = { reason }
    this.#detach()
    this.#controller?.abort(reason)
    for (const child of this.#children ?? []) child.abort(reason)
  }

  protected createController(): AbortController {
    return new AbortController()
  }

  get #outer(): AttemptScope | undefined {
    return this.#caller instanceof AttemptScope ? this.#caller : undefined
  }

  #findStarvedOuter(): AttemptScope | undefined {
    const outer = this.#outer
    return outer === undefined || outer.#starved === outer ? outer : outer.#findStarvedOuter()
  }

  #follow(): void {
    if (this.#isFollowing || this.#state !== 'running') return
    this.#isFollowing = true
    const caller = this.#caller
    if (caller instanceof AttemptScope) this.#followScope(caller)
    else if (caller instanceof PolicyCaller) {
      this.#followSignal(caller.callerSignal)
      if (this.#state === 'running') this.#followScope(caller.policy)
    } else this.#followSignal(caller.signal)
  }

  #followScope(parent: AttemptScope): void {
    parent.#follow()
    if (typeof parent.#state === 'object') this.abort(parent.#state.reason)
    if (parent.#state !== 'running') return
    this.#parent = parent
    parent.#children ??= new Set()
    parent.#children.add(this)
  }

  #followSignal(signal: AbortSignal | undefined): void {
    if (signal?.aborted) this.abort(signal.reason)
    if (signal === undefined || signal.aborted) return
    this.#unsubscribe = onAbort(signal, () => this.abort(signal.reason))
  }

  #detach(): void {
    if (this.#parent !== undefined) this.#parent.#children?.delete(this)
    this.#unsubscribe?.()
    this.#unsubscribe = undefined
  }
}

/** The lifetime of a policy. Any number of calls listen to its signal. */
export class PolicyScope extends AttemptScope {
  constructor() {
    super({}, 1)
  }

  protected override createController(): AbortController {
    return sharedAbortController()
  }
}

/** Combines the two sources of cancellation for a run of a policy: the caller's signal and the policy's shutdown. */
export class PolicyCaller implements ExecuteOptions {
  readonly callerSignal: AbortSignal | undefined
  readonly policy: AttemptScope
  #joined: AbortSignal | undefined

  constructor(callerSignal: AbortSignal | undefined, policy: AttemptScope) {
    this.callerSignal = callerSignal
    this.policy = policy
  }

  get signal(): AbortSignal {
    if (this.callerSignal === undefined) return this.policy.signal
    this.#joined ??= anySignal([this.callerSignal, this.policy.signal])
    return this.#joined
  }

  get isAborted(): boolean {
    return this.callerSignal?.aborted === true || this.policy.isAborted
  }
}

/** What an upstream knows about its call. Without it, the options of each rule decide alone. */
export function repeatsOf(caller: ExecuteOptions): Repeats {
  return (caller as { readonly repeats?: Repeats }).repeats ?? 'concurrently'
}

/** Whether the caller has aborted. It creates no signal if the caller is another executor. */
export function isAborted(caller: ExecuteOptions): boolean {
  if (caller instanceof AttemptScope || caller instanceof PolicyCaller) return caller.isAborted
  return caller.signal?.aborted === true
}

function unlimited(): undefined {
  return undefined
}
