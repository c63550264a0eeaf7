/** The real build of the previous release runs during a migration, beside the migrated code, and restarts afterwards. */
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { DatabaseSync } from 'node:sqlite'
import { setTimeout as delay } from 'node:timers/promises'
import { Redis } from 'ioredis'
import { describe, expect, onTestFinished, test } from 'vitest'
import { redis } from '../../../src/api/drivers/redis.ts'
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import { outbox, queue } from '../../../src/api/messaging.ts'
import { migrate, pendingMigrations } from '../../../src/api/migrations.ts'
import { engineSuiteWith } from '../../../src/api/testing/engines.ts'
import { redisMigrations } from '../../../src/drivers/redis/server/migrations.ts'
import { holdfast } from '../../../src/index.ts'
import { commandOf } from '../../golden/entry-point.mjs'
import { builtRelease, newStore, programOn, releases, runSql } from '../../golden/stores.mjs'
import { becomeLaterRelease } from './sample.ts'
import { driverAt } from './servers.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })

async function startRelease(commit, { engine, address }) {
  const folder = programOn(builtRelease(commit))
  const args = [join(folder, 'service.mjs'), JSON.stringify({ engine, address })]
  const child = spawn(process.execPath, args, { stdio: ['pipe', 'pipe', 'inherit'] })
  const exited = once(child, 'close')
  onTestFinished(() => {
    child.kill('SIGKILL')
    rmSync(folder, { recursive: true })
  })
  const lines = []
  createInterface({ input: child.stdout }).on('line', (line) => lines.push(line))
  await expect.poll(() => lines).toContain('started')
  return {
    consumed: () => lines.filter((line) => line !== 'started'),
    send: (id) => child.stdin.write(`${id}\n`),
    async stop() {
      child.stdin.end()
      expect(await exited).toEqual([0, null])
    },
  }
}

function driversFor({ engine, address: { url, folder } }) {
  if (engine === 'sqlite') {
    const database = sqlite(new DatabaseSync(join(folder, 'app.db'), { timeout: 5_000 }))
    return { otherwise: sqlite(join(folder, 'holdfast.db')), database }
  }
  if (engine !== 'redis') {
    const driver = driverAt(engine, url)
    return { otherwise: driver, database: driver }
  }
  redisMigrations.push({
    name: 'sample',
    batch: (connection) => connection.command('SET', 'holdfast:sample', 1).then(() => undefined),
  })
  onTestFinished(() => void redisMigrations.pop())
  return { otherwise: redis(new Redis(url, { lazyConnect: true })) }
}

async function rollsOut(commit, engine) {
  const store = await newStore(engine)
  onTestFinished(store.stop)
  const old = await startRelease(commit, store)
  const [sent, consumed] = [[], []]
  const next = (by) => sent[sent.push(`${by} ${sent.length}`) - 1]
  const traffic = setInterval(() => old.send(next('old')), 50)
  onTestFinished(() => clearInterval(traffic))
  await expect.poll(() => old.consumed().length).toBeGreaterThan(3)

  becomeLaterRelease()
  const drivers = driversFor(store)
  const chosen = { namespace: 'shop', tables: [] }
  expect(await pendingMigrations(drivers.otherwise, chosen)).toContainEqual(
    expect.stringContaining('sample'),
  )
  const node = holdfast({ namespace: 'shop', ...drivers })
  const orders = queue(node, 'orders')
  if (drivers.database) outbox(node, 'mail')
  orders.consume((id) => delay(200).then(() => void consumed.push(id)), { concurrency: 1 })
  await node.start()
  const crossed = (ids, by) => ids.some((id) => id.startsWith(by))
  while (!crossed(consumed, 'old') || !crossed(old.consumed(), 'new')) {
    await orders.send(next('new'))
    await delay(50)
  }
  clearInterval(traffic)
  await old.stop()

  // The rollback.
  await node.stop()
  const again = await startRelease(commit, store)
  again.send(next('again'))
  const all = () => [...old.consumed(), ...again.consumed(), ...consumed].sort()
  await expect.poll(all, { timeout: 60_000 }).toEqual(sent.toSorted())
  await again.stop()
  const pending = await pendingMigrations(drivers.otherwise, chosen)
  expect(pending.filter((name) => name.startsWith('stores/'))).toEqual([])
  if (engine === 'postgres')
    expect(await runSql(store, 'SELECT holdfast_sample() AS seven')).toEqual([{ seven: 7 }])
  if (engine === 'mariadb' || engine === 'mysql')
    expect((await runSql(store, 'CALL holdfast_sample()'))[0]).toEqual([{ seven: 7 }])
}

const [version, commit] = Object.entries(releases).at(-1)
const title = (engine) => `${version} runs during a migration on ${engine}, and restarts after it`
test(title('sqlite'), { timeout: 900_000 }, () => rollsOut(commit, 'sqlite'))
for (const engine of ['redis', 'postgres', 'mariadb', 'mysql']) {
  engineSuite(engine, 'a rolling deploy', () => {
    test(title(engine), () => rollsOut(commit, engine))
  })
}

engineSuite('postgres', 'a database that holdfast migrate created', () => {
  test(`serves ${version} without DDL rights, after the upgrade step of the changelog`, async () => {
    const store = await newStore('postgres')
    onTestFinished(store.stop)
    await runSql(store, 'CREATE ROLE service LOGIN; REVOKE ALL ON SCHEMA public FROM PUBLIC')
    becomeLaterRelease()
    await migrate(driverAt('postgres', store.address.url), { grant: 'service' })
    const step = ['migrate', store.address.url, '--grant', 'service']
    execFileSync(process.execPath, [commandOf(builtRelease(commit)), ...step])
    const url = store.address.url.replace('postgres@', 'service@')
    const old = await startRelease(commit, { ...store, address: { url } })
    old.send('one')
    await expect.poll(old.consumed).toEqual(['one'])
    await old.stop()
  })
})
