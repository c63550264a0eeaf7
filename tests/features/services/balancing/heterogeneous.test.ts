import { describe, expect, it } from 'vitest'
import type { RandomSource } from '../../../../src/core/runtime/random.ts'
import type { Choice, Picker } from '../../../../src/features/services/balancing/picker.ts'
import {
  callsInFlight,
  powerOfTwoPicker,
} from '../../../../src/features/services/balancing/power-of-two.ts'
import { roundRobinPicker } from '../../../../src/features/services/balancing/round-robin.ts'
import type { Endpoint } from '../../../../src/features/services/endpoint.ts'
import { createDraws, seedKey } from '../../../../src/testing/simulator/seeded-random.ts'

/**
 * Twenty servers with one queue each, four of them at half speed, three quarters loaded in all, calls
 * arriving by chance. Round robin gives each the same and drowns the slow; power of two must not.
 */
const servers = 20
const serviceMs = (server: number): number => (server < 4 ? 20 : 10)
const capacityPerMs = 4 / 20 + 16 / 10
const meanGapMs = 1 / (0.75 * capacityPerMs)

function seeded(seed: number): RandomSource {
  const draws = createDraws(seedKey(seed))
  return { fraction: () => draws.fraction(), bytes: () => new Uint8Array(), id: () => 'id' }
}

const endpoints: readonly Endpoint[] = Array.from({ length: servers }, (_, index) => ({
  id: `${index}`,
  address: `h${index}:1`,
  weight: 1,
  instance: `${index}`,
  metadata: {},
}))

interface Result {
  readonly p50Ms: number
  readonly p99Ms: number
  /** The busiest server's calls waiting and served, averaged over time, against the mean of all. */
  readonly maxOverMean: number
}

function run(balancer: Picker, calls: number): Result {
  const random = seeded(99)
  balancer.update(endpoints)
  const freeAtMs = new Array<number>(servers).fill(0)
  const busyMs = new Array<number>(servers).fill(0)
  const running: { readonly endMs: number; readonly choice: Choice; readonly tookMs: number }[] = []
  const latencies: number[] = []
  for (let call = 0, nowMs = 0; call < calls; call++) {
    nowMs += -Math.log(1 - random.fraction('')) * meanGapMs
    // Ends are found in any order: what counts is that all before now have ended.
    for (let at = running.length - 1; at >= 0; at--) {
      const one = running[at]
      if (one === undefined || one.endMs > nowMs) continue
      one.choice.finish('succeeded', one.tookMs)
      running.splice(at, 1)
    }
    const choice = balancer.pick()
    if (choice === undefined) throw new Error('nobody to choose')
    const server = Number(choice.endpoint.id)
    const workMs = -Math.log(1 - random.fraction('')) * serviceMs(server)
    const endMs = Math.max(nowMs, freeAtMs[server] ?? 0) + workMs
    freeAtMs[server] = endMs
    const tookMs = endMs - nowMs
    busyMs[server] = (busyMs[server] ?? 0) + tookMs
    running.push({ endMs, choice, tookMs })
    latencies.push(tookMs)
  }
  latencies.sort((a, b) => a - b)
  const quantile = (share: number): number => latencies[Math.floor(share * calls)] ?? 0
  const mean = busyMs.reduce((sum, ms) => sum + ms, 0) / servers
  return {
    p50Ms: quantile(0.5),
    p99Ms: quantile(0.99),
    maxOverMean: Math.max(...busyMs) / mean,
  }
}

describe('servers of different speed', () => {
  it('LB-7, LC-2: power of two keeps the slow from drowning, where round robin does not', () => {
    const even = run(roundRobinPicker(seeded(1)), 20_000)
    const two = run(powerOfTwoPicker(seeded(1), callsInFlight), 20_000)
    // Round robin offers a slow server a third more than it can serve: its queue only grows.
    expect(even.p99Ms).toBeGreaterThan(1_000)
    expect(even.maxOverMean).toBeGreaterThan(4)
    // By two choices the queues of all stay short, though nobody told it who is slow.
    expect(two.p99Ms).toBeLessThan(120)
    expect(two.p50Ms).toBeLessThan(30)
    expect(two.maxOverMean).toBeLessThan(1.7)
  })

  it('LC-1: and with weights that tell the truth it is better still', () => {
    const weighted = powerOfTwoPicker(seeded(1), callsInFlight)
    const reported: Picker = {
      ...weighted,
      update: (list) =>
        weighted.update(list.map((one) => ({ ...one, weight: Number(one.id) < 4 ? 1 : 2 }))),
    }
    expect(run(reported, 20_000).p99Ms).toBeLessThan(
      run(powerOfTwoPicker(seeded(1), callsInFlight), 20_000).p99Ms,
    )
  })
})
