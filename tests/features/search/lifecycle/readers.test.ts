/** A worker has `source`, and web processes only search. */
import { expect, it } from 'vitest'
import { documentsOf, first, inShop, second } from './fixture.ts'

it(
  'a reader stays current when the worker is deployed first, and rolled back',
  inShop(async ({ db, insert, follow, start, table, pass, named }) => {
    insert(5)
    const old = await follow(first)
    await old.index.ready()
    const web = await start(first)
    await old.node.stop()
    const next = await follow(second)
    await next.index.ready()
    await pass(2_000)
    db.exec('DELETE FROM products WHERE id = 1')
    await pass(6_000)
    expect(await documentsOf(web.index)).toEqual(table(second))
    await expect(web.index.find('', { sort: { price: 'asc' } })).rejects.toThrow(
      'serve generation 2, which lacks it',
    )
    await next.node.stop()
    await follow(first)
    db.exec('DELETE FROM products WHERE id = 2')
    await pass(12_000)
    expect(await documentsOf(web.index)).toEqual(table(first))
    expect(named('searchGenerationUnfollowed')).toEqual([])
  }),
)

it(
  'a reader that is deployed first builds nothing, and waits for the generation of the worker',
  inShop(async ({ db, insert, follow, start, table, pass, stored }) => {
    insert(5)
    const old = await follow(first)
    await old.index.ready()
    const web = await start(second)
    await expect(web.index.ready({ timeoutMs: 4_000 })).rejects.toThrow('did not end')
    db.exec('DELETE FROM products WHERE id = 1')
    await pass(1_000)
    expect([await documentsOf(web.index), await stored()]).toEqual([table(first), ['', '@state']])
    await follow(second)
    await web.index.ready()
    for (let step = 0; step < 10; step++) {
      await pass(1_000)
      expect((await web.index.status()).serving).toBe(2)
    }
    expect(await documentsOf(web.index)).toEqual(table(second))
  }),
)

it(
  'a reader that created the index leaves its generation, and warns when the worker is gone',
  inShop(async ({ insert, follow, start, table, pass, named }) => {
    insert(5)
    const web = await start(second)
    await web.index.ready()
    const worker = await follow(first)
    await pass(16_000)
    expect(await documentsOf(web.index)).toEqual(table(first))
    await worker.node.stop()
    await pass(70_000)
    expect(named('searchGenerationUnfollowed')).toMatchObject([{ generation: 1 }])
  }),
)
