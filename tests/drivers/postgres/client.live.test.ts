/** The Postgres client port with both clients: values, losses and notifications. */
import { setTimeout } from 'node:timers/promises'
import { Pool } from 'pg'
import postgres from 'postgres'
import { describe, expect, test } from 'vitest'
import { nodeRuntime } from '../../../src/api/runtime/nodejs.ts'
import { cutter, engineSuiteWith, postgresServer } from '../../../src/api/testing/engines.ts'
import {
  createPostgresConnection,
  type PostgresClient,
  type PostgresConnection,
} from '../../../src/drivers/postgres/client.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })
interface Opened {
  readonly client: PostgresClient
  end(): Promise<void>
}
const clients: Readonly<Record<string, (url: string) => Opened>> = {
  pg(url) {
    const pool = new Pool({ connectionString: url })
    pool.on('error', () => {}) // idle connections are cut on purpose
    return { client: pool, end: () => pool.end() }
  },
  'postgres.js'(url) {
    const client = postgres(url, { onnotice: () => {} })
    return { client, end: () => client.end({ timeout: 1 }) }
  },
}

for (const [name, open] of Object.entries(clients)) {
  engineSuite('postgres', `the Postgres connection over ${name}`, () => {
    async function connected(
      run: (
        connection: PostgresConnection,
        proxy: Awaited<ReturnType<typeof cutter>>,
      ) => Promise<void>,
    ): Promise<void> {
      const { timers } = nodeRuntime()
      await using server = await postgresServer()
      await using proxy = await cutter(server.url)
      const { client, end } = open(proxy.url)
      const connection = createPostgresConnection(client, { timers, responseTimeoutMs: 1_000 })
      try {
        await run(connection, proxy)
      } finally {
        connection.close()
        await end()
      }
    }

    test('values of every kind come back the same', () =>
      connected(async (connection) => {
        const text = `select $1::text as text, $2::bigint::text as big, $3::float8 as number, $4::boolean as yes,
          array_to_json($5::text[])::text as list, ($6::text::jsonb->>'a') as json, encode($7::bytea, 'hex') as bytes,
          $8::text as nothing, (select sum(n) from unnest($9::bigint[]) n)::text as sum`
        const list = ['a"b', 'c\\d', 'e,{f}', '', 'NULL', 'ü']
        const values = [
          'x',
          2n ** 62n,
          1.5,
          true,
          list,
          '{"a":"b"}',
          new Uint8Array([1, 255]),
          null,
          [1n, 2n],
        ]
        const row = {
          text: 'x',
          big: String(2n ** 62n),
          number: 1.5,
          yes: true,
          json: 'b',
          bytes: '01ff',
          nothing: null,
          sum: '3',
        }
        for (let times = 0; times < 2; times += 1) {
          const [found] = await connection.query<{ list: string }>(text, values)
          expect(found).toEqual({ ...row, list: expect.any(String) })
          expect(JSON.parse(found?.list ?? '')).toEqual(list)
        }
      }))

    test('a statement whose answer is lost has run once, and its outcome is unknown', () =>
      connected(async (connection, proxy) => {
        await connection.migrate('create table t (n int); insert into t values (0)')
        proxy.hold('replies')
        await expect(connection.query('update t set n = n + 1')).rejects.toMatchObject({
          outcome: 'unknown',
        })
        proxy.reset()
        proxy.heal()
        await expect
          .poll(() => connection.query('select n from t').catch(() => []))
          .toEqual([{ n: 1 }])
      }))

    test('a silent connection is given up, and a new one takes its place', () =>
      connected(async (connection, proxy) => {
        const pid = () => connection.urgent.query('select pg_backend_pid() as pid')
        const before = await pid()
        proxy.hold()
        await expect(pid()).rejects.toMatchObject({ outcome: 'unknown' })
        proxy.heal()
        expect(await pid()).not.toEqual(before)
      }))

    test('a server out of reach is a refusal', () =>
      connected(async (connection, proxy) => {
        await proxy.close()
        await expect(connection.query('select 1')).rejects.toMatchObject({ outcome: 'not-applied' })
      }))

    test('notifications arrive, and after a loss the listener hears that some are missing', () =>
      connected(async (connection, proxy) => {
        const heard: string[] = []
        const notify = (text: string) => connection.query("select pg_notify('c', $1)", [text])
        let missed = 0
        const count = () => {
          missed += 1
        }
        await connection.listen('c', { message: (text) => heard.push(text), missed: count })
        await notify('one')
        await expect.poll(() => heard).toEqual(['one'])
        proxy.reset()
        await expect.poll(() => missed, { timeout: 5_000 }).toBe(1)
        await expect.poll(() => notify('two').catch(() => [])).toHaveLength(1)
        await expect.poll(() => heard).toEqual(['one', 'two'])
      }))

    test('a second listener of a channel also waits until the server has subscribed it', () =>
      connected(async (connection, proxy) => {
        const heard: string[] = []
        const listen = (channel) =>
          connection.listen(channel, { message: (text) => heard.push(text) })
        await listen('other')
        proxy.hold('requests')
        const both = [listen('c'), listen('c')]
        expect(await Promise.race([...both, setTimeout(50, 'waiting')])).toBe('waiting')
        proxy.heal()
        await Promise.all(both)
        await connection.query("select pg_notify('c', 'one')")
        await expect.poll(() => heard).toEqual(['one', 'one'])
      }))
  })
}
