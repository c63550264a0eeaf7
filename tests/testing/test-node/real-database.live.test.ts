/** A test node whose `database` is a server. */
import { createPool } from 'mysql2/promise'
import pg from 'pg'
import { test } from 'vitest'
import { aggregate, cache, projection, tableChanges } from '../../../src/api/data.ts'
import { mysql } from '../../../src/api/drivers/mysql.ts'
import { postgres } from '../../../src/api/drivers/postgres.ts'
import { job } from '../../../src/api/jobs.ts'
import { outbox, queue } from '../../../src/api/messaging.ts'
import { testNode } from '../../../src/api/testing.ts'
import { checkServer } from '../../../src/tools/cli/doctor/server.ts'
import { storeFactory, suiteOn } from '../../tools/move/stores.ts'

const newStore = storeFactory()
const engines = {
  postgres(url: string) {
    const pool = new pg.Pool({ connectionString: url })
    return { pool, database: postgres(pool), connect: () => pool.connect() }
  },
  mysql(url: string) {
    const pool = createPool(url)
    return { pool, database: mysql(pool), connect: () => pool.getConnection() }
  },
}

for (const engine of ['postgres', 'mysql'] as const) {
  suiteOn([engine], `a test node on ${engine}`, () => {
    test('advance waits for a transaction of the driver', async ({ expect }) => {
      const { pool, database } = engines[engine]((await newStore(engine)).store)
      const node = testNode({ database })
      await node.start()
      let hasEnded = false
      const sleeping = database
        .transaction((tx) => tx.query(`SELECT ${engine === 'mysql' ? 'sleep' : 'pg_sleep'}(0.5)`))
        .then(() => {
          hasEnded = true
        })
      await node.advance(60_000)
      expect(hasEnded).toBe(true)
      await sleeping
      await node.stop()
      await pool.end()
    })

    test('advance waits for relays, followers and projections', async ({ expect }) => {
      const { pool, database, connect } = engines[engine]((await newStore(engine)).store)
      await pool.query('CREATE TABLE product (sku varchar(20) PRIMARY KEY)')
      const seen: string[] = []
      const failures: string[] = []
      const event = (name, fields) =>
        void (fields?.error && failures.push(`${name} ${fields.error}`))
      const node = testNode({ database, observe: [{ event }] })
      const expire = job(node, 'expire')
      expire.consume((round) => void seen.push(`job ${round}`))
      const [events, mail] = [outbox(node, 'events'), queue(node, 'mail')]
      mail.consume((round) => void seen.push(`message ${round}`), { concurrency: 1 })
      const changes = tableChanges(node, 'products', { table: 'product', key: 'sku' })
      let stock = 'none'
      const load = async () => stock
      const products = cache(node, 'products', { freshMs: 86_400_000, follows: [changes], load })
      const orders = aggregate(node, 'order', { initial: 0, apply: (count) => count + 1 })
      projection(node, 'report', {
        from: orders,
        into: database,
        apply: async (_, { round }) => void seen.push(`event ${round}`),
      })
      await node.start()

      for (let round = 0; round < 2; round += 1) {
        await products.get(`sku-${round}`)
        stock = `stock ${round}`
        const tx = await connect()
        await tx.query('BEGIN')
        await tx.query(`INSERT INTO product VALUES ('sku-${round}')`)
        await events.send(tx, mail, round)
        await expire.beginIn(tx, round, { delayMs: 900_000 })
        await tx.query('COMMIT')
        tx.release()
        await orders.run('ann', () => [{ round }])
        await node.advance(5_000)
        expect(seen.splice(0).sort()).toEqual([`event ${round}`, `message ${round}`])
        expect(await products.get(`sku-${round}`)).toBe(stock)
        await node.advance(896_000)
        expect(seen.splice(0)).toEqual([`job ${round}`])
      }
      expect(failures).toEqual([])
      await node.stop()

      await pool.query('ALTER TABLE product RENAME COLUMN sku TO code')
      const findings = await checkServer(database, 'test')
      expect(findings.filter(({ text }) => text.includes('key column'))).toMatchObject([
        { text: expect.stringContaining('the key column sku of') },
      ])
      await pool.end()
    })
  })
}
