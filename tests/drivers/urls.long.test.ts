/** Postgres, Redis and SQLite by URL, and the user's own clients when their server restarts. */
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { Redis } from 'ioredis'
import pg from 'pg'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { lock } from '../../src/api/coordination.ts'
import { postgres } from '../../src/api/drivers/postgres.ts'
import { engineSuiteWith, postgresServer, redisServer } from '../../src/api/testing/engines.ts'
import { holdfast } from '../../src/index.ts'
import { password, runScript, startScript, urlCases, withLogin } from './url-cases.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })

async function expectSurvival(server, plan, task: string) {
  const script = startScript({ ...plan, port: 'queues', action: 'survive' })
  await expect.poll(script.output).toContain('ready')
  await server.kill()
  await server.restart()
  expect(await script.ended()).toContain(`backgroundFailed: ${task}`)
}

it('sqlite() opens the file of a URL', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast url #'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  await runScript({
    driver: 'sqlite',
    url: pathToFileURL(join(folder, 'shop.db')).href,
    port: 'otherwise',
  })
  expect(readdirSync(folder)).toContain('shop.db')
})

engineSuite('postgres', 'postgres(url)', () => {
  let server: Awaited<ReturnType<typeof postgresServer>>
  let admin: pg.Pool
  const url = () => withLogin(server.url, 'app')
  const plan = { driver: 'postgres', port: 'otherwise' }
  const connections = async () =>
    (await admin.query(`select from pg_stat_activity where usename = 'app'`)).rowCount
  beforeAll(async () => {
    server = await postgresServer()
    admin = new pg.Pool({ connectionString: server.url }).on('error', () => {})
    await admin.query(`create user app superuser password '${password}'`)
    const [{ hba_file: file }] = (await admin.query('show hba_file')).rows
    writeFileSync(file, `host all app 127.0.0.1/32 scram-sha-256\n${readFileSync(file)}`)
    await admin.query('select pg_reload_conf()')
  })
  afterAll(() => admin.end().finally(server.stop))

  urlCases({ ...plan, url, user: 'app', package: ['pg'] })

  it('a script exits with a pool that allows it, also with advisory locks', () =>
    runScript({ ...plan, url: url(), client: 'pg', options: { locks: 'advisory' } }))

  it('the last node to stop closes the pool, and the driver can be used again', async () => {
    const driver = postgres(url())
    const nodes = ['a', 'b'].map((namespace) => holdfast({ namespace, otherwise: driver }))
    const use = async (node) =>
      (await lock(node, 'invoice', { ttlMs: 10_000 }).acquire('42')).release()
    for (const node of nodes) await use(node)
    await nodes[0].stop()
    await use(nodes[1])
    const { rows } = await driver.transaction((tx) => tx.query('select current_user as name'))
    expect(rows).toEqual([{ name: 'app' }])
    await nodes[1].stop()
    await expect.poll(connections, { timeout: 8_000 }).toBe(0) // idle ones would end after 10 s
    await using later = holdfast({ namespace: 'a', otherwise: driver })
    await use(later)
  })

  it("a restart does not end the process through the user's pool", () =>
    expectSurvival(server, { ...plan, url: url(), client: 'pg' }, 'the Postgres pool'))
})

engineSuite('redis', 'redis(url)', () => {
  let server: Awaited<ReturnType<typeof redisServer>>
  const url = () => withLogin(server.url, 'app')
  const plan = { driver: 'redis', port: 'otherwise' }
  beforeAll(async () => {
    server = await redisServer()
    const admin = new Redis(server.url)
    await admin.acl('SETUSER', 'app', 'on', `>${password}`, '~*', '&*', '+@all')
    admin.disconnect()
  })
  afterAll(() => server.stop())

  describe('with ioredis', () =>
    urlCases({ ...plan, url, user: 'app', package: ['ioredis', 'redis'] }))
  describe('with node-redis', () => urlCases({ ...plan, url, user: 'app', hidden: ['ioredis'] }))

  it('stop() closes the connections', async () => {
    const admin = new Redis(server.url)
    onTestFinished(() => admin.disconnect())
    const script = startScript({ ...plan, url: url(), action: 'stop' })
    await expect.poll(script.output).toContain('stopped')
    await expect.poll(() => admin.client('LIST')).not.toContain('user=app')
    await script.ended()
  })

  it("a restart does not end the process through the user's client", () =>
    expectSurvival(server, { ...plan, url: server.url, client: 'node-redis' }, 'your Redis client'))
})
