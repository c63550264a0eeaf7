import { describe, expect, it } from 'vitest'
import { expectClean, simulate } from '../../../../src/api/testing.ts'
import { OutcomeUnknownError, UnavailableError } from '../../../../src/core/errors/errors.ts'
import type { FaultKind } from '../../../../src/testing/simulator/faults/fault-kind.ts'
import { badDay, type Ledger, rollingRestart } from '../../../scenarios/rpc/rpc.sim.ts'
import { brokenStreams } from '../../../scenarios/rpc/streams.sim.ts'
import { seedBudget } from '../../../scenarios/seed-budget.sim.ts'

const seeds = seedBudget({ short: 50, long: 200 })
const faults: readonly FaultKind[] = [
  'kill',
  'pause',
  'partition',
  'one-way-partition',
  'stream-break',
  'slow-network',
]

/** Runs `work` for both procedures. */
function both(work: Ledger['add']): Pick<Ledger, 'add' | 'put'> {
  return { add: work, put: work }
}

describe('a bad day', () => {
  it('RP-2: nothing reported not-applied was executed, and nothing ran twice that must not', async () => {
    const report = await simulate({ seeds, faults, durationMs: 18_000, faultsMax: 14 }, badDay())
    expectClean(report, seeds * 0.75)
    for (const label of [
      'ok',
      'not-applied',
      'unknown, and it did happen',
      'unknown, and it did not',
      'idempotent call executed again',
    ]) {
      expect(report.reached[label], label).toBeGreaterThan(0)
    }
  })

  it('negative control: retrying what is not idempotent is found', async () => {
    const report = await simulate(
      { seeds: 30, faults, durationMs: 18_000 },
      badDay({
        disguise: (client) =>
          both((entry, options) =>
            client.add(entry, options).catch((error: unknown) => {
              if (!(error instanceof OutcomeUnknownError)) throw error
              return client.add(entry, options).catch(() => Promise.reject(error))
            }),
          ),
      }),
    )
    expect(report.failures[0]?.name).toBe('executed more than once')
  })

  it('negative control: reporting a reset as not-applied is found', async () => {
    const report = await simulate(
      { seeds: 30, faults, durationMs: 18_000 },
      badDay({
        disguise: (client) =>
          both((entry, options) =>
            client.add(entry, options).catch((error: unknown) => {
              if (error instanceof OutcomeUnknownError) throw new UnavailableError('reset')
              throw error
            }),
          ),
      }),
    )
    expect(report.failures[0]?.name).toBe('executed, yet reported not-applied')
  })
})

describe('streams under faults', () => {
  it('RP-2, RP-7: items come once and in order, and a part never passes for the whole', async () => {
    const options = { seeds: Math.ceil(seeds / 5), faults, durationMs: 10_000, faultsMax: 14 }
    const report = await simulate(options, brokenStreams())
    expectClean(report)
    for (const label of ['ok', 'not-applied', 'unknown', 'broken after some items']) {
      expect(report.reached[label], label).toBeGreaterThan(0)
    }
  })
})

describe('a rolling restart', () => {
  it('RP-5: deregister first, then drain: no call fails, without retries', async () => {
    const report = await simulate(
      { seeds: Math.ceil(seeds / 10) },
      rollingRestart({ deregisterFirst: true }),
    )
    expectClean(report)
  })

  it('negative control: draining first fails calls', async () => {
    const report = await simulate({ seeds: 5 }, rollingRestart({ deregisterFirst: false }))
    expect(report.failures[0]?.name).toBe('a call failed')
  })
})
