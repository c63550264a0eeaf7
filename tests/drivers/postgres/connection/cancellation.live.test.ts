/** Statements that time out behind a lock: cancelled on the server, with a bounded number of connections. */
import pg from 'pg'
import { describe, expect, onTestFinished, test } from 'vitest'
import { nodeRuntime } from '../../../../src/api/runtime/nodejs.ts'
import {
  engineSuiteWith,
  pgbouncer,
  postgresReplicated,
  postgresServer,
} from '../../../../src/api/testing/engines.ts'
import { createPostgresConnection } from '../../../../src/drivers/postgres/client.ts'
import { postgresClients } from '../../../../tests/drivers/live-conformance.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })
const { timers } = nodeRuntime()
const insert = 'insert into t values ($1::int)'
const outcomeOf = (call: Promise<unknown>) =>
  call.then(
    () => 'applied',
    ({ outcome }) => outcome,
  )

async function application(url: string) {
  const client = new pg.Client(url).on('error', () => {})
  await client.connect()
  onTestFinished(() => client.end())
  const count = async (from: string): Promise<number> => {
    await client.query('select pg_stat_clear_snapshot()')
    return (await client.query(`select count(*)::int as n from ${from}`)).rows[0].n
  }
  return {
    query: (text: string) => client.query(text),
    count,
    blocked: () => count('pg_locks where not granted'),
  }
}

for (const [name, clientFor] of Object.entries(postgresClients)) {
  async function connect(url: string, responseTimeoutMs = 1_000) {
    const { client, end } = clientFor(url)
    const connection = createPostgresConnection(client, { timers, responseTimeoutMs })
    onTestFinished(() => connection.close().then(end))
    await connection.adapt()
    return connection
  }

  engineSuite('postgres', `a wait for a row, with ${name}`, () => {
    test('runs again, and applies once, after a cancellation that the driver did not request', async () => {
      const server = await postgresServer()
      onTestFinished(() => server.stop())
      const [admin, connection] = [await application(server.url), await connect(server.url, 60_000)]
      await admin.query('create table t as select 0 as n')
      await admin.query('begin; update t set n = n + 1')
      const updated = connection.query('update t set n = n + 1 returning n').catch((error) => error)
      await expect.poll(admin.blocked, { timeout: 30_000 }).toBe(1)
      const { rows } = await admin.query(
        'select virtualtransaction as id, pg_cancel_backend(pid) from pg_locks where not granted',
      )
      const cancelled = `pg_locks where virtualtransaction = '${rows[0].id}'`
      await expect.poll(() => admin.count(cancelled), { timeout: 30_000 }).toBe(0)
      await admin.query('commit')
      expect((await updated)[0]).toEqual({ n: 2 })
    })
  })

  async function expectCancelled(url: string, admin: Awaited<ReturnType<typeof application>>) {
    const connection = await connect(url)
    await admin.query('create table t (n int); grant all on t to public')
    await admin.query('begin; lock table t')
    for (let round = 0; round < 2; round += 1) {
      const calls = Array.from({ length: 12 }, (_, n) => outcomeOf(connection.query(insert, [n])))
      expect(await Promise.all(calls)).not.toContain('applied')
    }
    // A pooler sends statements in order, so after this answer none of the inserts waits in its queue.
    await expect.poll(() => outcomeOf(connection.query('select 1'))).toBe('applied')
    await expect.poll(admin.blocked, { timeout: 10_000 }).toBe(0)
    await admin.query('commit')
    await expect.poll(() => outcomeOf(connection.query(insert, [-1]))).toBe('applied')
    expect(await admin.count('t where n >= 0')).toBe(0)
  }

  engineSuite('postgres', `statements that time out, with ${name}`, () => {
    test('are cancelled for an ordinary role on a server without a free connection slot', async () => {
      await using server = await postgresServer({
        settings: { max_connections: '6', superuser_reserved_connections: '1' },
      })
      const admin = await application(server.url)
      await admin.query('create role app login')
      await expectCancelled(Object.assign(new URL(server.url), { username: 'app' }).href, admin)
    })

    test('are not applied, and leave the waiting statement of the application alone', async () => {
      await using server = await postgresServer()
      const [admin, other] = [await application(server.url), await application(server.url)]
      const connection = await connect(server.url)
      await admin.query('create table t (n int)')
      await admin.query('begin; lock table t')
      const waiting = other.query('insert into t values (7)')
      await expect(connection.query(insert, [1])).rejects.toMatchObject({
        outcome: 'not-applied',
        cause: { code: '57014' },
      })
      await admin.query('commit')
      await waiting
      expect((await admin.query('select n from t')).rows).toEqual([{ n: 7 }])
    })

    test('do not delay a heartbeat, and are cancelled when the connection closes', async () => {
      await using server = await postgresServer()
      const admin = await application(server.url)
      const connection = await connect(server.url, 600_000)
      await admin.query('create table t (n int)')
      await admin.query('begin; lock table t')
      const calls = Array.from({ length: 30 }, (_, n) =>
        outcomeOf((n % 2 ? connection : connection.urgent).query(insert, [n])),
      )
      expect(await connection.urgent.query('select 1 as n')).toEqual([{ n: 1 }])
      await connection.close()
      expect(await Promise.all(calls)).not.toContain('applied')
      await expect.poll(admin.blocked, { timeout: 10_000 }).toBe(0)
    })

    test('a deadlock is retried', async () => {
      await using server = await postgresServer({ settings: { deadlock_timeout: '1s' } })
      const admin = await application(server.url)
      const connection = await connect(server.url, 60_000)
      await admin.query(
        "create table t (n int); create table u (n int); set deadlock_timeout = '1h'",
      )
      await admin.query('begin; lock table u')
      const call = connection.queryUnprepared('insert into t values (1); insert into u values (1)')
      await expect.poll(admin.blocked, { interval: 5 }).toBe(1)
      await admin.query('lock table t; commit')
      await call
      expect(await admin.count('t')).toBe(1)
    })
  })

  engineSuite('pgbouncer', `statements that time out behind PgBouncer, with ${name}`, () => {
    test('are cancelled on the server', async () => {
      await using server = await postgresServer()
      await using pooler = await pgbouncer(server, { poolSize: 3 })
      await expectCancelled(pooler.url, await application(server.url))
    })
  })

  if (name !== 'pg') continue
  engineSuite('postgres', 'statements that must outlast their timeout', () => {
    test('a commit that waits for its standby stays invisible', async () => {
      await using pair = await postgresReplicated({ synchronous: true })
      const admin = await application(pair.primary.url)
      const connection = await connect(pair.primary.url, 2_000)
      await admin.query('create table t (n int)')
      await pair.standby.kill()
      expect(await outcomeOf(connection.query(insert, [1]))).toBe('unknown')
      expect(await admin.count('t')).toBe(0)
      await pair.standby.restart()
      await expect.poll(() => admin.count('t'), { timeout: 30_000 }).toBe(1)
    })

    test('a concurrent index build goes on', async () => {
      await using server = await postgresServer()
      const admin = await application(server.url)
      const connection = await connect(server.url)
      await admin.query('create table t (n int)')
      await admin.query('begin; insert into t values (1)')
      expect(
        await outcomeOf(connection.queryUnprepared('create index concurrently i on t (n)')),
      ).toBe('unknown')
      await admin.query('commit')
      await expect
        .poll(() => admin.count("pg_index where indrelid = 't'::regclass and indisvalid"), {
          timeout: 10_000,
        })
        .toBe(1)
    })
  })
}
