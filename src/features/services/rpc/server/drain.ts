/**
 * Drains a server's connections. The drain ends when all connections have closed, shortly after the last response, or at the
 * timeout. The second condition keeps a dead caller from delaying a shutdown.
 */
import type { Timer } from '../../../../core/runtime/clock.ts'
import type { Runtime } from '../../../../core/runtime/runtime.ts'
import type { ServerSession } from './server-call.ts'

export interface Drain {
  readonly over: Promise<void>
  /** All calls of this connection are answered, or it is closed. */
  onResponded(session: ServerSession): void
}

/** How long a caller that has all its answers may take to close its side. */
const lastResponseGraceMs = 1_000

export function drainSessions(
  { timers }: Runtime,
  sessions: ReadonlySet<ServerSession>,
  timeoutMs: number,
): Drain {
  const responded = new Set<ServerSession>()
  const { promise: over, resolve: end } = Promise.withResolvers<void>()
  const limit = timers.schedule(timeoutMs, () => end())
  let graceTimer: Timer | undefined
  void over.then(() => {
    limit.cancel()
    graceTimer?.cancel()
  })
  if (sessions.size === 0) end()
  return {
    over,
    onResponded(session) {
      responded.add(session)
      if (sessions.size === 0) end()
      else if ([...sessions].every((other) => responded.has(other))) {
        graceTimer ??= timers.schedule(lastResponseGraceMs, () => end())
      }
    },
  }
}
