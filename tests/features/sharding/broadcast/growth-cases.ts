/** Broadcasts while their source is retired, and the state of a session that the row log must leave alone. */
import { setTimeout } from 'node:timers/promises'
import { expect, it } from 'vitest'
import { byHash } from '../../../../src/api/data.ts'
import type { Fixture } from '../fixture.ts'
import { committed, countIn, hasState, hooked, moving } from '../resharding/moving.ts'
import { serial } from './shop.ts'

export function growthCases(fixture: Fixture): void {
  const { engine } = fixture
  const schema = [
    `CREATE TABLE orders (id ${serial(engine)}, tenant INT NOT NULL)`,
    `CREATE TABLE plans (id ${serial(engine)}, price INT)`,
  ]
  const options = { placement: byHash({ buckets: 1 }), broadcast: ['plans'] }

  it.runIf(engine !== 'sqlite')('SH-4: retires the source under steady broadcasts', async () => {
    const { b, start } = await moving(fixture, { orders: 'tenant' }, schema)
    const shop = await start(options)
    const pool = shop.pool()
    let isMoving = true
    let written = 0
    const writers = [1, 2].map(async () => {
      for (; isMoving; written++) {
        await pool.query('INSERT INTO plans (price) VALUES (1)')
        await setTimeout(5)
      }
    })
    const moved = shop.run(15_000).finally(() => {
      isMoving = false
    })
    const [end] = await Promise.all([moved, ...writers])
    expect(end).toEqual(committed)
    expect(await countIn(b, 'plans')).toBe(written)
  })

  it.runIf(engine === 'postgres')('SH-4: logging a row keeps lastval()', async () => {
    const restarts = ['orders', 'plans'].map((name) => `ALTER SEQUENCE ${name}_id_seq RESTART 700`)
    const { a, b, start } = await moving(fixture, { orders: 'tenant' }, [...schema, ...restarts])
    async function insert(text: string): Promise<string> {
      const client = await shop.pool().connect()
      try {
        await client.query('BEGIN')
        await client.query(text)
        return (await client.query('SELECT lastval()')).rows[0].lastval
      } finally {
        await client.query('COMMIT').finally(() => client.release())
      }
    }
    let whileMoving: Promise<string> | undefined
    async function insertOnce(): Promise<void> {
      if (!(await hasState(a, 'leaving'))) return
      whileMoving ??= insert('INSERT INTO orders (tenant) VALUES (1)')
      await whileMoving
    }
    const shop = await start({ ...options, moverDatabases: { a, b: hooked(b, insertOnce) } })
    expect(await insert('INSERT INTO plans (price) VALUES (1)')).toBe('700')
    expect(await shop.run(15_000)).toEqual(committed)
    expect(await whileMoving).toBe('700')
  })
}
