import { env } from 'node:process'
import { simulationTestWith } from 'holdfast/testing'
import { describe, it } from 'vitest'
import { options, shopTrial } from '../../../examples/shop/simulation/scenario.ts'

// The project's timeout allows for a low priority.
const simulationTest = simulationTestWith((name, _, body) => it(name, body))
const isLong = env.HOLDFAST_TRIALS === 'long'
/** Each on seeds of its own: the same seed would strike the same blows. */
const some = { seeds: isLong ? 8 : 4, countingMin: 1 }

describe('every order ends as its customer expects, exactly once', () => {
  simulationTest(
    'whatever dies',
    {
      ...options,
      seeds: isLong ? 40 : 12,
      reachedMin: {
        'a gift confirmed': 0.3,
        'a gift rejected': 0.3,
        'a refund paid': 0.3,
        'a refund rejected: declined by an operator': 0.15,
        'a refund rejected: no operator decided in time': 0.15,
        'a customer asked again': 0.2,
        'confirmed, expected confirmed': 0.3,
        'rejected, expected rejected': 0.3,
        'confirmed, expected either': 0.3,
      },
    },
    shopTrial({ mayFail: false }),
  )

  simulationTest(
    'and calls that come late, twice and without an answer',
    {
      ...options,
      ...some,
      firstSeed: 10_001,
      faults: 'all',
      reachedMin: { 'a cancellation in time': 0.25 },
    },
    shopTrial({ rough: true }),
  )

  simulationTest(
    'when a service is paused in its first migration, for longer than the auditor waits for a lock',
    { ...options, seeds: 1, firstSeed: 798_202_521 },
    shopTrial(),
  )

  simulationTest(
    'while the order service goes from one saga version to the next, instance by instance',
    {
      ...options,
      ...some,
      firstSeed: 20_001,
      reachedMin: { 'an order of version 3': 0.5, 'an order of version 4': 0.5 },
    },
    shopTrial({ deployAtMs: { 'order-1': 8_000, 'order-2': 14_000 }, mayFail: false }),
  )
})
