/** The avalanche scenario of `bench/avalanche`, at a quarter of its size and in virtual time. */
import { expect, it } from 'vitest'
import { runScenario } from '../../../../bench/avalanche/scenario.mjs'
import { withNode } from '../../../../src/testing/with-node.ts'

const plan = { size: 1, stormFrom: 1, stormTo: 5, seconds: 9 }

it(
  'BH-2: while payment fails under five times the load, the rest is served; then all recovers',
  withNode(async ({ node }) => {
    const { browse, checkout, browseMs } = await runScenario(node, {
      ...plan,
      protection: 'policies',
    })
    expect(Math.min(...browse)).toBeGreaterThanOrEqual(0.9)
    expect(Math.max(...browseMs)).toBeLessThan(100)
    expect(checkout[3]).toBeLessThan(0.5)
    expect(checkout.at(-1)).toBe(1)
  }),
)

it(
  'BH-2: without policies, those who need no payment fail too (negative control)',
  withNode(async ({ node }) => {
    const { browse } = await runScenario(node, { ...plan, protection: 'none' })
    expect(browse[0]).toBe(1)
    expect(Math.min(...browse)).toBeLessThan(0.5)
  }),
)
