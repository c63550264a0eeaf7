/** A move takes events, audit logs and search indexes, and never replaces newer ones by older. */
import { aggregate, searchIndex } from 'holdfast/data'
import { test } from 'vitest'
import { run } from './shop.ts'
import { addressIn, move, storeFactory, suiteOn, withNode } from './stores.ts'
import { movesTables, withBank } from './table-cases.ts'

const newStore = storeFactory()

/** Adds to a balance, and writes a document for each deposit. @returns the balance and the number of documents. */
const deposit = (store, cents, options?) =>
  withNode(
    store,
    async (node) => {
      const accounts = aggregate(node, 'account', { initial: 0, apply: (sum, one) => sum + one })
      const notes = searchIndex(node, 'notes', { fields: { text: 'text' } })
      await accounts.run('ann', () => [cents])
      await notes.set(`${cents}`, { text: 'paid' })
      return [await accounts.get('ann'), (await notes.find('paid')).total]
    },
    options,
  )

suiteOn(['postgres'], 'holdfast move', () => {
  for (const [from, to] of [
    ['sqlite', 'postgres'],
    ['postgres', 'sqlite'],
  ] as const) {
    test(`takes events, audit logs and indexes from ${from} to ${to}`, async ({ expect }) =>
      movesTables(expect, await newStore(from), await newStore(to)))
  }

  for (const [events, readModels] of [
    ['sqlite', 'postgres'],
    ['postgres', 'sqlite'],
  ] as const) {
    test(`continues projections that already write into the target on ${readModels}`, async ({
      expect,
    }) => {
      const [from, to] = [await newStore(events), await newStore(readModels)]
      await withNode(to, (node) => node.port('database'))
      const lend =
        (cents) =>
        async ({ accounts, loans, follow }) => {
          const first = await accounts.run('ann', () => [cents])
          const { position } = await loans.run('ann', () => [cents])
          const { lines, count, fresh } = await follow()
          await Promise.all([
            lines.wait(first.position),
            lines.wait(position),
            count.wait(position),
          ])
          expect(fresh).toEqual({ lines: [cents, cents], count: [cents] })
        }
      await withBank(from, lend(1), to)
      await move(from, to)
      await withBank(to, lend(2))
    })
  }

  test('keeps a key parked while the read model is rebuilt', async ({ expect }) => {
    const [from, to] = [await newStore('sqlite'), await newStore('postgres-schema')]
    await withBank(from, async ({ accounts, follow }) => {
      const { lines } = await follow()
      await lines.wait((await accounts.run('ann', () => [1])).position)
      await lines.park('ann', { aggregate: 'account' })
      await accounts.run('ann', () => [2])
      await lines.wait((await accounts.run('bob', () => [4])).position)
    })
    await move(from, to)
    await withBank(to, async ({ accounts, follow }) => {
      const { lines, fresh } = await follow()
      await lines.wait((await accounts.run('bob', () => [8])).position)
      expect(await lines.parked()).toMatchObject([{ key: 'ann' }])
      await lines.resume('ann', { aggregate: 'account' })
      expect(fresh.lines).toEqual([8, 2])
    })
  })

  test('refuses another history in the target, unless told to replace it', async ({ expect }) => {
    const [from, to] = [await newStore('sqlite'), await newStore('sqlite')]
    await deposit(from, 1)
    await deposit(to, 2)
    await expect(move(from, to)).rejects.toThrow('documents in the search indexes (notes)')
    await withNode(to, async (node) => (await node.port('search')).drop('notes'))
    await expect(move(from, to)).rejects.toThrow('another history of the aggregate "account"')
    expect(await deposit(to, 4)).toEqual([6, 1])
    await move(from, to, { replace: true })
    expect(await deposit(to, 8)).toEqual([9, 2])
  })

  for (const hasStayed of [false, true]) {
    test(`goes back with the newest data, which is in the ${hasStayed ? 'old' : 'new'} store`, async ({
      expect,
    }) => {
      const [from, to] = [await newStore('sqlite'), await newStore('sqlite')]
      await deposit(from, 1)
      await move(from, to)
      const { driver } = await addressIn(hasStayed ? from : to)
      await deposit(to, 2, { database: driver, search: driver })
      await move(to, from, { replace: true })
      expect(await deposit(from, 4)).toEqual([7, 3])
    })
  }

  test('leaves an audit log broken whose entries were deleted', async ({ expect }) => {
    const [from, to] = [await newStore('sqlite'), await newStore('sqlite')]
    await withBank(from, async ({ node, append }) => {
      await append({ by: 'ada' })
      await run(node, 'DELETE FROM holdfast_audit')
    })
    await move(from, to)
    await withBank(to, async ({ audit }) =>
      expect(await audit.verify()).toEqual({ entries: 0, brokenAt: 1 }),
    )
  })
})
