/** Deploys whose `load`, table or key is wrong. */
import { expect, it } from 'vitest'
import { documentsOf, first, inShop, second } from './fixture.ts'

const spoiling = (isSpoiled) => ({
  entryOf: (id, row) => [id, isSpoiled(id) ? { ...row, name: {} } : row],
})

it(
  'a rebuild that rejects many rows is refused, and a corrected deploy completes it at once',
  inShop(async ({ insert, follow, table, pass, named }) => {
    insert(20)
    await (await follow(first)).index.ready()
    const faulty = await follow(
      second,
      spoiling((id) => id > 12),
    )
    await pass(5_000)
    expect(await faulty.index.status()).toMatchObject({
      serving: 1,
      fill: { isRefused: true },
      source: { rejectedRows: 8 },
    })
    // One bad row does not hold it up.
    const { index } = await follow(
      second,
      spoiling((id) => id === 20),
    )
    await index.ready({ timeoutMs: 4_000 })
    const { 20: _, ...valid } = table(second)
    expect(await documentsOf(index)).toEqual(valid)
    expect((await index.status()).source.rejectedRows).toBe(1)
    expect(named('searchRebuildRefused')).toMatchObject([{ generation: 2, rows: 8, total: 20 }])
  }),
)

it(
  'a faulty load and a reset leave the documents, and the next deploy loads the rejected rows',
  inShop(async ({ db, insert, follow, table, pass }) => {
    insert(5)
    let isFaulty = false
    const faulty = await follow(
      first,
      spoiling(() => isFaulty),
    )
    await faulty.index.ready()
    const before = table(first)
    isFaulty = true
    db.exec('UPDATE products SET price = 9')
    await faulty.changes.reset()
    await faulty.index.ready()
    expect(await documentsOf(faulty.index)).toEqual(before)
    db.exec('DELETE FROM products WHERE id = 1')
    await faulty.index.ready()
    expect((await faulty.index.status()).source.rejectedRows).toBe(4)
    const { index } = await follow(first)
    await pass(2_000)
    await faulty.node.stop()
    await pass(3_000)
    expect(await documentsOf(index)).toEqual(table(first))
    expect((await index.status()).source.rejectedRows).toBe(0)
  }),
)

it(
  'a row whose load throws does not hold up the others of its page',
  inShop(async ({ insert, follow }) => {
    insert(60)
    const afterRead = async (ids) => ids.includes('7') && Promise.reject(new Error('no brand'))
    const { index } = await follow(first, { afterRead })
    await index.ready({ timeoutMs: 2_000 })
    expect([(await index.find('')).total, (await index.status()).source.failedRows]).toEqual([
      59, 1,
    ])
  }),
)

it(
  'an id may have padding, and another that was not asked for removes no document',
  inShop(async ({ insert, follow, table, pass, named }) => {
    insert(3)
    const padded = await follow(first, { entryOf: (id, row) => [`${id}   `, row] })
    await padded.index.ready()
    expect([await documentsOf(padded.index), named('searchLoadFailed')]).toEqual([table(first), []])
    const { index } = await follow(second, { entryOf: (id, row) => [`S${id}`, row] })
    await pass(4_000)
    expect(named('searchLoadFailed')[0].error).toContain('not asked for')
    expect((await index.status()).serving).toBe(1)
  }),
)

it(
  'a load with other ids keeps the documents of changed rows, while deleted rows still go',
  inShop(async ({ db, insert, follow, table, pass }) => {
    insert(3)
    let isFaulty = false
    const entryOf = (id, row) => [isFaulty && id === 1 ? 'S1' : id, row]
    const { index } = await follow(first, { entryOf })
    await index.ready()
    isFaulty = true
    db.exec('UPDATE products SET id = id; DELETE FROM products WHERE id = 2')
    await pass(4_000)
    expect(await documentsOf(index)).toEqual(table(first))
    expect((await index.status()).source.failedRows).toBe(1)
  }),
)

it(
  'another key refills the index in a deploy, a rollback, and when its process is gone',
  inShop(async ({ db, insert, follow, pass }) => {
    insert(2)
    const idsOf = async ({ index }) => {
      await index.ready()
      return Object.keys(await documentsOf(index))
    }
    for (const [key, ids] of Object.entries({ id: ['1', '2'], brand: ['b1', 'b2'] })) {
      const deployed = await follow(first, { key })
      expect(await idsOf(deployed)).toEqual(ids)
      await deployed.node.stop()
    }
    const old = await follow(first)
    expect(await idsOf(old)).toEqual(['1', '2'])
    const beside = await follow(first, { key: 'brand' })
    await pass(3_000)
    db.exec("INSERT INTO products VALUES (3, 'soap', 'b3', 3)")
    await pass(1_000)
    expect(await idsOf(beside)).toEqual(['b1', 'b2', 'b3'])
    await beside.kill()
    expect(await idsOf(old)).toEqual(['1', '2', '3'])
  }),
)

it(
  'a generation with another key writes nothing to the previous one, and reports that',
  inShop(async ({ db, insert, follow, table, pass, named }) => {
    insert(3)
    const old = await follow(first)
    await old.index.ready()
    await old.node.stop()
    const before = table(first)
    const afterRead = (ids) => pass(ids.length > 2 ? 30_000 : 0)
    const { index } = await follow(second, { key: 'brand', afterRead })
    db.exec("UPDATE products SET name = 'kelp' WHERE id = 1")
    await pass(3_000)
    expect(await documentsOf(index)).toEqual(before)
    expect(named('searchGenerationUnfollowed')).toMatchObject([{ generation: 1 }])
  }),
)
