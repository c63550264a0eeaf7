/**
 * Drains a server's connections before it closes. The drain is over when every connection is
 * closed; or when every call is answered and each caller had a moment to hear it, because one that
 * is gone must not hold up a shutdown; or when time is up.
 */
import type { Timer } from '../../../runtime/clock.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import type { ServerSession } from './server-call.ts'

export interface Drain {
  readonly over: Promise<void>
  /** All calls of this connection are answered, or it is closed. */
  answered(session: ServerSession): void
}

/** How long a caller that has all its answers may take to close its side. */
const lastAnswerGraceMs = 1_000

export function drainSessions(
  { timers }: Runtime,
  sessions: ReadonlySet<ServerSession>,
  timeoutMs: number,
): Drain {
  const answered = new Set<ServerSession>()
  let end = (): void => {}
  const over = new Promise<void>((resolve) => {
    end = resolve
  })
  const limit = timers.schedule(timeoutMs, () => end())
  let moment: Timer | undefined
  void over.then(() => {
    limit.cancel()
    moment?.cancel()
  })
  if (sessions.size === 0) end()
  return {
    over,
    answered(session) {
      answered.add(session)
      if (sessions.size === 0) end()
      else if ([...sessions].every((each) => answered.has(each))) {
        moment ??= timers.schedule(lastAnswerGraceMs, () => end())
      }
    },
  }
}
