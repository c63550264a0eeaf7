/**
 * Waits for the instances of a plan to become ready. A slow process is waited for; one that keeps failing ends the wait.
 */
import { restartLimits } from '../../../features/workloads/agent/restart-backoff.ts'
import type { InstanceStatus } from './supervised-process.ts'

export interface ReadinessOptions {
  statuses(): readonly InstanceStatus[]
  subscribe(listener: () => void): () => void
  log(line: string): void
  /** Without it there is no deadline. */
  readonly timeoutMs: number | undefined
}

const reportEveryMs = 10_000

function describe({ instance, state, pid, paused, lastExit }: InstanceStatus): string {
  const facts = [
    paused ? 'paused' : state,
    ...(pid === null ? [] : [`pid ${pid}`]),
    ...(lastExit === undefined ? [] : [`last ${lastExit}`]),
  ]
  return `${instance} (${facts.join(', ')})`
}

export function waitUntilReady(options: ReadinessOptions): Promise<void> {
  const { statuses, subscribe, log, timeoutMs } = options
  const missing = () => statuses().filter(({ state }) => state !== 'ready')
  const listMissing = (): string => missing().map(describe).join(', ')
  const startedMs = performance.now()
  let excusedRestarts = new Map<string, number>()

  /**
   * On a slow machine a crash loop is too slow for a quarantine, so restarts are counted too. They are excused while a
   * process is in its first start, because it may hold a lock that the others need.
   */
  function hasFailed(): boolean {
    const waiting = missing()
    if (waiting.some(({ state, restarts }) => state === 'starting' && restarts === 0))
      excusedRestarts = new Map(statuses().map(({ instance, restarts }) => [instance, restarts]))
    return waiting.some(
      ({ instance, state, restarts }) =>
        state === 'quarantined' ||
        (state === 'resting' &&
          restarts - (excusedRestarts.get(instance) ?? 0) >= restartLimits.loopDeaths),
    )
  }

  return new Promise((resolve, reject) => {
    const reports = setInterval(() => {
      const seconds = Math.round((performance.now() - startedMs) / 1_000)
      log(`still waiting after ${seconds} s for ${listMissing()}`)
    }, reportEveryMs)
    const deadline =
      timeoutMs === undefined
        ? undefined
        : setTimeout(
            () => end(`not ready after ${timeoutMs} ms (--ready-ms allows more)`),
            timeoutMs,
          )
    const unsubscribe = subscribe(check)
    check()

    function check(): void {
      const isStopping = missing().some(({ state }) => state === 'stopping' || state === 'stopped')
      if (hasFailed()) end('does not start')
      else if (isStopping || missing().length === 0) end()
    }

    function end(failure?: string): void {
      clearInterval(reports)
      clearTimeout(deadline)
      unsubscribe()
      if (failure === undefined) resolve()
      else reject(new Error(`${failure}: ${listMissing()}`))
    }
  })
}
