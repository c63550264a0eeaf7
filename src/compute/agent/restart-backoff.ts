/**
 * The backoff before a dead process is restarted: a little longer after each quick death, back to
 * the beginning once it has lived for a while. One that keeps dying by itself is quarantined, so
 * that a broken build does not eat the machine. A kill that an operator asked for says nothing
 * about the program's health and never quarantines.
 */
import { exponentialMs } from '../../runtime/backoff.ts'

export interface RestartPause {
  readonly pauseMs: number
  readonly quarantined: boolean
}

export interface RestartBackoff {
  died(death: {
    readonly atMs: number
    readonly livedMs: number
    readonly onPurpose: boolean
  }): RestartPause
}

export const restartLimits = {
  /** Rest after the first quick death; doubled with each further one. */
  baseMs: 100,
  capMs: 5_000,
  /** A process that lived this long has recovered. */
  steadyMs: 10_000,
  /** So many deaths of its own within the window put it into quarantine. */
  loopDeaths: 12,
  loopWindowMs: 60_000,
  quarantineMs: 30_000,
} as const

export function restartBackoff(): RestartBackoff {
  let quickDeaths = 0
  let ownDeaths: number[] = []
  return {
    died({ atMs, livedMs, onPurpose }) {
      if (onPurpose) return { pauseMs: restartLimits.baseMs, quarantined: false }
      quickDeaths = livedMs > restartLimits.steadyMs ? 1 : quickDeaths + 1
      ownDeaths = [...ownDeaths, atMs].filter((death) => atMs - death < restartLimits.loopWindowMs)
      if (ownDeaths.length >= restartLimits.loopDeaths) {
        ownDeaths = []
        return { pauseMs: restartLimits.quarantineMs, quarantined: true }
      }
      return { pauseMs: exponentialMs(restartLimits, quickDeaths), quarantined: false }
    },
  }
}
