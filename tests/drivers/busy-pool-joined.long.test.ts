/**
 * While a transaction of the application holds the only connection of its pool, the features that join that transaction
 * neither wait for the pool nor repeat work.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import mysql2 from 'mysql2/promise'
import pg from 'pg'
import { describe, expect, onTestFinished, test } from 'vitest'
import { mariadb } from '../../src/api/drivers/mariadb.ts'
import { postgres } from '../../src/api/drivers/postgres.ts'
import { inbox, outbox, queue } from '../../src/api/messaging.ts'
import { migrate } from '../../src/api/migrations.ts'
import { engineSuiteWith, mariadbServer, postgresServer } from '../../src/api/testing/engines.ts'
import { idempotency, participant } from '../../src/api/transactions.ts'
import { holdfast } from '../../src/index.ts'

const engineSuite = engineSuiteWith(describe)
const engines = [
  ['postgres', postgresServer, postgres, (url) => new pg.Pool({ connectionString: url, max: 1 })],
  ['mariadb', mariadbServer, mariadb, (uri) => mysql2.createPool({ uri, connectionLimit: 1 })],
] as const
const ttlMs = 4_000

for (const [engine, start, driver, poolOf] of engines) {
  engineSuite(engine, `a busy pool of one on ${engine}`, () => {
    test('idempotency, outbox, inbox and participant go on, and the work runs once', async () => {
      const server = await start()
      const pool = poolOf(server.url)
      onTestFinished(() => pool.end().then(server.stop))
      await migrate(driver(server.url))
      await using busy = holdfast({ namespace: 'shop', otherwise: driver(pool), observe: [] })
      await using other = holdfast({
        namespace: 'shop',
        otherwise: driver(server.url),
        observe: [],
      })
      const [here, there] = [busy, other].map((node) => idempotency(node, 'charge', { ttlMs }))
      const [orders, events, seen] = [
        queue(busy, 'orders'),
        outbox(busy, 'events'),
        inbox(busy, 'seen'),
      ]
      const received = []
      orders.consume((order) => void received.push(order), { concurrency: 1 })
      await busy.start()

      const tx = await (pool.getConnection?.() ?? pool.connect())
      await tx.query('BEGIN')
      await events.send(tx, orders, 'before')
      await tx.query('COMMIT')
      await tx.query('BEGIN')
      let runs = 0
      const repeat = () => there.run('order-7', {}, async () => ++runs)
      const first = await here.run('order-7', {}, async (attempt) => {
        runs += 1
        expect(await seen.first(tx, 'order-7')).toBe(true)
        await participant(busy, 'stock').apply(tx, 'order-7', () =>
          events.send(tx, orders, 'during'),
        )
        await expect.poll(() => received).toEqual(['before'])
        await sleep(2 * ttlMs)
        expect((await repeat()).status).toBe('in-progress')
        const response = await attempt.keep(tx, 'charged')
        await tx.query('COMMIT')
        return response
      })
      await expect.poll(() => received).toEqual(['before', 'during'])
      tx.release()
      expect([first.response, (await repeat()).response, runs]).toEqual(['charged', 'charged', 1])
    })
  })
}
