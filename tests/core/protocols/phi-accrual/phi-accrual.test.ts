import { expect, it } from 'vitest'
import { phi } from '../../../../src/core/protocols/phi-accrual/phi.ts'
import {
  PhiAccrual,
  type PhiTuning,
} from '../../../../src/core/protocols/phi-accrual/phi-accrual.ts'
import { phiMistakes } from '../../../scenarios/gossip/experiments.sim.ts'

/** A detector with one other member, whose heartbeats the test sends. */
function fixture(tuning: PhiTuning = {}) {
  const machine = new PhiAccrual(0, { process: 'a', everyMs: 100, pauseMs: 0, ...tuning })
  let [nowMs, sequence] = [0, 0]
  const changes = () =>
    machine.take().events.flatMap((event) => (event.kind === 'changed' ? [event.member.state] : []))
  function pass(durationMs: number): void {
    nowMs += durationMs
    while (machine.wakeAtMs() <= nowMs) machine.tick(machine.wakeAtMs())
  }
  function beats(count: number, intervalMs: number): string[] {
    for (let beat = 0; beat < count; beat++) {
      pass(intervalMs)
      machine.receive(nowMs, 'b', {
        kind: 'heartbeat',
        process: 'b',
        incarnation: 0,
        sequence: ++sequence,
        metadata: null,
      })
    }
    return changes()
  }
  function pause(durationMs: number): void {
    nowMs += durationMs
    machine.tick(nowMs)
  }
  return { beats, pause }
}

it('PH-1: φ matches erfc of the C library, rises, and stays finite', () => {
  const reference = [
    [-2, 0.00999437953410871],
    [0, Math.log10(2)],
    [1, 0.7995455414919704],
    [2.99, 2.8554608999050344],
    [3, 2.8696990359293686],
    [6, 9.005864327476703],
    [30, 197.3092092616609],
  ] as const
  for (const [deviations, expected] of reference) expect(phi(deviations)).toBeCloseTo(expected, 9)
  const steps = Array.from({ length: 1_000 }, (_, index) => index / 10 - 50)
  const levels = [-Infinity, ...steps, 1e9, 1e300, Infinity].map(phi)
  expect(levels.every(Number.isFinite)).toBe(true)
  expect(levels).toEqual(levels.toSorted((one, other) => one - other))
})

it.each([{ pauseMs: 300 }, { deviationMinMs: 60 }, { firstIntervalMs: 300 }, { threshold: 50 }])(
  'PH-2: %o forgives a late heartbeat',
  (tuning) => {
    expect(fixture().beats(2, 350)).toEqual(['alive', 'suspect'])
    expect(fixture(tuning).beats(2, 350)).toEqual(['alive'])
  },
)

it('PH-2: an outage does not blunt the detector', () => {
  const { beats } = fixture()
  beats(30, 100)
  expect(beats(1, 60_000)).toEqual(['suspect', 'dead', 'suspect'])
  expect(beats(2, 100)).toEqual(['alive'])
  expect(beats(1, 200)).toEqual(['suspect'])
})

it('PH-3: a local pause convicts nobody, and the burst after it is no sample', () => {
  const { beats, pause } = fixture({ samplesMax: 20 })
  beats(30, 100)
  pause(60_000)
  expect([...beats(600, 0), ...beats(5, 100)]).toEqual([])
})

it('PH-4: it learns a slower rhythm, and within a window a faster one', () => {
  const { beats } = fixture({ samplesMax: 20 })
  beats(30, 100)
  expect(beats(20, 500)).toEqual(['suspect', 'alive'])
  expect(beats(20, 100)).toEqual([])
  expect(beats(1, 200)).toEqual(['suspect'])
})

it('PH-4: a member that stutters stays suspect, and does not flap', () => {
  const { beats } = fixture()
  beats(30, 100)
  expect([1, 2, 3, 4].flatMap(() => [...beats(1, 600), ...beats(1, 100)])).toEqual(['suspect'])
})

it.each([1, 2])(
  'PH-4: threshold %i is reached by about one heartbeat in 10 to that power',
  (threshold) => {
    expect(-Math.log10(phiMistakes(threshold, 5_000))).toBeCloseTo(threshold, 0)
  },
)
