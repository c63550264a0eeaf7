/** One maintenance call of jobs, and one take of a queue, handle a limited number of bytes. `tests/drivers/mysql-family` has the cases of MariaDB and MySQL. */

import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import pg from 'pg'
import { describe, expect, onTestFinished, test } from 'vitest'
import { postgres } from '../../../../../src/api/drivers/postgres.ts'
import { redis } from '../../../../../src/api/drivers/redis.ts'
import { sqlite } from '../../../../../src/api/drivers/sqlite.ts'
import {
  engineSuiteWith,
  postgresServer,
  redisServer,
} from '../../../../../src/api/testing/engines.ts'
import { reportWithinMs } from '../../../../../src/core/ports/jobs/job-exchange.ts'
import { holdfast } from '../../../../../src/index.ts'
import { end, newJob, takeOf, texts } from '../../../../drivers/mysql-family/jobs.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })
const large = 'x'.repeat(1_000_000)
const many = texts(18)

function temporaryFile() {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-'))
  return { url: join(folder, 'jobs.db'), stop: () => rmSync(folder, { recursive: true }) }
}

async function open(start, driver) {
  const server = await start()
  const node = holdfast({ namespace: 'n', otherwise: driver(server.url) })
  onTestFinished(() => node.stop().then(() => server.stop()))
  await node.start()
  const store = await node.port('jobs')
  await store.declare('a', 'job')
  const exchange = (request) => store.exchange('a', { writes: [], ...request })
  return { node, server, store, exchange, maintain: () => exchange({ tends: true }) }
}

async function promotesAndDeletesInParts({ store, exchange, maintain }): Promise<void> {
  await store.add(
    'a',
    many.map((id) => newJob(id)),
  )
  await exchange({ take: takeOf(18) })
  for (const id of many)
    await exchange({ writes: [{ ...end(id, 0), entries: [{ value: large }] }] })
  expect([(await maintain()).nextInMs, (await maintain()).nextInMs]).toEqual([0, undefined])
  for (const id of many) await store.add('a', [newJob(id, { input: large, delayMs: 1 })])
  await sleep(5)
  expect([(await maintain()).hasMoreDue, (await maintain()).hasMoreDue]).toEqual([true, false])
}

async function takesMessagesInParts({ node }): Promise<void> {
  const queues = await node.port('queues')
  await queues.declare('q', {})
  const ids = texts(150)
  await Promise.all(ids.map((id) => queues.publish('q', { id, body: large.slice(0, 20_000) })))
  const deliveries = []
  // The deliveries of one take arrive synchronously.
  const totals = new Set()
  function delivered(delivery): void {
    deliveries.push(delivery)
    queueMicrotask(() => totals.add(deliveries.length))
  }
  const inflow = queues.receive(
    'q',
    { inFlightMax: 1_000, ttlMs: 120_000 },
    { delivered, lost() {} },
  )
  await expect.poll(() => deliveries.length, { timeout: 60_000 }).toBe(ids.length)
  await Promise.all(
    deliveries.map(({ receipt }) => inflow.settle(receipt, { outcome: 'dead', reason: 'no' })),
  )
  await inflow.stop()
  expect(totals.size).toBeGreaterThan(1)
  expect(deliveries.map(({ message }) => message.id).sort()).toEqual(ids.toSorted())
  expect(await queues.admin.discard('q', 'all')).toBe(ids.length)
}

test('SQLite takes, promotes and deletes in parts', async () => {
  const opened = await open(temporaryFile, sqlite)
  await takesMessagesInParts(opened)
  await promotesAndDeletesInParts(opened)
})

engineSuite('postgres', 'Postgres', () => {
  test('takes, promotes and deletes in parts, and in smaller ones after a timeout', async () => {
    const opened = await open(postgresServer, postgres)
    await takesMessagesInParts(opened)
    await promotesAndDeletesInParts(opened)
    const client = new pg.Client(opened.server.url)
    await client.connect()
    await client.query(`update holdfast_job set state = 'delayed';
      create function slow() returns trigger language plpgsql as $$ begin
        if (select count(*) from changed) > 6 then raise query_canceled; end if; return null; end $$;
      create trigger slow after update on holdfast_job referencing new table as changed execute function slow()`)
    await client.end()
    await expect(opened.maintain()).rejects.toMatchObject({ outcome: 'not-applied' })
    expect(await opened.maintain()).toMatchObject({ hasMoreDue: true })
  })
})

engineSuite('redis', 'Redis', () => {
  test('returns messages and unreported children in parts', async () => {
    const { node, store, exchange, maintain } = await open(redisServer, redis)
    await takesMessagesInParts({ node })
    await store.add(
      'a',
      many.map((id) => newJob(id, { hasParent: true })),
    )
    await exchange({ take: takeOf(18) })
    for (const id of many) await exchange({ writes: [{ ...end(id), progress: large }] })
    await sleep(reportWithinMs + 10)
    const reported = [(await maintain()).unreported, (await maintain()).unreported]
    expect([reported[0].length, new Set(reported.flat().map(({ id }) => id)).size]).toEqual([
      16, 18,
    ])
  })
})
