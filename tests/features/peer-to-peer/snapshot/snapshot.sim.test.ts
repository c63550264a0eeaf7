import { expect, it } from 'vitest'
import { type Cut, distributedSnapshot } from '../../../../src/api/coordination.ts'
import { sleep } from '../../../../src/api/runtime.ts'
import { expectClean, simulate, type World } from '../../../../src/api/testing.ts'
import { seedBudget } from '../../../scenarios/seed-budget.sim.ts'
import { runSnapshots } from '../../../scenarios/snapshot/random-runs.sim.ts'

it('CL-1 to CL-4: every cut of random runs is consistent', () => {
  const runs = 20 * seedBudget({ short: 50, long: 500 })
  const tally = { cuts: 0, inFlight: 0 }
  for (let seed = 1; seed <= runs; seed++) expect(() => runSnapshots(seed, tally)).not.toThrow()
  expect(tally.cuts).toBeGreaterThan(1.5 * runs)
  expect(tally.inFlight).toBeGreaterThan(runs)
})

it('CL-3: reports of different incarnations make no cut', () => {
  expect(() => runSnapshots(20_430, { cuts: 0, inFlight: 0 })).not.toThrow()
})

/** Three accounts pass money round. One takes cuts, and goes back to the last when none completes. */
function bank(world: World): void {
  const members = ['a', 'b', 'c']
  let last: Cut<number, number> = {
    states: new Map(members.map((name) => [name, 100])),
    inFlight: [],
  }
  let cuts = 0
  world.afterHealing('cuts go on', async () => expect(cuts).toBe(20))
  for (const [index, name] of members.entries()) {
    world.process(name, async (node) => {
      const { timers, tasks } = node.runtime
      let balance = 100
      const money = distributedSnapshot<number, number>(node, 'money', {
        members,
        record: () => balance,
        receive(cents) {
          balance += cents
        },
        restore(recorded) {
          balance = recorded
        },
      })
      await node.start()
      tasks.spawn('payments', async () => {
        for (; cuts < 20 && !money.signal.aborted; await sleep(timers, 25)) {
          money.send(members[(index + 1) % 3] ?? '', index + 1)
          balance -= index + 1
        }
      })
      while (name === 'a' && cuts < 20) {
        await sleep(timers, 150)
        const cut = await money.take({ timeoutMs: 3_000 }).catch(() => undefined)
        if (cut === undefined) {
          await money.restore(last).then(
            () => world.reached('restored'),
            () => {},
          )
          continue
        }
        const parts = [...cut.states.values(), ...cut.inFlight.map(({ message }) => message)]
        if (parts.reduce((sum, cents) => sum + cents) !== 300) world.fail('money', String(parts))
        if (cut.inFlight.length > 0) world.reached('money in flight')
        last = cut
        cuts++
      }
    })
  }
}

it('CL-4: whole processes under faults conserve money in every cut', async () => {
  const seeds = seedBudget({ short: 4, long: 30 })
  const faults = [
    'kill',
    'pause',
    'machine-crash',
    'partition',
    'one-way-partition',
    'stream-break',
    'half-open',
    'slow-network',
  ] as const
  const report = await simulate({ faults, durationMs: 3_000, livenessMs: 300_000, seeds }, bank)
  expectClean(report, seeds / 2)
  expect(Object.keys(report.reached)).toEqual(
    expect.arrayContaining(['restored', 'money in flight']),
  )
})
