/** `holdfast doctor URL` on real servers. MySQL, MariaDB and Redis Cluster are in `server.long.test.ts`. */
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Redis } from 'ioredis'
import pg from 'pg'
import { describe, expect, it, onTestFinished } from 'vitest'
import {
  engineSuiteWith,
  pgbouncer,
  postgresServer,
  redisServer,
} from '../../../../src/api/testing/engines.ts'
import { loadSqlite } from '../../../../src/core/runtime/nodejs/sqlite/sqlite-library.ts'
import { checkServer, createDriver } from '../../../../src/tools/cli/doctor/server.ts'
import { doctor, project, report } from '../../../drivers/doctor.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })

engineSuite(['postgres', 'pgbouncer'], 'holdfast doctor on Postgres', () => {
  it('names the setting and its fix, sees a pooler, and creates nothing', async () => {
    await using server = await postgresServer({ settings: { fsync: 'off' } })
    const unsafe = await doctor([server.url])
    expect(unsafe.code, unsafe.text).toBe(1)
    expect(unsafe.text).toMatch(/^bad +fsync: off; .+\n +to fix: .+/m)

    const owner = new pg.Client(server.url)
    await owner.connect()
    await using pooler = await pgbouncer(server, { poolMode: 'transaction' })
    const pooled = await report(['--url-env', 'DATABASE_URL', '--schema', 'jobs'], {
      DATABASE_URL: pooler.url,
    })
    expect(pooled.of('pooler')).toMatchObject({ verdict: 'doubtful', found: 'in transaction mode' })
    const made = `SELECT relname FROM pg_class WHERE relname LIKE 'holdfast%'
      UNION SELECT nspname FROM pg_namespace WHERE nspname = 'jobs'`
    expect((await owner.query(made)).rows).toEqual([])

    await owner.query(
      'CREATE SCHEMA jobs; CREATE TABLE jobs.holdfast_format (); CREATE ROLE app LOGIN',
    )
    await owner.query("ALTER ROLE app PASSWORD 'app'; REVOKE CREATE ON SCHEMA public FROM PUBLIC")
    await owner.end()
    const asApp = Object.assign(new URL(server.url), { username: 'app', password: 'app' })
    const { text } = await doctor([asApp.href])
    expect(text).toMatch(/to fix: if the service uses the tables in jobs, add --schema/)
  })

  it('warns while public roles can reach the tables', async () => {
    await using server = await postgresServer()
    const owner = new pg.Client(server.url).on('error', () => {})
    await owner.connect()
    async function accessAfter(sql: string, schema?: string) {
      await owner.query(sql)
      const findings = await checkServer(await createDriver(server.url, schema), 'shop')
      return findings.find(({ subject }) => subject === 'public access')?.found
    }
    expect([
      await accessAfter('CREATE ROLE anon; CREATE TABLE holdfast_job (id int)'),
      await accessAfter('ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO anon'),
      await accessAfter('CREATE SCHEMA own; CREATE TABLE own.holdfast_job (id int)', 'own'),
      await accessAfter('GRANT SELECT ON holdfast_job TO PUBLIC'),
      await accessAfter('ALTER TABLE holdfast_job ENABLE ROW LEVEL SECURITY'),
    ]).toEqual(['none', 'none', 'none', 'granted to anon, PUBLIC', 'none'])
    await owner.end()
  })
})

engineSuite('redis', 'holdfast doctor on Redis', () => {
  it('exits 1 only while a guarantee is broken, and writes no key', async () => {
    await using server = await redisServer()
    const client = new Redis(server.url)
    onTestFinished(() => client.disconnect())
    await client.config('SET', 'appendonly', 'yes', 'appendfsync', 'always')
    expect(await report([server.url])).toMatchObject({ ok: true, engine: 'redis' })
    await client.config('SET', 'maxmemory', '100mb', 'maxmemory-policy', 'allkeys-lru')
    const evicting = await report([server.url])
    expect(evicting.ok).toBe(false)
    expect(evicting.of('maxmemory-policy').remedy).toContain('noeviction')
    expect(await client.dbsize()).toBe(0)

    const refused = await report([server.url.replace('://', '://ann:s3cr%21t@')])
    expect(refused.of('connection').verdict).toBe('bad')
    expect(JSON.stringify(refused)).not.toContain('s3cr')
  })
})

describe('holdfast doctor', () => {
  it.each([
    [['amqp://ann:s3cret@127.0.0.1/x']],
    [['postgres:/ann:s3cret@127.0.0.1/x']],
    [['host=127.0.0.1 password=s3cret']],
    [['postgres://ann:s3cret@127.0.0.1:port/x']],
    [['.', 'postgres://ann:s3cret@127.0.0.1/x']],
    [['--url-env', 'postgres://ann:s3cret@127.0.0.1/x']],
  ])('refuses %j without showing the password', async (args) => {
    const { code, text } = await doctor(args)
    expect([code, text.includes('s3cret')], text).toEqual([2, false])
  })

  it('checks one SQLite file, and leaves its folder as it was', async () => {
    const folder = mkdtempSync(join(project, 'build', 'doctor-'))
    onTestFinished(() => rmSync(folder, { recursive: true }))
    const [file, other] = [join(folder, 'shop.sqlite'), join(folder, 'notes.db')]
    const database = loadSqlite().open(file)
    database.exec('CREATE TABLE orders (id)')
    database.close()
    writeFileSync(other, 'not a database')
    expect(await report([`sqlite:${file}`])).toMatchObject({ ok: true, file })
    expect((await report([other])).of(other).text).toContain('not an SQLite file')
    expect((await doctor([`sqlite:${file}2`])).code).toBe(2)
    expect(readdirSync(folder).sort()).toEqual(['notes.db', 'shop.sqlite'])
  })
})
