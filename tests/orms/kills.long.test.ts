/**
 * 1,000 outbox transactions through an ORM, as a user without DDL permissions, while the processes and the database are killed.
 * `HOLDFAST_VOLUME` makes them 5,000, and `HOLDFAST_ORDERS` sets another number, a multiple of four.
 */
import { fork } from 'node:child_process'
import { join } from 'node:path'
import process from 'node:process'
import { describe, expect, onTestFinished, test } from 'vitest'
import { mysql } from '../../src/api/drivers/mysql.ts'
import { outbox, queue } from '../../src/api/messaging.ts'
import { migrate } from '../../src/api/migrations.ts'
import { engineSuiteWith, mysqlProfile } from '../../src/api/testing/engines.ts'
import { holdfast } from '../../src/index.ts'
import { hostedPostgres } from './hosted.ts'
import { folder, installOrms } from './install.mjs'
import { itemsTable, orms } from './orms.mjs'

const engineSuite = engineSuiteWith(describe, { controlled: true })
const total = Number(process.env.HOLDFAST_ORDERS ?? (process.env.HOLDFAST_VOLUME ? 5_000 : 1_000))
const [processes, killEvery] = [2, Math.min(400, total / 4)]

async function underKills(orm, dialect, place, grants = []): Promise<void> {
  onTestFinished(place.stop)
  await Promise.all([installOrms(dialect), place.migrate()])
  const asOwner = async (...texts) => {
    const { root, end } = orms.Objection({ dialect, url: place.ownerUrl }, 1)
    try {
      let found: unknown
      for (const text of texts) found = await root.raw(text)
      return found.rows ?? found[0]
    } finally {
      await end()
    }
  }
  await asOwner(itemsTable, "INSERT INTO items VALUES ('ghost', 0)", ...grants)

  const counts = { placed: 0, repeated: 0, kills: 0, exits: 0 }
  const children = []
  let crash: Promise<void> | undefined
  let isOver = false
  function start(index: number): void {
    const count = total / processes
    const share = {
      orm,
      dialect,
      url: place.url,
      schema: place.schema,
      first: index * count,
      count,
    }
    const child = fork(join(folder, 'kills.live-child.mjs'), [JSON.stringify(share)])
    children[index] = child
    child.on('exit', () => {
      counts.exits += 1
      if (!isOver) start(index)
    })
    child.on('message', (kind) => {
      counts[kind] += 1
      if (kind !== 'placed') return
      if (counts.placed === total / 2) crash = place.server.kill().then(place.server.restart)
      if (counts.placed % killEvery !== 0) return
      counts.kills += 1
      children[counts.kills % processes].kill('SIGKILL')
    })
  }
  onTestFinished(() => {
    isOver = true
    for (const child of children) child.kill('SIGKILL')
  })
  for (let index = 0; index < processes; index += 1) start(index)

  const patient = { timeout: 800_000, interval: 1_000 }
  const byUnits = async () => {
    const rows = await asOwner('SELECT units, count(*) AS items FROM items GROUP BY units')
    return Object.fromEntries(rows.map(({ units, items }) => [units, Number(items)]))
  }
  await expect.poll(async () => (await byUnits())[1], patient).toBeGreaterThanOrEqual(total)
  await crash

  // A double would still be on its way.
  await using node = holdfast({ namespace: 'shop', otherwise: place.driver(), observe: [] })
  const left = { text: 'SELECT seq FROM holdfast_outbox', values: [] }
  await expect
    .poll(async () => (await (await node.port('database')).run(left)).rows, patient)
    .toEqual([])
  const orders = queue(node, 'orders')
  await expect
    .poll(() => orders.stats(), patient)
    .toMatchObject({ waiting: 0, inFlight: 0, delayed: 0 })
  expect((await orders.stats()).dead).toBe(0)
  for await (const letter of outbox(node, 'events').deadLetters()) expect.fail(letter.reason)
  expect(await asOwner("SELECT units FROM items WHERE id = 'ghost'")).toEqual([{ units: 0 }])
  expect(await byUnits()).toEqual({ 0: 1, 1: total })
  expect(counts.kills).toBeGreaterThanOrEqual(Math.floor(total / killEvery) - 1)
  process.stdout.write(`${orm} on ${dialect}, ${total} orders: ${JSON.stringify(counts)}\n`)
}

engineSuite(['postgres', 'pgbouncer'], 'Prisma on Postgres behind PgBouncer', () => {
  test('OB-1: no message is lost or doubled', { timeout: 900_000 }, async () => {
    await underKills('Prisma 7', 'postgres', await hostedPostgres())
  })
})

engineSuite('mysql', 'TypeORM on MySQL', () => {
  test('OB-1: no message is lost or doubled', { timeout: 900_000 }, async () => {
    const profile = await mysqlProfile('least-privilege')
    const place = {
      ...profile,
      driver: () => mysql(profile.url, { migrate: false }),
      migrate: () => migrate(mysql(profile.ownerUrl), { grant: 'app@127.0.0.1' }),
    }
    const grant = "GRANT SELECT, INSERT, UPDATE ON items TO app@'127.0.0.1'"
    await underKills('TypeORM', 'mysql', place, [grant])
  })
})
