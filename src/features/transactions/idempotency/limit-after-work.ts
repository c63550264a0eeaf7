/**
 * Lets an aborted caller leave while the response of its work is being stored. The write goes on behind it.
 */
import { limitCall } from '../../../core/runtime/lifecycle/calls/call-limit.ts'
import { onAbort } from '../../../core/runtime/lifecycle/shared-signal.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'

/** Work that has ended despite the abort still returns its response, if the store answers within this time. */
const graceMs = 1_000

/** @param call may run the work more than once. The caller never leaves while it runs. */
export function limitAfterWork<Attempt, Response, Result>(
  runtime: Runtime,
  { subject, signal }: { readonly subject: string; readonly signal: AbortSignal | undefined },
  work: (attempt: Attempt) => Promise<Response>,
  call: (work: (attempt: Attempt) => Promise<Response>) => Promise<Result>,
): Promise<Result> {
  if (signal === undefined) return call(work)
  const leaving = new AbortController()
  let hasWorkEnded = false
  let timer: { cancel(): void } | undefined

  const startGrace = (): void => {
    if (hasWorkEnded && signal.aborted)
      timer = runtime.timers.schedule(graceMs, () => leaving.abort(signal.reason))
  }

  async function watchedWork(attempt: Attempt): Promise<Response> {
    hasWorkEnded = false
    timer?.cancel()
    try {
      return await work(attempt)
    } finally {
      hasWorkEnded = true
      startGrace()
    }
  }

  const unlisten = onAbort(signal, startGrace)
  const limit = { subject, signal: leaving.signal, outcome: 'unknown' } as const
  return limitCall(runtime, limit, () => call(watchedWork)).finally(() => {
    unlisten()
    timer?.cancel()
  })
}
