/** An index that follows a table. */
import { expect, it } from 'vitest'
import { searchIndex } from '../../../../src/features/search/search-index.ts'
import { tableChanges } from '../../../../src/features/table-changes/table-changes.ts'
import { documentsOf, first, inShop, second } from './fixture.ts'

it(
  'an index equals its table after edits during a fill, a kill, a deploy and a rollback',
  inShop(async ({ db, insert, follow, table, pass, below, stored }) => {
    insert(50)
    const slow = { afterRead: () => pass(below(700)) }
    let step = 0
    async function editFor(durationMs: number) {
      for (let ms = 0; ms < durationMs; ms += 250) {
        const id = 1 + below(60)
        if (++step % 3 === 0) db.exec(`DELETE FROM products WHERE id = ${id}`)
        else db.exec(`REPLACE INTO products VALUES (${id}, 'soap ${step}', 'b${step}', ${step})`)
        await pass(250)
      }
    }
    async function expectEqual({ index }, definition) {
      await index.ready()
      expect(await documentsOf(index)).toEqual(table(definition))
    }
    const killed = await follow(first, slow)
    await editFor(500)
    await killed.kill()
    const old = await follow(first, slow)
    await editFor(8_000)
    await expectEqual(old, first)

    const both = [await follow(second, slow), await follow(second, slow)]
    await editFor(2_000)
    await both[0].kill()
    await editFor(10_000)
    await expectEqual(both[1], second)
    await expectEqual(old, first)

    await old.node.stop()
    await editFor(2_000)
    await both[1].node.stop()
    await expectEqual(await follow(first, slow), first)
    expect(await stored()).toEqual(['', '@2.1', '@state'])
  }),
)

it(
  'the serving generation stays current while only the next deploy runs, and is repaired after a rollback',
  inShop(async ({ db, insert, follow, table, pass }) => {
    insert(30)
    const old = await follow(first)
    await old.index.ready()
    await old.node.stop()
    const next = await follow(second, { afterRead: (ids) => pass(ids.length > 2 ? 30_000 : 0) })
    db.exec("UPDATE products SET name = 'kelp' WHERE id = 1")
    await pass(5_000)
    expect([(await next.index.status()).serving, (await next.index.find('kelp')).total]).toEqual([
      1, 1,
    ])
    // The new `load` lacks this field.
    expect(await documentsOf(next.index, { where: { price: 1 } })).toEqual({
      1: { name: 'kelp', brand: 'b1', price: 1 },
    })
    await next.kill()
    const { index } = await follow(first)
    await index.ready()
    expect(await documentsOf(index)).toEqual(table(first))
  }),
)

it(
  'a slow load does not overwrite a later one, and a document from a fast clock does not outlast the row',
  inShop(async ({ db, insert, start, follow, table, pass }) => {
    insert(30)
    const manual = await start(first, { skewMs: 86_400_000 })
    for (const id of [3, 99]) await manual.index.set(id, { name: 'outdated' })
    await manual.node.stop()
    const { index } = await follow(first, { afterRead: (ids) => pass(ids.length > 2 ? 20_000 : 0) })
    await pass(2_000)
    db.exec('UPDATE products SET price = 7 WHERE id = 1; DELETE FROM products WHERE id = 2')
    await index.ready()
    expect(await documentsOf(index)).toEqual(table(first))
  }),
)

it(
  'a reset loads every row again, and removes those that are gone',
  inShop(async ({ db, insert, follow, table }) => {
    insert(3)
    const { index, changes } = await follow(second)
    await index.ready()
    db.exec(
      "UPDATE products SET name = 'kelp'; DELETE FROM products WHERE id = 2; DELETE FROM holdfast_change",
    )
    await changes.reset()
    await index.ready()
    expect(await documentsOf(index)).toEqual(table(second))
    await index.drop()
    await index.ready()
    expect(await documentsOf(index)).toEqual(table(second))
  }),
)

it(
  'an invalid row is counted and a failing one is retried, also after a restart, and neither stops the others',
  inShop(async ({ db, insert, follow, table, pass, named }) => {
    insert(40)
    let isBroken = false
    async function afterRead(ids) {
      if (isBroken && ids.includes('2')) throw new Error('no such brand')
      if (isBroken && ids.includes('3')) await pass(3_600_000)
    }
    const { index, kill } = await follow(first, { afterRead })
    await index.ready()
    const before = table(first)
    isBroken = true
    db.exec("UPDATE products SET price = iif(id = 1, 'free', 7)")
    await pass(3_000)
    expect((await index.status()).source.lagMs).toBeGreaterThan(2_000)
    await index.ready()
    const valid = { ...table(first), 1: before[1] }
    expect(await documentsOf(index)).toEqual({ ...valid, 2: before[2], 3: before[3] })
    expect(named('searchRowRejected')).toMatchObject([{ index: 'products', id: '1' }])
    expect(named('searchLoadFailed')[0]).toMatchObject({ id: '2', rows: 2 })
    expect((await index.status()).source.failedRows).toBeGreaterThan(0)
    await kill()
    isBroken = false
    const restarted = (await follow(first, { afterRead })).index
    await pass(8_000)
    expect(await documentsOf(restarted)).toEqual(valid)
    expect((await restarted.status()).source).toEqual({
      lagMs: 0,
      waitingChanges: 0,
      failedRows: 0,
      rejectedRows: 1,
    })
  }),
)

it(
  'a rebuild whose load always fails does not replace the serving generation',
  inShop(async ({ insert, follow, table, pass, named }) => {
    insert(3)
    const old = await follow(first)
    await old.index.ready()
    await old.node.stop()
    let isBroken = true
    const afterRead = async () => isBroken && Promise.reject(new Error('no such column'))
    const { index } = await follow(second, { afterRead })
    await expect(index.ready({ timeoutMs: 10_000 })).rejects.toMatchObject({
      outcome: 'not-applied',
    })
    expect([await documentsOf(index), named('searchRebuildRefused').length]).toEqual([
      table(first),
      1,
    ])
    isBroken = false
    await pass(27_000)
    expect(await documentsOf(index)).toEqual(table(second))
  }),
)

it(
  'a key of several columns is an id in JSON, and a wrong source is refused',
  inShop(async ({ insert, define }) => {
    insert(2)
    const { node } = define()
    const changes = tableChanges(node, 'products', { table: 'products', key: ['brand', 'id'] })
    const load = (ids) => new Map(ids.map((id) => [id, { name: JSON.parse(id)[0] }]))
    for (const source of [{ changes }, { changes: {}, load }, { changes, load: 1 }, changes])
      expect(() => searchIndex(node, 'products', { ...first, source })).toThrow(
        'source of the search index',
      )
    const index = searchIndex(node, 'products', { ...first, source: { changes, load } })
    await index.ready()
    expect(await documentsOf(index)).toEqual({
      '["b1","1"]': { name: 'b1' },
      '["b2","2"]': { name: 'b2' },
    })
  }),
)

it(
  'a search waits for the first fill or fails, unless it is partial, and does not wait for a later one',
  inShop(async ({ insert, follow, pass }) => {
    insert(1_200)
    const { index, changes } = await follow(first, { afterRead: () => pass(2_000) })
    await expect(index.find('', { timeoutMs: 2_000 })).rejects.toMatchObject({
      code: 'unavailable',
    })
    expect((await index.find('', { partial: true })).total).toBeLessThan(1_200)
    expect((await index.find('', { timeoutMs: 60_000 })).total).toBe(1_200)
    await changes.reset()
    await pass(3_000)
    expect((await index.status()).fill).toBeDefined()
    expect((await index.find('', { timeoutMs: 500 })).total).toBe(1_200)
  }),
)
