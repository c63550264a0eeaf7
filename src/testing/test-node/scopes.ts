/**
 * Tracks whether the running code belongs to the test, a handler or the node. That decides whether a timer is a poll, and
 * whether virtual time must wait for real timers and I/O.
 *
 * Suppose that a handler awaits a real 50 ms timer or a file read. If virtual time jumped ahead meanwhile, the handler would
 * run into its timeout. If it waited for every handler, one that is blocked on purpose would hang the test. Node cannot tell
 * what a promise waits for, so `isHandlerBusy` guesses, and each guess has a limit in real time since the handler was last
 * active:
 *
 * 1. It has started a short real timer that is still pending: time is held for up to `holdMsMax.handlerTimers`.
 * 2. Otherwise, if it waits for the node or for a virtual timer, it does not hold time.
 * 3. Otherwise time is held for `blockedAfterMs`, or for up to `holdMsMax.work` while the process has I/O requests or new
 *    sockets.
 *
 * Timers are attributed to the scope that created them. Requests and sockets can only be counted for the whole process.
 */
import { AsyncLocalStorage, AsyncResource, createHook } from 'node:async_hooks'
import { performance } from 'node:perf_hooks'
import process from 'node:process'

export const realMs: () => number = performance.now.bind(performance)

/** One call of user code by the node. */
export interface HandlerScope {
  readonly kind: 'handler'
  readonly name: string
  /** Its pending calls of the node, and its virtual timers. */
  waits: number
  /** Real time at which it began, or last came back from a wait. */
  activeAtMs: number
  readonly realTimers: Set<RealTimer>
}

/** `call`: the node's code during a call by `caller`. */
export type Scope =
  | HandlerScope
  | { readonly kind: 'test' | 'node' }
  | { readonly kind: 'call'; readonly caller: Scope }

const testScope: Scope = { kind: 'test' }
export const nodeScope: Scope = { kind: 'node' }

/** Node's `Timeout`. It has no public way to ask whether it is still pending. */
interface RealTimer {
  readonly _destroyed?: boolean
  readonly _idleTimeout?: number
  readonly _repeat?: unknown
  hasRef?(): boolean
}

/** A longer real timer is assumed to be a timeout, such as the test runner's. */
const realTimerMsMax = 3_000
/** A handler with no visible pending work is assumed to be blocked after this time. */
const blockedAfterMs = 250
/** How long real work may hold back virtual time. An open socket may be waiting for this node. */
const holdMsMax = { handlerTimers: 10_000, work: 3_000, sockets: 1_000 } as const

/**
 * Names in `process.getActiveResourcesInfo()` of operations that end by themselves: file I/O, connects, child processes, DNS.
 */
const requestType = /Req|ConnectWrap|ProcessWrap|QueryWrap/
const socketType = /TCPSocketWrap|TLSWrap|MessagePort/

export class Scopes {
  readonly handlers: Set<HandlerScope> = new Set()
  readonly #storage = new AsyncLocalStorage<Scope>()
  readonly #origin = new AsyncResource('holdfast')
  readonly #testTimers = new Set<RealTimer>()
  /** The number of sockets that count as idle, such as those of the test runner. Only further ones are a sign of real work. */
  #socketsBefore = activeCount(socketType)
  readonly #hook = createHook({
    init: (_id, type, _cause, resource) => {
      if (type === 'Timeout') this.#timersOf(this.current())?.add(resource)
    },
  }).enable()

  current(): Scope {
    return this.#storage.getStore() ?? testScope
  }

  run<Result>(scope: Scope, work: () => Result): Result {
    return this.#storage.run(scope, work)
  }

  /** Runs the node's own work, without any async context of the caller. */
  runDetached<Result>(work: () => Result, scope: Scope = nodeScope): Result {
    return this.#origin.runInAsyncScope(() => this.run(scope, work))
  }

  open(name: string): HandlerScope {
    const realTimers = new Set<RealTimer>()
    const scope: HandlerScope = {
      kind: 'handler',
      name,
      waits: 0,
      activeAtMs: realMs(),
      realTimers,
    }
    this.handlers.add(scope)
    return scope
  }

  /** Counts a wait in virtual time, and returns a function that ends it. */
  beginWait(scope: Scope): () => void {
    if (scope.kind !== 'handler') return () => {}
    scope.waits += 1
    return () => {
      scope.waits -= 1
      scope.activeAtMs = realMs()
    }
  }

  /** Whether a handler may be about to continue without any virtual time passing. */
  isHandlerBusy(): boolean {
    const nowMs = realMs()
    for (const scope of this.handlers) {
      const quietMs = nowMs - scope.activeAtMs
      if (hasPending(scope.realTimers) && quietMs < holdMsMax.handlerTimers) return true
      if (scope.waits > 0) continue
      if (quietMs < blockedAfterMs) return true
      if (quietMs < holdMsMax.work && (activeCount(requestType) > 0 || this.#hasNewSockets()))
        return true
    }
    return false
  }

  /** Whether the test may be waiting for real timers or I/O. @param heldMs how long that has held virtual time already. */
  isTestBusy(heldMs: number): boolean {
    if (heldMs >= holdMsMax.work) return false
    if (hasPending(this.#testTimers) || activeCount(requestType) > 0) return true
    if (!this.#hasNewSockets()) return false
    if (heldMs < holdMsMax.sockets) return true
    // These sockets have stayed open for too long to be a request, so they count as idle from now on.
    this.#socketsBefore = activeCount(socketType)
    return false
  }

  close(): void {
    this.#hook.disable()
    this.#origin.emitDestroy()
    this.#testTimers.clear()
  }

  #hasNewSockets(): boolean {
    const sockets = activeCount(socketType)
    // The baseline falls when idle sockets close, or they would hide as many new ones.
    this.#socketsBefore = Math.min(this.#socketsBefore, sockets)
    return sockets > this.#socketsBefore
  }

  #timersOf(scope: Scope): Set<RealTimer> | undefined {
    if (scope.kind === 'call') return this.#timersOf(scope.caller)
    if (scope.kind === 'handler') return scope.realTimers
    return scope.kind === 'test' ? this.#testTimers : undefined
  }
}

/** Whether a short one-shot timer that keeps the process alive has yet to fire. It drops the other timers that it meets. */
function hasPending(timers: Set<RealTimer>): boolean {
  for (const timer of timers) {
    const isShort = (timer._idleTimeout ?? Number.POSITIVE_INFINITY) <= realTimerMsMax
    if (isShort && timer._destroyed === false && !timer._repeat && timer.hasRef?.()) return true
    timers.delete(timer)
  }
  return false
}

function activeCount(type: RegExp): number {
  return (process.getActiveResourcesInfo?.() ?? []).filter((name) => type.test(name)).length
}
