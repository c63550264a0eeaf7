/**
 * The server's side of an ordered call. It takes the lease of the key, then asks the caller to confirm the call, and
 * starts the handler only under that same lease.
 *
 * A client confirms only the head of its queue. So the lease of a confirmed call was granted before the next call was
 * sent, and has ended before that call can start. However late a request or a confirmation arrives, it cannot overtake.
 */
import { errorMessage } from '../../../../core/errors/describe-error.ts'
import {
  type HoldfastError,
  isHoldfastError,
  UnavailableError,
} from '../../../../core/errors/errors.ts'
import type { CallSlots, Slot } from '../../../../core/primitives/calls/call-slots.ts'
import type { HeldLease } from '../../../../core/primitives/lease/lease-holder.ts'
import type { Timer, Timers } from '../../../../core/runtime/clock.ts'

export interface KeyLeases {
  /** How long a lease is held for a caller that does not confirm. */
  readonly confirmMs: number
  /** One call of a key at a time asks for the lease. The others wait here, where they can be shed. */
  readonly turns: CallSlots
  acquire(key: string, signal: AbortSignal): Promise<HeldLease>
}

export interface KeyLock {
  readonly token: bigint | undefined
  /** The caller's confirmation has arrived. */
  confirmed(): void
  /** Ends the wait for the lease or the confirmation. @returns `false` if that wait was over. */
  withdraw(): boolean
  /** @throws {UnavailableError} the lease is gone, so the handler must not start. */
  assertHeld(): void
  /** Keeps the lease until the handler has ended, even if an interceptor answers before that. */
  during(handler: () => unknown): Promise<unknown>
  /** The call has ended. */
  end(): void
}

export interface KeyLockEvents {
  /** The lease is held: ask the caller to confirm. */
  acquired(): void
  ready(): void
  /** In place of `ready`. */
  failed(error: HoldfastError): void
  /** After `ready`. */
  lost(reason: unknown): void
}

export function keyLock(
  timers: Timers,
  leases: KeyLeases,
  request: { readonly key: string; readonly deadlineMs: number; readonly bytes: number },
  events: KeyLockEvents,
): KeyLock {
  /** Aborted once the call no longer waits for the lease or its confirmation. Only the first cause reports an event. */
  const waiting = new AbortController()
  let turn: Slot | undefined
  let lease: HeldLease | undefined
  let timer: Timer | undefined
  /** The call itself, and its running handlers. The lease and the turn are released when the last has left. */
  let users = 1

  function withdraw(): boolean {
    if (waiting.signal.aborted) return false
    waiting.abort('the wait has ended')
    timer?.cancel()
    return true
  }

  function fail(message: string, cause?: unknown): void {
    if (withdraw()) events.failed(new UnavailableError(message, { cause }))
  }

  function acquired(held: HeldLease): void {
    if (waiting.signal.aborted) return void held[Symbol.asyncDispose]()
    lease = held
    held.signal.addEventListener('abort', () => {
      if (!waiting.signal.aborted) fail(lostEarly, held.signal.reason)
      else if (users > 0) events.lost(held.signal.reason)
    })
    timer = timers.schedule(leases.confirmMs, () =>
      fail(`the caller did not confirm the call within ${leases.confirmMs} ms`),
    )
    events.acquired()
  }

  function leave(): void {
    users -= 1
    if (users > 0) return
    void lease?.[Symbol.asyncDispose]()
    if (turn !== undefined) leases.turns.release(turn)
  }

  async function lock(): Promise<void> {
    const { signal } = waiting
    turn = await leases.turns.acquire({ ...request, signal })
    if (users === 0) return leases.turns.release(turn)
    acquired(await leases.acquire(request.key, signal))
  }

  lock().catch((cause: unknown) => {
    // It was shed, or its deadline has passed.
    const isRefused = turn === undefined && isHoldfastError(cause)
    if (!isRefused) fail(`the key could not be locked: ${errorMessage(cause)}`, cause)
    else if (withdraw()) events.failed(cause)
  })

  return {
    get token() {
      return lease?.token
    },
    confirmed() {
      if (lease !== undefined && withdraw()) events.ready()
    },
    withdraw,
    assertHeld() {
      if (!lease?.isHeld()) throw new UnavailableError(lostEarly)
    },
    async during(handler) {
      users += 1
      try {
        return await handler()
      } finally {
        leave()
      }
    },
    end() {
      withdraw()
      leave()
    },
  }
}

const lostEarly = 'the lease of the key was lost before the handler started'
