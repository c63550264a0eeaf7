/**
 * The context of one attempt, made to cost little: most work never looks at its signal, and an
 * `AbortController` is the dearest part of a call, so it is made when somebody asks for it.
 *
 * It is a class because a getter on a prototype is free, while one on an object literal is not.
 */
import type { Attempt, ExecuteOptions } from './executor.ts'

export class AttemptScope implements Attempt {
  readonly attempt: number
  readonly #caller: ExecuteOptions
  #controller: AbortController | undefined
  #callerSignal: AbortSignal | undefined
  #callerAborted: (() => void) | undefined
  /** Scopes follow each other directly, so that a call has one signal however many rules it passes. */
  #parent: AttemptScope | undefined
  #followers: Set<AttemptScope> | undefined
  #isFollowing = false
  #state: 'running' | 'finished' | { readonly reason: unknown } = 'running'

  constructor(caller: ExecuteOptions, attempt: number) {
    this.#caller = caller
    this.attempt = attempt
  }

  get remainingMs(): () => number | undefined {
    return this.#caller.remainingMs ?? unlimited
  }

  get signal(): AbortSignal {
    if (this.#controller === undefined) {
      this.#controller = new AbortController()
      if (typeof this.#state === 'object') this.#controller.abort(this.#state.reason)
      else this.#follow()
    }
    return this.#controller.signal
  }

  /** The same as `signal.aborted`, without making a signal. */
  get isAborted(): boolean {
    return typeof this.#state === 'object' || (this.#state === 'running' && isAborted(this.#caller))
  }

  /** The attempt gave its answer: stops following the caller. The signal never aborts from now on. */
  finish(): void {
    if (this.#state !== 'running') return
    this.#state = 'finished'
    this.#leave()
  }

  /** Nobody wants the answer any more. */
  abort(reason: unknown): void {
    if (this.#state !== 'running') return
    this.#state = { reason }
    this.#leave()
    this.#controller?.abort(reason)
    for (const follower of this.#followers ?? []) follower.abort(reason)
  }

  #follow(): void {
    if (this.#isFollowing || this.#state !== 'running') return
    this.#isFollowing = true
    const caller = this.#caller
    if (caller instanceof AttemptScope) this.#followScope(caller)
    else if (caller instanceof PolicyCaller) {
      this.#followSignal(caller.own)
      if (this.#state === 'running') this.#followScope(caller.policy)
    } else this.#followSignal(caller.signal)
  }

  #followScope(parent: AttemptScope): void {
    parent.#follow()
    if (typeof parent.#state === 'object') this.abort(parent.#state.reason)
    if (parent.#state !== 'running') return
    this.#parent = parent
    parent.#followers ??= new Set()
    parent.#followers.add(this)
  }

  #followSignal(signal: AbortSignal | undefined): void {
    if (signal?.aborted) this.abort(signal.reason)
    if (signal === undefined || signal.aborted) return
    this.#callerSignal = signal
    this.#callerAborted = () => this.abort(signal.reason)
    signal.addEventListener('abort', this.#callerAborted, { once: true })
  }

  #leave(): void {
    if (this.#parent !== undefined) this.#parent.#followers?.delete(this)
    if (this.#callerAborted === undefined) return
    this.#callerSignal?.removeEventListener('abort', this.#callerAborted)
    this.#callerSignal = undefined
    this.#callerAborted = undefined
  }
}

/** The two who may give up a run of a policy: its caller, and the policy when it stops. */
export class PolicyCaller implements ExecuteOptions {
  readonly own: AbortSignal | undefined
  readonly policy: AttemptScope
  #joined: AbortSignal | undefined

  constructor(own: AbortSignal | undefined, policy: AttemptScope) {
    this.own = own
    this.policy = policy
  }

  get signal(): AbortSignal {
    if (this.own === undefined) return this.policy.signal
    this.#joined ??= AbortSignal.any([this.own, this.policy.signal])
    return this.#joined
  }

  get isAborted(): boolean {
    return this.own?.aborted === true || this.policy.isAborted
  }
}

/** Has the caller given up? Between executors it costs no signal. */
export function isAborted(caller: ExecuteOptions): boolean {
  if (caller instanceof AttemptScope || caller instanceof PolicyCaller) return caller.isAborted
  return caller.signal?.aborted === true
}

function unlimited(): undefined {
  return undefined
}
