/** The scenario of `bench/autoscaler`, with a shorter day and a shorter window. */
import { expect, it } from 'vitest'
import { runScenario } from '../../../../bench/autoscaler/scenario.mjs'

const short = { seconds: 600, stabilizationMs: 60_000 }

it('AS-2, AS-5: over a daily curve it grows once and shrinks once, and nothing starves', async () => {
  const { figures } = await runScenario('a day', { ...short, seconds: 1_800 })
  expect(figures.reversals).toBe(1)
  expect(figures.waitSecondsMax).toBeLessThan(15)
  expect(figures.costToFloor).toBeLessThan(1.5)
})

it('AS-2: a tenfold spike is caught with a bounded overshoot', async () => {
  const { figures } = await runScenario('a spike', short)
  expect(figures).toMatchObject({ reversals: 1, copiesAtEnd: 2 })
  expect(figures.waitSecondsMax).toBeLessThan(60)
  expect(figures.copiesMax).toBeLessThanOrEqual(24)
})

it('AS-4: a stuck metric freezes it, where the proportional rule runs away', async () => {
  const { figures, samples } = await runScenario('a stuck metric', short)
  expect(samples.filter(({ isStuck }) => isStuck).length).toBeGreaterThan(200)
  expect(figures).toMatchObject({ reversals: 1, copiesMax: 4, copiesAtEnd: 2 })
  expect(figures.waitSecondsMax).toBeLessThan(20)
  const baseline = await runScenario('a stuck metric', {
    ...short,
    seconds: 300,
    rule: 'proportional',
  })
  expect(baseline.figures.copiesMax).toBe(40)
})
