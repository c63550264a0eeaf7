/**
 * Active health checks probe an endpoint periodically, so that a failure is found before a user's call meets it.
 */
import { errorText } from '../../../core/errors/describe-error.ts'
import { timeoutExecutor } from '../../../core/resilience/timeout.ts'
import { withJitterMs } from '../../../core/runtime/backoff.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import type { Endpoint } from '../endpoint.ts'

export interface ActiveChecks {
  /** Asks in the endpoint's own protocol. The check fails if this rejects, gives `false` or takes too long. */
  probe(endpoint: Endpoint, signal: AbortSignal): Promise<unknown>
  /** The pause between two checks of one endpoint, with 20% of jitter. */
  readonly everyMs: number
  /** Default: `everyMs`, and at least a second. */
  readonly timeoutMs?: number | undefined
}

/** This many consecutive results change the state, in either direction. */
const threshold = 2
/** The first pause after a failed check of a new endpoint. It doubles up to `everyMs`. */
const startupPauseMs = 250

/**
 * Checks at once, and then until the signal aborts. Single results count until one has passed. Never rejects.
 * @param onChange gets the last failure, or `undefined` when the endpoint has become healthy.
 */
export async function checkEndpoint(
  runtime: Pick<Runtime, 'clock' | 'random' | 'timers'>,
  { probe, everyMs, timeoutMs = Math.max(everyMs, 1_000) }: ActiveChecks,
  endpoint: Endpoint,
  signal: AbortSignal,
  onChange: (failure: string | undefined) => void,
): Promise<void> {
  const { random, timers } = runtime
  const timed = timeoutExecutor(runtime, { timeoutMs })
  let isHealthy = true
  let streak = 0
  let isStarting = true
  let pauseMs = 0
  for (;;) {
    const failure = await sleep(timers, pauseMs, { signal, background: true })
      .then(() => timed.execute((attempt) => probe(endpoint, attempt.signal), { signal }))
      .then(
        (result) => (result === false ? 'the endpoint reported that it is unhealthy' : undefined),
        errorText,
      )
    if (signal.aborted) return
    if (isStarting) {
      isStarting = failure !== undefined
      if (pauseMs === 0 || !isStarting) onChange(failure)
      pauseMs = Math.min(everyMs, Math.max(startupPauseMs, pauseMs * 2))
      if (isStarting) continue
    }
    streak = isHealthy === (failure === undefined) ? 0 : streak + 1
    if (streak === threshold) {
      isHealthy = !isHealthy
      streak = 0
      onChange(failure)
    }
    pauseMs = withJitterMs(everyMs, 0.2, random, 'health-check')
  }
}
