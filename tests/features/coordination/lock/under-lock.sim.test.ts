/** The sample of the design, as it is printed there; and with a bug planted in its program. */
import { simulate } from 'holdfast/testing'
import { linearizable, register } from 'holdfast/verification'
import { expect, it } from 'vitest'
import { expectClean } from '../../../../src/api/testing.ts'
import { updateUnderLock } from '../../../scenarios/lock/under-lock.sim.ts'
import { seedBudget } from '../../../scenarios/seed-budget.sim.ts'

const seeds = seedBudget({ short: 10, long: 30 })

it('G-14: three processes under one lock are right under every fault', async () => {
  const report = await simulate({ seeds, faults: 'all' }, (world) => {
    for (const name of ['a', 'b', 'c']) {
      world.process(name, (node) => updateUnderLock(node, world.history()))
    }
    world.check(linearizable(register))
  })
  expectClean(report, seeds / 2)
})

it('G-14: a holder that trusts its own copy is found, and shrinks to what made it late', async () => {
  const report = await simulate(
    { seeds: 300, faults: 'all', shrink: true, shrinkMs: Infinity },
    (world) => {
      for (const name of ['a', 'b', 'c']) {
        world.process(name, (node) => updateUnderLock(node, world.history(), { careless: true }))
      }
      world.check(linearizable(register))
    },
  )
  const [failure] = report.failures
  expect(failure?.name).toBe('linearizable(register)')
  expect(failure?.shrunkFaults?.length ?? 99).toBeLessThanOrEqual(2)
  const drawn = await failure?.timeline?.()
  expect(drawn?.text()).toContain('VIOLATION')
})
