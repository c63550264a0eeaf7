/**
 * Aggregations on real engines: processes are killed and paused while they send results.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as passMs } from 'node:timers/promises'
import { Redis } from 'ioredis'
import { describe, expect, onTestFinished, test } from 'vitest'
import { aggregation, sliding, sum } from '../../../src/api/compute.ts'
import { postgres } from '../../../src/api/drivers/postgres.ts'
import { redis } from '../../../src/api/drivers/redis.ts'
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import { topic } from '../../../src/api/messaging.ts'
import { engineSuiteWith, redisServer } from '../../../src/api/testing/engines.ts'
import type { Driver } from '../../../src/core/ports/driver.ts'
import { holdfast } from '../../../src/node/index.ts'
import { until } from '../../../src/testing/engines/until.ts'
import { childProcess, eventually, isFull, ownPostgres } from '../../drivers/postgres/fixture.ts'
import {
  batchResult,
  lineOf,
  ofSales,
  type Sale,
} from '../../scenarios/windows/batch-result.sim.ts'
import { entriesOf } from '../../scenarios/windows/windows.sim.ts'

const program = new URL('aggregator.live-child.mjs', import.meta.url)
const window = sliding({ sizeMs: 200, everyMs: 100 })
const engineSuite = engineSuiteWith(describe, { controlled: true })

function open(otherwise: Driver<never>, quietMs = Infinity) {
  const node = holdfast({ namespace: 'shop', otherwise, observe: [] })
  onTestFinished(() => node.stop({ drainMs: 0 }))
  const from = topic<Sale>(node, 'sales', { partitions: 2 })
  aggregation(node, 'revenue', { from, ...ofSales, summary: sum(), window, lateMaxMs: 50, quietMs })
  async function send(sales: readonly Sale[]): Promise<void> {
    for (let start = 0; start < sales.length; start += 1_000) {
      const messages = sales
        .slice(start, start + 1_000)
        .map((payload) => ({ payload, id: payload.id }))
      await until('the sales are sent', 60_000, () => from.sendAll(messages).then(() => true))
    }
  }
  const results = async () =>
    (await entriesOf(await node.port('logs'), 'revenue'))
      .map(({ body }) => lineOf(JSON.parse(body)))
      .sort()
  return { node, send, results }
}

async function strike(
  driver: Driver<never>,
  url: string,
  signal: string,
  length: number,
): Promise<void> {
  const { node, send, results } = open(driver)
  const sales: Sale[] = []
  const children = []
  for (let round = 0; round < (isFull ? 5 : 1); round++) {
    const more = Array.from({ length }, (_, index) => {
      const number = sales.length + index
      return {
        id: `${number}`,
        key: `k${number % 3}`,
        at: number - ((number * 31) % 51),
        cents: number,
      }
    })
    sales.push(...more)
    await send(more)
    children.push(childProcess(program, url, signal))
    await children[round]?.said(/struck/)
    await send(more.filter((_, index) => index % 20 === 0 && length - index < 9_000))
  }
  await send([{ id: 'closing', key: 'k0', at: 1e8, cents: 0 }])
  await node.start()
  const expected = batchResult(window, sales)
  await eventually(results).toEqual(expected)
  if (signal === 'SIGKILL') return
  for (const { child, said } of children) {
    child.kill('SIGCONT')
    child.kill('SIGTERM')
    await said(/ended/)
  }
  // What it was about to send comes again, and is the same.
  expect([...new Set(await results())]).toEqual(expected)
}

test('SW-3, SW-4, SW-5: on SQLite, a kill changes no result and doubles none', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-windows-'))
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }))
  const file = join(folder, 'shop.db')
  // Enough for a second generation of remembered ids in each partition.
  await strike(sqlite(file), file, 'SIGKILL', 22_000)
})

engineSuite('redis', 'windows on Redis', () => {
  test('SW-4, SW-5: a process that wakes after its lease changes no result', async () => {
    const server = await redisServer()
    const client = new Redis(server.url)
    onTestFinished(() => server.stop())
    onTestFinished(() => client.disconnect())
    await strike(redis(client), server.url, 'SIGSTOP', 1_000)
  })
})

engineSuite('postgres', 'windows on Postgres', () => {
  test('SW-4, SW-5: a kill changes no result and doubles none', async () => {
    const { server, pool } = await ownPostgres()
    await strike(postgres(pool), server.url, 'SIGKILL', 1_000)
  })

  test('SW-1: events behind an open transaction are not taken for silence', async () => {
    const { pool } = await ownPostgres()
    const { node, send, results } = open(postgres(pool), 0)
    const sales = [1, 2].map((cents) => ({ id: `${cents}`, key: 'a', at: 10, cents }))
    await send(sales.slice(0, 1))
    const client = await pool.connect()
    await client.query('BEGIN; SELECT pg_current_xact_id()')
    await send(sales.slice(1))
    await node.start()
    await eventually(node.publications.read).toMatchObject({
      'aggregations/revenue': { counted: 1 },
    })
    await passMs(1_000)
    await client.query('COMMIT').finally(() => client.release())
    await eventually(results).toEqual(batchResult(window, sales))
  })
})
