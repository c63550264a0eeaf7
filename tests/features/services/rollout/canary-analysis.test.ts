/** Simulated releases: the state machine of a rollout decides about calls that are drawn from a seed. */
import { expect, it } from 'vitest'
import {
  countCall,
  emptySamples,
  type Sample,
  type Samples,
} from '../../../../src/features/services/rollout/call-samples.ts'
import {
  type AnalysisRules,
  analyse,
  estimateHealth,
} from '../../../../src/features/services/rollout/canary-analysis.ts'
import {
  initialState,
  nextTransition,
} from '../../../../src/features/services/rollout/rollout-state.ts'

const rules: AnalysisRules = {
  everyMs: 600_000,
  callsMin: 200,
  healthy: (next, present) => next.errorShare <= present.errorShare * 1.5,
}
const pollMs = 5_000
const callsPerPoll = 500

/** 100 calls a second, for four hours at most. */
function release(
  random: () => number,
  errorShare: number,
  factor: number,
  isNaive: boolean,
): string {
  function draw(sample: Sample, calls: number, share: number): void {
    sample.calls += calls
    // The gaps between errors are geometric.
    const gap = () => Math.ceil(Math.log(1 - random()) / Math.log(1 - share))
    for (let at = gap(); at <= calls; at += gap()) sample.errors += 1
  }
  let state = initialState('new', [1, 10, 50, 100], 'token')
  let samples = emptySamples()
  for (let poll = 0; poll < 14_400_000 / pollMs; poll++) {
    const calls = (callsPerPoll * (state.percents[state.step] ?? 0)) / 100
    draw(samples.next, calls, errorShare * factor)
    draw(samples.present, callsPerPoll - calls, errorShare)
    if (isNaive && failsPlainly(samples)) return 'rolled-back'
    const moved = nextTransition(rules, state, {
      samples,
      passedMs: pollMs,
      isListed: true,
      requests: [],
    })
    if (moved.end !== undefined) return moved.end.status
    if (moved.state.step > state.step) samples = emptySamples()
    state = moved.state
  }
  return 'held'
}

function failsPlainly({ next, present }: Samples): boolean {
  return (
    Math.min(next.calls, present.calls) >= rules.callsMin &&
    !rules.healthy(estimateHealth(next), estimateHealth(present))
  )
}

/** A fixed sequence (Park and Miller): the simulator would keep a trace of every draw. */
function seeded(): () => number {
  let state = 20_240_229
  return () => {
    state = (state * 48_271) % 2_147_483_647
    return state / 2_147_483_647
  }
}

function ends(count: number, errorShare: number, factor: number, isNaive = false) {
  const randomFraction = seeded()
  const counts: Record<string, number> = { committed: 0, 'rolled-back': 0, held: 0 }
  for (let run = 0; run < count; run++) {
    const end = release(randomFraction, errorShare, factor, isNaive)
    counts[end] = (counts[end] ?? 0) + 1
  }
  return counts
}

it('BG-4: of 1,000 releases, few good ones go back and few with twice the errors are promoted', () => {
  const [good, bad] = [ends(500, 0.01, 1), ends(500, 0.01, 2)]
  expect(good.committed).toBeGreaterThanOrEqual(475)
  expect(bad.committed).toBeLessThanOrEqual(25)
  // docs/guides/services/rollout.md names these figures.
  expect({ good, bad }).toMatchInlineSnapshot(`
    {
      "bad": {
        "committed": 0,
        "held": 10,
        "rolled-back": 490,
      },
      "good": {
        "committed": 492,
        "held": 0,
        "rolled-back": 8,
      },
    }
  `)
})

it('BG-4: on the plain figures, the same rule takes many good ones back (negative control)', () => {
  expect(ends(100, 0.01, 1, true)['rolled-back']).toMatchInlineSnapshot(`81`)
})

it('BG-3: one slow call fails nothing, and a slow tenth does', () => {
  const quick: AnalysisRules = {
    ...rules,
    healthy: (next, present) => next.p99Ms <= present.p99Ms * 2,
  }
  function verdict(calls: number, slow: number) {
    const samples = emptySamples()
    for (let call = 0; call < calls; call++) {
      countCall(samples.present, false, 10)
      countCall(samples.next, false, call < slow ? 1_000 : 10)
    }
    return analyse(quick, samples, quick.everyMs)
  }
  expect([verdict(50, 1), verdict(200, 2), verdict(2_000, 2), verdict(200, 20)]).toEqual([
    'too-few-calls',
    'inconclusive',
    'passed',
    'failed',
  ])
})

it('BG-3: an outage of the present release excuses a broken one, unless the rule has a cap', () => {
  const samples = emptySamples()
  for (let call = 0; call < 400; call++) {
    countCall(samples.present, call % 10 < 6, 10)
    countCall(samples.next, call % 10 < 3, 10)
  }
  const verdict = (cap: number) =>
    analyse(
      {
        ...rules,
        healthy: (next, present) => next.errorShare <= Math.min(present.errorShare, cap) + 0.01,
      },
      samples,
      rules.everyMs,
    )
  expect([verdict(1), verdict(0.02)]).toEqual(['passed', 'failed'])
})
