/**
 * The restart backoff grows with each quick crash and resets once the process has run for a while. A process in a crash loop
 * is quarantined, so that a broken build does not overload the machine. A deliberate kill never leads to quarantine.
 */
import { exponentialMs } from '../../../core/runtime/backoff.ts'

export interface RestartPause {
  readonly pauseMs: number
  readonly quarantined: boolean
}

export interface RestartBackoff {
  onExit(crash: {
    readonly atMs: number
    readonly livedMs: number
    readonly onPurpose: boolean
  }): RestartPause
}

export const restartLimits = {
  /** The delay after the first quick crash. It doubles with each further one. */
  baseMs: 100,
  capMs: 5_000,
  /** A process that lived this long has recovered. */
  steadyMs: 10_000,
  /** This many crashes within the window quarantine the process. */
  loopDeaths: 12,
  loopWindowMs: 60_000,
  quarantineMs: 30_000,
} as const

export function createRestartBackoff(): RestartBackoff {
  let quickCrashes = 0
  let crashTimes: number[] = []
  return {
    onExit({ atMs, livedMs, onPurpose }) {
      if (onPurpose) return { pauseMs: restartLimits.baseMs, quarantined: false }
      quickCrashes = livedMs > restartLimits.steadyMs ? 1 : quickCrashes + 1
      crashTimes = [...crashTimes, atMs].filter(
        (crash) => atMs - crash < restartLimits.loopWindowMs,
      )
      if (crashTimes.length >= restartLimits.loopDeaths) {
        crashTimes = []
        return { pauseMs: restartLimits.quarantineMs, quarantined: true }
      }
      return { pauseMs: exponentialMs(restartLimits, quickCrashes), quarantined: false }
    },
  }
}
