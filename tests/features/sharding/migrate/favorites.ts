/** A shop whose sharded rows depend on a broadcast table. */
import { expect, onTestFinished } from 'vitest'
import { range, rowsOf } from '../pool/fixture.ts'
import { emptyShop, intercepted, schema } from './empty-shop.ts'

/** All eight users have product 1 as their favorite, and are deleted with it. */
export async function openFavorites(engine, url, isStarted = true) {
  const opened = await emptyShop(engine, url)
  const { shop, node, real, open } = opened
  await shop.migrate(`${schema}; DELETE FROM orders;
    ALTER TABLE users ADD favorite int DEFAULT 1, ADD FOREIGN KEY (favorite) REFERENCES products (id) ON DELETE CASCADE`)
  // Without a started node, nothing completes copies in the background.
  if (isStarted) await node.start().then(() => node.stop())
  // This too moves the rows of the first migration to their databases.
  else await shop.each(() => {})
  const ids = async (name, table) =>
    (await rowsOf(real[name], `SELECT id FROM ${table} ORDER BY id`)).map(({ id }) => id)
  async function expectRows(products, users = range(8)) {
    expect([await ids('a', 'products'), await ids('b', 'products')]).toEqual([products, products])
    expect([...(await ids('a', 'users')), ...(await ids('b', 'users'))].sort()).toEqual(users)
  }
  /** A process that runs `interrupt` before its first statement in "b" after "a" has committed a write of products. A broadcast first loses its open transaction there. */
  function interrupted(interrupt = () => Promise.reject(new Error('connection reset'))) {
    let phase = 'idle'
    let isCopyOpen = false
    const around = async (name, text, send) => {
      if (name === 'a' && /^\s*(INSERT INTO|DELETE FROM) .?products/.test(text)) phase = 'written'
      if (name === 'a' && phase === 'written' && /^COMMIT/.test(text)) phase = 'committed'
      if (name === 'a' && text.includes('LEFT JOIN holdfast_shard_row')) isCopyOpen = true
      if (name === 'b' && phase === 'committed' && isCopyOpen) {
        isCopyOpen = false
        throw new Error('connection reset')
      }
      if (name === 'b' && phase === 'committed') {
        phase = 'idle'
        await interrupt()
      }
      return send()
    }
    return open(['a', 'b'], intercepted(around)).shop
  }
  return { ...opened, ...open(), expectRows, interrupted }
}

export const unknown = { outcome: 'unknown' }
export const addProduct = (id) => `INSERT INTO products (id) VALUES (${id})`

export async function connect(pool) {
  const connection = await (pool.getConnection?.() ?? pool.connect())
  onTestFinished(() => connection.release())
  return connection
}
