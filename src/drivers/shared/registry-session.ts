/**
 * Builds a registry session on an engine's calls. It validates arguments, keeps the session alive, and serializes its calls,
 * which a connection pool could reorder.
 */

import { LeaseLostError } from '../../core/errors/errors.ts'
import { requireInteger, requireLength } from '../../core/options/arguments.ts'
import type { Session, SessionOptions } from '../../core/ports/registry.ts'
import type { Outage } from '../../core/runtime/lifecycle/outage.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import { requireName, requireNoNul } from './names.ts'
import { keepSessionAlive } from './session-keep-alive.ts'

export interface SessionCalls {
  /**
   * Extends the session.
   * @returns `false` if it has ended.
   */
  keepAlive(): Promise<boolean>
  register(key: string, value: string): Promise<'registered' | 'taken' | 'over'>
  deregister(key: string): Promise<boolean>
  close(): Promise<void>
}

export interface OpenedSession {
  readonly incarnation: bigint
  readonly ttlMs: number
  /** The monotonic time just before the session was requested. */
  readonly sentMs: number
  readonly outage?: Outage | undefined
}

export function registrySession(
  runtime: Runtime,
  opened: OpenedSession,
  calls: SessionCalls,
): Session {
  const { incarnation } = opened
  const id = String(incarnation)
  const inOrder = serializeCalls()
  const session = keepSessionAlive(runtime, {
    ...opened,
    id,
    task: 'registry-keep-alive',
    spread: () => 0.9 + 0.1 * runtime.random.fraction('registry-keep-alive'),
    keepAlive: calls.keepAlive,
    close: () => inOrder(calls.close),
    onEnd: () => {},
  })
  return {
    id,
    incarnation,
    get lost() {
      return session.lost
    },
    async register(key, value) {
      requireName('key', key, 512)
      requireLength('value', value, 16_384)
      requireNoNul('value', value)
      session.lost.throwIfAborted()
      const result = await inOrder(() => calls.register(key, value))
      if (result !== 'over') return result === 'registered'
      const error = new LeaseLostError(`session ${id} has ended: the registry ended it`)
      session.abandon(error)
      throw error
    },
    async deregister(key) {
      requireName('key', key, 512)
      return inOrder(() => calls.deregister(key))
    },
    close: session.close,
  }
}

/** @throws {InvalidArgumentError} */
export function requireSession({ ttlMs, owner }: SessionOptions, ttlMinMs: number): void {
  requireInteger('ttlMs', ttlMs, ttlMinMs, 3_600_000)
  requireLength('owner', owner, 200)
  requireNoNul('owner', owner)
}

/** Each call starts when the previous one has settled. */
function serializeCalls(): <Value>(call: () => Promise<Value>) => Promise<Value> {
  let last: Promise<unknown> = Promise.resolve()
  return (call) => {
    const next = last.then(call)
    last = next.catch(() => {}) // the caller gets the error through `next`
    return next
  }
}
