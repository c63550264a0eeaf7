/**
 * The registration of a service that an operator can drain: it leaves the registry and comes back, while the server goes on.
 */
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { SharedSession } from '../../../core/primitives/registration/shared-session.ts'
import type { InstanceRegistration } from '../discovery/instance-registration.ts'
import { type RegisteredEntry, registerOn } from '../discovery/registration.ts'

export interface PausableRegistration {
  /** Requests take effect in their order. */
  pause(isPaused: boolean): Promise<void>
  leave(): Promise<void>
}

export interface PausableOptions {
  /** After it, nothing is registered again. */
  readonly signal: AbortSignal
  /** Runs beside each registration, until its signal. */
  keep(registration: InstanceRegistration, signal: AbortSignal): Promise<void>
}

export async function pausableRegistration(
  node: HoldfastNode,
  session: SharedSession,
  entry: RegisteredEntry,
  { signal, keep }: PausableOptions,
): Promise<PausableRegistration> {
  const name = entry.service
  async function register(): Promise<() => Promise<unknown>> {
    const registration = await registerOn(node, session, entry, signal)
    const leaving = new AbortController()
    node.runtime.tasks.spawn('load report', () => keep(registration, leaving.signal))
    return () => {
      leaving.abort()
      return registration.leave()
    }
  }

  let deregister: (() => Promise<unknown>) | undefined = await register()
  let last = Promise.resolve()
  const withdraw = node.observer.snapshot(`serving/${name}`, () => ({
    name,
    isPaused: deregister === undefined,
  }))

  function pause(isPaused: boolean): Promise<void> {
    const done = last.then(async () => {
      const leave = deregister
      deregister = isPaused ? undefined : (deregister ?? (await register()))
      if (isPaused) await leave?.()
    })
    last = done.catch(() => {})
    return done
  }

  return {
    async pause(isPaused) {
      signal.throwIfAborted()
      await pause(isPaused)
    },
    leave() {
      withdraw()
      return pause(true)
    },
  }
}
