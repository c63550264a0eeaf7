/** The round trips of `idempotent`, and `keep`. Hono needs no socket, and all frameworks share this step. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { Hono } from 'hono'
import { expect, onTestFinished, test } from 'vitest'
import { sqlite } from '../../src/api/drivers/sqlite.ts'
import { idempotent } from '../../src/api/hono.ts'
import { idempotency } from '../../src/api/transactions.ts'
import { keySpace } from '../../src/features/transactions/idempotency/idempotent-keys.ts'
import { responseTables } from '../../src/features/transactions/idempotency/response-table.ts'
import { holdfast } from '../../src/index.ts'

const uuid = '3f0c1c52-7b1e-4c5d-9a47-0d6e2f8b1a90'

function shop() {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-idempotent-'))
  const path = join(folder, 'shop.db')
  const database = new DatabaseSync(path, { timeout: 5_000 })
  database.exec([...responseTables.sqlite, 'CREATE TABLE charge (cents INTEGER)'].join(';'))
  const node = holdfast({ namespace: 'shop', otherwise: sqlite(path), observe: [] })
  onTestFinished(async () => {
    await node.stop()
    database.close()
    rmSync(folder, { recursive: true })
  })
  function transact<Result>(work: () => Result): Result {
    database.exec('BEGIN IMMEDIATE')
    try {
      const result = work()
      database.exec('COMMIT')
      return result
    } catch (error) {
      database.exec('ROLLBACK')
      throw error
    }
  }
  const charges = idempotency(node, 'charge', { ttlMs: 600_000 })
  let receipts = 0
  const app = new Hono<{ Variables: { user: unknown } }>()
    .onError((_, c) => c.text('failed', 500))
    .use((c, next) => {
      c.set('user', { id: c.req.header('x-user') })
      return next()
    })
    .post('/', idempotent(charges), (c) => {
      const fails = c.req.header('x-fails')
      const body = transact(() => {
        database.exec('INSERT INTO charge VALUES (499)')
        const kept = c.get('keep')(database, { receipt: ++receipts }, { status: 201 })
        if (fails === 'before the commit') throw new Error('the commit failed')
        return kept
      })
      if (fails === 'after the commit') throw new Error('the mail server is down')
      return c.json(body, 201)
    })
  async function pay(key: string, headers: Record<string, string> = {}) {
    const init = { method: 'POST', headers: { 'idempotency-key': key, ...headers } }
    const response = await app.request('/', init)
    return response.ok ? [response.status, await response.json()] : response.status
  }
  return { node, pay, charged: () => database.prepare('SELECT * FROM charge').all().length }
}

test('IK-1: a request takes three round trips', async () => {
  const { node, pay } = shop()
  await pay('first')
  const records = await node.port('idempotency', keySpace)
  const { put } = records
  let trips = 0
  let trip: Promise<unknown> | undefined
  records.put = async (write) => {
    trip ??= nextTurn().then(() => {
      trips += 1
      trip = undefined
    })
    await trip
    return put.call(records, write)
  }
  await pay(uuid)
  expect(trips).toBe(3)
})

test.each([
  ['after the commit', 1],
  ['before the commit', 2],
])('IK-4: with keep, a handler that fails %s has one effect', async (fails, receipt) => {
  const { pay, charged } = shop()
  expect(await pay(uuid, { 'x-fails': fails })).toBe(500)
  expect([await pay(uuid), await pay(uuid)]).toEqual(Array(2).fill([201, { receipt }]))
  expect(charged()).toBe(1)
})

test('IK-4: a retry after a login cannot commit the effect again', async () => {
  const { pay, charged } = shop()
  expect(await pay(uuid, { 'x-fails': 'after the commit' })).toBe(500)
  expect(await pay(uuid, { 'x-user': 'ann' })).toBe(422)
  expect(await pay(uuid)).toEqual([201, { receipt: 1 }])
  expect(charged()).toBe(1)
})
