/**
 * The clocks of one machine. The monotonic clock has an arbitrary origin at each boot, and may drift slightly. The wall clock
 * starts out correct, and faults make it jump or drift.
 */
import type { Clock } from '../../../core/runtime/clock.ts'
import { randomStream } from '../network/network-conditions.ts'
import { drawId } from '../seeded-random.ts'
import type { SimulationContext } from '../simulation-context.ts'

export interface MachineClock {
  readonly clock: Clock
  /** Assigns a new boot id and a new origin for the monotonic clock. */
  boot(): void
  stepWall(byMs: number): void
  /** From now on the wall clock gains (or loses) so many microseconds per second. */
  driftWall(partsPerMillion: number): void
  /** From now on the monotonic clock gains (or loses) so many microseconds per second. */
  driftMonotonic(partsPerMillion: number): void
  /** The monotonic clock stands still, as in a suspended virtual machine. */
  freeze(): void
  thaw(): void
  /** Time since the boot as this machine counts it, in microseconds. */
  monotonicUs(): number
  /** Converts a duration on this machine's monotonic clock to simulation time. */
  trueUs(countedUs: number): number
  /** Removes all clock faults. */
  correct(): void
}

/** 2030-01-01 UTC, the wall time at which every simulation starts. */
const epochMs = 1_893_456_000_000

export function createMachineClock(core: SimulationContext, machine: string): MachineClock {
  const { scheduler } = core
  const draws = randomStream(core.key, `clock of ${machine}`)
  // The monotonic clock read `upUs` at the simulation time `bootedUs`, and has run at `rate` since.
  let bootedUs = 0
  let upUs = 0
  let rate = 1
  let frozen = false
  let bootId = ''
  // The wall clock is off by `stepMs`, plus its drift since `driftSinceUs`.
  let stepMs = 0
  let driftPpm = 0
  let driftSinceUs = 0

  function driftedMs(): number {
    return ((scheduler.nowUs() - driftSinceUs) * driftPpm) / 1_000_000_000
  }

  const monotonicUs = (): number => (frozen ? upUs : (scheduler.nowUs() - bootedUs) * rate + upUs)

  /** Saves the current reading first, so that the change affects only future time. */
  function changeRate(change: () => void): void {
    upUs = monotonicUs()
    bootedUs = scheduler.nowUs()
    change()
  }

  const clocks: MachineClock = {
    clock: {
      wallMs: () => Math.floor(epochMs + scheduler.nowUs() / 1_000 + stepMs + driftedMs()),
      monotonicMs: () => monotonicUs() / 1_000,
      get bootId() {
        return bootId
      },
    },
    boot() {
      bootedUs = scheduler.nowUs()
      frozen = false
      upUs = 1_000_000 + draws.below(600_000) * 1_000
      bootId = drawId(draws)
    },
    stepWall(byMs) {
      stepMs += byMs
    },
    driftWall(partsPerMillion) {
      stepMs += driftedMs()
      driftSinceUs = scheduler.nowUs()
      driftPpm = partsPerMillion
    },
    driftMonotonic(partsPerMillion) {
      changeRate(() => {
        rate = 1 + partsPerMillion / 1_000_000
      })
    },
    freeze: () =>
      changeRate(() => {
        frozen = true
      }),
    thaw: () =>
      changeRate(() => {
        frozen = false
      }),
    monotonicUs,
    trueUs: (countedUs) => (rate === 1 ? countedUs : Math.ceil(countedUs / rate)),
    correct() {
      stepMs = 0
      driftPpm = 0
      changeRate(() => {
        frozen = false
        rate = 1
      })
    },
  }
  clocks.boot()
  return clocks
}
