/**
 * A startup grace period for the processes of a canary, for callers without health checks. A process that has never served a call,
 * and is unavailable, may have registered before it was ready. Its users stay with the present release, apart from trial calls,
 * and it is not measured until it serves one or the period ends.
 */
import type { Clock } from '../../../core/runtime/clock.ts'
import type { Choice } from '../balancing/picker.ts'
import type { Endpoint } from '../endpoint.ts'

export interface CanaryStartup {
  update(endpoints: readonly Endpoint[]): void
  /** The ids of the endpoints that get no call now. */
  paused(): readonly string[]
  isStarting(id: string): boolean
  watch(choice: Choice): Choice
}

interface Startup {
  /** The first call that found it unavailable. */
  sinceMs?: number
  nextTrialMs: number
}

const graceMs = 300_000
const pauseMinMs = 1_000

export function canaryStartup(clock: Clock): CanaryStartup {
  let listed = new Set<string>()
  const starting = new Map<string, Startup>()

  /** The pause grows with the wait, because each trial can fail a user's call. */
  function pause(startup: Startup): void {
    const nowMs = clock.monotonicMs()
    startup.sinceMs ??= nowMs
    const pauseMs = Math.max(pauseMinMs, (nowMs - startup.sinceMs) / 4)
    startup.nextTrialMs = Math.min(nowMs + pauseMs, startup.sinceMs + graceMs)
  }

  return {
    update(endpoints) {
      const ids = new Set(endpoints.map(({ id }) => id))
      for (const id of ids) if (!listed.has(id)) starting.set(id, { nextTrialMs: -Infinity })
      for (const id of starting.keys()) if (!ids.has(id)) starting.delete(id)
      listed = ids
    },
    paused: () =>
      [...starting].filter(([, one]) => one.nextTrialMs > clock.monotonicMs()).map(([id]) => id),
    isStarting: (id) => starting.get(id)?.sinceMs !== undefined,
    watch(choice) {
      const { endpoint, release } = choice
      const startup = starting.get(endpoint.id)
      if (startup === undefined || release === undefined) return choice
      if (clock.monotonicMs() >= (startup.sinceMs ?? Infinity) + graceMs) {
        starting.delete(endpoint.id)
        return choice
      }
      if (startup.sinceMs !== undefined) pause(startup)
      let isUnavailable = false
      function unavailable(): void {
        isUnavailable = true
        pause(startup as Startup)
        choice.finish('cancelled', 0)
      }
      return {
        endpoint,
        responded() {
          starting.delete(endpoint.id)
          choice.responded?.()
        },
        finish(result, ...rest) {
          if (!isUnavailable && result !== 'cancelled') starting.delete(endpoint.id)
          choice.finish(result, ...rest)
        },
        release: { ...release, unavailable },
      }
    },
  }
}
