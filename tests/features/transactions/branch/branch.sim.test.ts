/** A branch and its caller in one process. */
import { expect, it, vi } from 'vitest'
import { z } from 'zod'
import { sleep } from '../../../../src/api/runtime.ts'
import { client, procedure, serve, service } from '../../../../src/api/services.ts'
import {
  type BranchCall,
  type BranchResponse,
  branch,
  participant,
  remoteBranch,
} from '../../../../src/api/transactions.ts'
import { refuse } from '../../../../src/core/errors/errors.ts'
import { sqliteDatabase } from '../../../../src/drivers/sqlite/sql-database.ts'
import { createScan } from '../../../../src/features/transactions/branch/xa.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { caller, shelf } from './fixture.ts'

const [done, refused] = [{ status: 'done' }, { status: 'refused' }]
const stock = service('stock', {
  procedures: { reserve: procedure<BranchCall<number>, BranchResponse<{ units: number }>>() },
})

for (const transport of ['local', 'rpc']) {
  it(
    `applies each operation once, in any order: ${transport}`,
    withNode(async ({ node }) => {
      const { reserve, read, move } = shelf(node)
      serve(node, stock, { reserve: reserve.rpc })
      await node.start()
      const remote =
        transport === 'local'
          ? remoteBranch(reserve)
          : remoteBranch(client(node, stock, { timeoutMs: 1_000 }).reserve)
      expect(remote.addressOf('tcc', 'try')).toContain('reserve')
      const send = caller(node, remote)
      for (const _ of [1, 2]) {
        expect(await send('try', 'a', 3)).toEqual({ ...done, result: { units: 3 } })
        expect(await send('confirm', 'a', 3)).toEqual(done)
        await send('try', 'b', 2)
        expect(await send('cancel', 'b', 2)).toEqual(done)
        expect(await send('cancel', 'c', 1)).toEqual(done)
        expect(await send('try', 'c', 1)).toMatchObject(refused)
        expect(await send('confirm', 'c', 1)).toMatchObject(refused)
        expect(await send('cancel', 'a', 3)).toMatchObject(refused)
        expect(await send('try', 'd', 8)).toEqual({ ...refused, reason: 'sold out', isFinal: true })
        move(10)
      }
      expect(read()).toEqual([27, 3])
    }),
  )
}

it(
  'cancels a rejected input only if nothing was applied',
  withNode(async ({ node }) => {
    const { reserve, read } = shelf(node)
    const send = caller(node, remoteBranch(reserve))
    expect(await send('try', 'a', 'x')).toMatchObject(refused)
    expect(await send('cancel', 'a', 'x')).toEqual(done)
    expect(await send('try', 'a', 1)).toMatchObject(refused)
    await send('try', 'b', 1)
    expect(await send('try', 'b', 'x')).toMatchObject(done)
    await expect(send('cancel', 'b', 'x')).rejects.toThrow('schema')
    await send('cancel', 'b', 1)
    expect(read()).toEqual([10, 0])
  }),
)

it(
  'redrives a refused message, and cleans up once after a failed action',
  withNode(async ({ node }) => {
    const { database, read, move } = shelf(node)
    const ifNotApplied = vi.fn()
    let failure: Error | undefined = new Error('down')
    const run = () => {
      move(-1)
      if (failure) throw failure
    }
    const remote = remoteBranch(
      branch(node, 'take', { database, run, compensate: () => move(1), ifNotApplied }),
    )
    const [step, message] = [caller(node, remote, 'saga'), caller(node, remote, 'msg')]
    await expect(step('action', 'a')).rejects.toMatchObject({ outcome: 'unknown' })
    for (const _ of [1, 2]) await step('compensate', 'a')
    expect(ifNotApplied).toHaveBeenCalledOnce()
    failure = refuse('not yet')
    expect(await message('action', 'm')).toMatchObject(refused)
    failure = undefined
    for (const _ of [1, 2]) expect(await message('action', 'm')).toEqual(done)
    expect(read()).toEqual([9, 0])
  }),
)

it(
  'rejects a definition that cannot work',
  withNode(async ({ node }) => {
    const { database } = shelf(node)
    expect(() => branch(node, 'a', { database, try() {} })).toThrow('{ try, confirm, cancel }')
    expect(() => branch(node, 'a', { database, async run() {} })).toThrow('synchronous')
    expect(() => branch(node, 'a', { database, prepare() {} })).toThrow('cannot prepare')
    expect(() => remoteBranch('stock/reserve')).toThrow('absolute')
  }),
)

it(
  'a participant rejects an id twice in one transaction, reports a repeat in another, and keeps the default of a parameter',
  withNode(async ({ node }) => {
    const { database, move, read } = shelf(node)
    const event = vi.spyOn(node.observer, 'event')
    const once = participant(node, 'lines')
    const applyAll = (ids) =>
      database.transaction((tx) => ids.map((id) => once.apply(tx, id, () => 5)))
    await expect(applyAll(['a', 'b', 'a'])).rejects.toThrow('twice in one transaction')
    await applyAll(['a'])
    expect(event).not.toHaveBeenCalledWith('effectSkipped', expect.anything())
    await applyAll(['b', 'a'])
    expect(event).toHaveBeenCalledWith('effectSkipped', { name: 'lines', id: 'a' })
    const giveBack = (units = 1) => move(units)
    await database.transaction((tx) => once.undo(tx, 'a', giveBack))
    expect(read()).toEqual([11, 0])
  }),
)

it(
  'reports its own branches that stay prepared, and keeps the markers meanwhile',
  withNode(async ({ node }) => {
    const event = vi.spyOn(node.observer, 'event')
    let keys = ['own-1', 'own-2', 'other']
    const store = {
      prepared: async () => keys.map((key) => ({ key, label: 'l' })),
      forget: vi.fn(),
    }
    const scan = createScan(node, 'x', store, 'own-', 1)
    await sleep(node.runtime.timers, await scan())
    keys = ['own-1', 'own-3', 'other']
    await scan()
    expect(event.mock.calls.filter(([name]) => name === 'branchStillPrepared')).toMatchObject([
      [expect.anything(), { branch: 'own-1:l' }],
    ])
    expect(store.forget).not.toHaveBeenCalled()
    keys = []
    await scan()
    expect(store.forget).toHaveBeenCalled()
  }),
)

it(
  'runs the statements that handlers return on a sqliteDatabase',
  withNode(async ({ node }) => {
    const migrations = ['CREATE TABLE shelf (free INTEGER); INSERT INTO shelf VALUES (3)']
    const database = await sqliteDatabase(node, { path: '/shelf.db', migrations })
    const run = (units: number) => [
      { sql: 'UPDATE shelf SET free = free - ?1 WHERE free >= ?1', parameters: [units], expect: 1 },
    ]
    const take = branch(node, 'take', {
      database,
      input: z.number(),
      run,
      compensate: (units) => run(-units),
    })
    const send = caller(node, remoteBranch(take), 'saga')
    for (const _ of [1, 2]) expect(await send('action', 'a', 3)).toEqual(done)
    await expect(send('compensate', 'a', 'x')).rejects.toThrow('schema')
    for (const _ of [1, 2]) await send('compensate', 'a', 3)
    await send('compensate', 'b', 'x')
    expect(await send('action', 'b', 1)).toMatchObject(refused)
    expect(await send('action', 'c', 4)).toMatchObject({
      ...refused,
      reason: expect.stringContaining('statement 0 did not affect'),
    })
    expect(await send('action', 'd', 3)).toEqual(done)

    const nothing = branch(node, 'nothing', { database, run: () => [] })
    const sendEmpty = caller(node, remoteBranch(nothing), 'saga')
    for (const operation of ['action', 'action', 'compensate', 'compensate'])
      expect(await sendEmpty(operation, 'a', 1)).toEqual(done)
    expect(await sendEmpty('action', 'a', 1)).toMatchObject(refused)
  }),
)
