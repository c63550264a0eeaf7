/** Two-phase commit in virtual time: the recovery scan and the last resource. The crash matrix is with the scenarios. */
import { expect, it } from 'vitest'
import { postgres } from '../../../../src/api/drivers/postgres.ts'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { threePhaseCommit, twoPhaseCommit } from '../../../../src/api/transactions.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import type { SyncSqlite } from '../../../../src/core/runtime/sqlite/sqlite.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { banksOf, faultInBooks, transfers } from '../../../scenarios/commit/transfers.sim.ts'

it(
  'TP-3, TP-5: the scan measures what is in doubt, and finishes it as the log says',
  withNode(async ({ another, world }) => {
    const ages: number[] = []
    const node = another({
      observe: [{ measure: (name, ms) => name === 'inDoubtAgeMs' && ages.push(ms) }],
    })
    const banks = banksOf(world)
    const { model } = banks[1]
    const transfer = transfers(node, 'two-phase', banks, async (label) => {
      if (label === 'before target finish' && world.nowMs() < 900_000) throw new Error('no rights')
    })
    const id = 'a label ends at the first space'
    await transfer.begin({ id }, { id })
    await sleep(node.runtime.timers, 800_000)
    expect(Math.max(...ages)).toBeGreaterThan(790_000)
    expect(await transfer.skip(id)).toBe(true)
    const [own = ''] = model.prepared.keys()
    const unknown = [own.replace(/-1-01$/, '-9-01'), 'of-others-1']
    for (const key of unknown) {
      model.prepared.set(key, { id: { key, label: 'a' }, bookings: [{ id, cents: 1 }] })
    }
    await sleep(node.runtime.timers, 110_000)
    expect([...model.prepared.keys()]).toEqual(unknown)
    model.prepared.clear()
    expect(faultInBooks(banks, id, 'committed')).toBeUndefined()
    await node.stop()
  }),
)

it(
  'only the file that had the last step tells the decision',
  withNode(async ({ node, another, world }) => {
    const banks = banksOf(world)
    const [first, stranger] = [another(), another()]
    const transfer = transfers(first, 'last-resource', banks, async (label) => {
      if (label === 'after target commit')
        banks[1].file.exec('ALTER TABLE holdfast_branch RENAME TO away')
    })
    await transfer.begin({ id: 't' }, { id: 't' })
    await sleep(node.runtime.timers, 1_000)
    await first.stop()
    const wrong = transfers(stranger, 'last-resource', [banks[0], banksOf(world)[1]])
    await stranger.start()
    await sleep(node.runtime.timers, 10_000)
    expect((await wrong.find('t'))?.steps[1]?.error).toContain('another SQLite file')
    await stranger.stop()
    banks[1].file.exec('ALTER TABLE away RENAME TO holdfast_branch')
    const end = await transfers(node, 'last-resource', banks).run({ id: 't' }, { id: 't' })
    expect(end).toEqual({ status: 'committed', results: { source: 1, target: 1 } })
    expect(faultInBooks(banks, 't', 'committed')).toBeUndefined()
  }),
)

it(
  'TP-8: what cannot take part is refused by name',
  withNode(async ({ node, world }) => {
    const [{ model, file }] = banksOf(world)
    const server = { database: model.database(async () => {}), run: () => 1 }
    const last = { database: sqlite(file as unknown as SyncSqlite), run: () => Symbol() }
    const two = twoPhaseCommit(node, 'two', { version: 1 }).step('a', server)
    expect(() => two.step('b', server)).toThrow('one step for each database')
    expect(() => two.step('b', { ...last, run: async () => 1 })).toThrow(
      'expected synchronous work',
    )
    expect(() => two.step('b', { ...last, database: sqlite('/a.db') as never })).toThrow(
      'sqlite(connection)',
    )
    expect(() => two.step('b', { ...last, database: postgres({ unsafe() {} } as never) })).toThrow(
      'a pool of pg',
    )
    expect(() => two.step('b', last).step('c', last)).toThrow('as the last step')
    expect(await two.run(1)).toEqual({
      status: 'rolled-back',
      reason: expect.stringMatching(/^step "b" failed: .* cannot be stored/),
    })
    const three = threePhaseCommit(node, 'three', { version: 1, network: 'never-splits' })
    expect(() => three.step('a', last)).toThrow('without prepared transactions')
  }),
)

it(
  'TP-1: a log that can forget a decision is refused',
  withNode(
    async ({ node, world }) => {
      transfers(node, 'two-phase', banksOf(world))
      await expect(node.start()).rejects.toThrow('need records that are never forgotten')
    },
    { records: sqlite('/relaxed.db', { durability: 'relaxed' }) },
  ),
)

it(
  'the note of the last resource outlives a transaction that stays prepared for months',
  withNode(async ({ node, world }) => {
    const banks = banksOf(world)
    const forgotten: number[] = []
    const key = `hf-${'0'.repeat(16)}-${(node.runtime.clock.wallMs() - 90 * 86_400_000).toString(36)}-a-1-0`
    banks[0].model.prepared.set(key, { id: { key, label: 'a' }, bookings: [] })
    const last = sqlite(banks[1].file as unknown as SyncSqlite)
    const branches = (runtime) => ({
      ...last.branches(runtime),
      forget: async (ms) => void forgotten.push(ms),
    })
    twoPhaseCommit(node, 'two', { version: 1 })
      .step('a', { database: banks[0].model.database(async () => {}), run() {} })
      .step('b', { database: { branches }, run() {} })
    await node.start()
    await sleep(node.runtime.timers, 1_000)
    expect(forgotten[0]).toBeLessThan(node.runtime.clock.wallMs() - 90 * 86_400_000)
  }),
)
