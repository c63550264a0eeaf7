import { env } from 'node:process'
import { describe, expect, it } from 'vitest'
import { expectClean, simulate } from '../../../../src/api/testing.ts'
import type { QueueStore } from '../../../../src/core/ports/queue-store.ts'
import type { FaultKind } from '../../../../src/testing/simulator/faults/fault-kind.ts'
import type { SimulationReport } from '../../../../src/testing/simulator/world.ts'
import { type QueueScenarioOptions, queueScenario } from '../../../scenarios/queue/queue.sim.ts'
import { seedBudget } from '../../../scenarios/seed-budget.sim.ts'

const seeds = seedBudget({ short: 20, long: 60 })
const firstSeed = Number(env.HOLDFAST_FIRST_SEED ?? 1)
const steady: readonly FaultKind[] = ['kill', 'pause', 'machine-crash', 'hint-loss', 'slow-disk']
const faults: readonly FaultKind[] = [...steady, 'wall-clock-step']
const again = { outcome: 'retry', delayMs: 0 } as const
const options = { faults, durationMs: 5_000, livenessMs: 300_000 }

it('QU-1, QU-2, QU-3, KO-1: no loss, no phantom, one effect, order by key', async () => {
  const report = await simulate({ ...options, seeds, firstSeed }, queueScenario())
  expectClean(report)
  expect(report.seedsThatCount).toBeGreaterThan(seeds * 0.5)
  expect(report.reached['an attempt was repeated'] ?? 0).toBeGreaterThan(0)
  expect(report.reached['a message came twice'] ?? 0).toBeGreaterThan(0)
})

it('QD-1: no message comes early while the clock is right', async () => {
  const scenario = queueScenario({ steadyClock: true })
  expectClean(await simulate({ ...options, faults: steady, seeds, firstSeed }, scenario))
})

describe('mutants are found', () => {
  const found = (plant: QueueScenarioOptions): Promise<SimulationReport> =>
    simulate({ ...options, seeds: 100, failuresMax: 1 }, queueScenario(plant))

  it('the acknowledgement before the effect', async () => {
    const { failures } = await found({ ackFirst: true })
    expect(['no-loss', 'order', 'no-progress', 'silent-loss']).toContain(failures[0]?.name)
  })

  it('the effect without its note', async () => {
    expect((await found({ noNote: true })).failures[0]?.name).toMatch(/once|order/)
  })

  it('a store that ends what it delivers: at most once instead of at least once', async () => {
    const breakStore = (store: QueueStore): QueueStore => ({
      ...store,
      receive(name, options, receiver) {
        const messageSource = store.receive(name, options, {
          ...receiver,
          delivered(delivery) {
            receiver.delivered(delivery)
            void messageSource.settle(delivery.receipt, { outcome: 'done' })
          },
        })
        return messageSource
      },
    })
    const { failures } = await found({ breakStore })
    expect(['no-loss', 'order', 'no-progress', 'silent-loss']).toContain(failures[0]?.name)
  })

  it('a store that cuts delays short', async () => {
    const breakStore = (store: QueueStore): QueueStore => ({
      ...store,
      publish: (name, message) =>
        store.publish(name, message.delayMs ? { ...message, delayMs: 50 } : message),
    })
    const scenario = queueScenario({ breakStore, steadyClock: true })
    const report = await simulate(
      { ...options, faults: steady, seeds: 20, failuresMax: 1 },
      scenario,
    )
    expect(report.failures[0]?.name).toBe('early')
  })

  it('a store that forgets a settlement', async () => {
    const breakStore = (store: QueueStore): QueueStore => ({
      ...store,
      receive(name, options, receiver) {
        const messageSource = store.receive(name, options, receiver)
        return {
          ...messageSource,
          async settle(receipt, how) {
            await messageSource.settle(receipt, how.outcome === 'done' ? again : how)
            return 'settled'
          },
        }
      },
    })
    expect((await found({ breakStore })).failures[0]?.name).toBe('doubled')
  })
})
