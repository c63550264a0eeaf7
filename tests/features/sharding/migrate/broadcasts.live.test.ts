/** Interrupted migrations and broadcasts. `broadcasts.long.test.ts` has the rarer cases. */

import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { engineSuiteWith } from '../../../../src/api/testing/engines.ts'
import { rowsOf, startServer } from '../pool/fixture.ts'
import { intercepted } from './empty-shop.ts'
import { addProduct, openFavorites, unknown } from './favorites.ts'

const replacement = `${addProduct(3)}; UPDATE users SET favorite = 3; DELETE FROM products WHERE id = 1`

function interruptionCases(open) {
  it('copies nothing into a database that lacks an interrupted migration', async () => {
    const { shop, interrupted, expectRows } = await open()
    await expect(interrupted().migrate(replacement, { id: 'x' })).rejects.toMatchObject(unknown)
    await expect(shop.broadcast((tx) => tx.query(addProduct(4)))).rejects.toMatchObject({
      outcome: 'not-applied',
      message: expect.stringContaining('"b" lacks an interrupted migration'),
    })
    await shop.migrate(replacement, { id: 'x' })
    await shop.pool().query(addProduct(4))
    await expectRows([2, 3, 4])
  })

  it('ignores the copy of a broadcast that arrives after a migration', async () => {
    const { shop, interrupted, expectRows } = await open()
    await interrupted(() => shop.migrate(replacement))
      .pool()
      .query(addProduct(4))
    await expectRows([2, 3, 4])
  })

  it('completes an interrupted copy before the next migration or broadcast', async () => {
    const { shop, interrupted, expectRows } = await open()
    const pool = interrupted().pool()
    await expect(pool.query(addProduct(3))).rejects.toMatchObject(unknown)
    await shop.migrate('UPDATE users SET favorite = (SELECT max(id) FROM products)')
    await expect(pool.query('DELETE FROM products WHERE id = 3')).rejects.toMatchObject(unknown)
    await shop.pool().query(addProduct(3))
    await expectRows([1, 2, 3], [])
  })

  it('does not cascade the deletions of a discarded migration', async () => {
    const { shop, real, interrupted } = await open()
    const users = await rowsOf(real.b, 'SELECT * FROM users')
    await expect(interrupted().migrate(replacement)).rejects.toMatchObject(unknown)
    await shop.migrate('', { discardUnfinished: true })
    await shop.pool().query(addProduct(4))
    await expect(shop.broadcast(() => {})).rejects.toThrow(/would cascade to users/)
    expect(await rowsOf(real.b, 'SELECT * FROM users')).toEqual(users)
  })

  it('completes the copy of a broadcast that commits while the next one begins', async () => {
    const { open: another, interrupted, expectRows } = await open()
    let first = () => interrupted().pool().query('DELETE FROM products WHERE id = 1')
    const around = async (_, text, send) => {
      if (first && /holdfast_shard.*FOR UPDATE/.test(text)) {
        await expect(first()).rejects.toMatchObject(unknown)
        first = undefined
      }
      return send()
    }
    await another(['a', 'b'], intercepted(around)).shop.pool().query(addProduct(1))
    await expectRows([1, 2], [])
  })

  it('takes the newest copy after the source was restored', async () => {
    const { shop, real, expectRows } = await open()
    await shop.pool().query(addProduct(3))
    await real.a.query('DELETE FROM products WHERE id = 3')
    await real.a.query(
      "UPDATE holdfast_shard SET version = version - 1 WHERE scope LIKE '% broadcast'",
    )
    await shop.migrate(addProduct(4))
    await expectRows([1, 2, 3, 4])
  })
}

for (const engine of ['postgres', 'mysql', 'mariadb'] as const) {
  engineSuiteWith(describe)(engine, `broadcast tables in migrations on ${engine}`, () => {
    let server: Awaited<ReturnType<typeof startServer>>
    beforeAll(async () => {
      server = await startServer(engine)
    })
    afterAll(() => server?.stop())
    const open = (isStarted?: boolean) => openFavorites(engine, server.url, isStarted)
    interruptionCases(open)
  })
}
