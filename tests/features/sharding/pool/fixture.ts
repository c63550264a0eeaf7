/** One server and one shop for all cases of an engine. `HOLDFAST_TEST_POSTGRES=URL` and its like name a running server. */
import { afterAll, beforeAll, describe, expect, onTestFinished, vi } from 'vitest'
import {
  engineSuiteWith,
  mariadbServer,
  mysqlServer,
  postgresServer,
} from '../../../../src/api/testing/engines.ts'
import { serverSettings } from './server-settings.mjs'
import { type Engine, openShop, type Shop, type ShopOptions } from './shop.ts'

export { range, rowsOf } from './shop.ts'

/** SQL with `?` for each value, or a function that gets a pool. */
type Work = string | ((pool) => Promise<unknown>)

/** Except for `engine`, read its members inside a test. Cases share the rows: call `reset()` if you need the first ones. */
export type PoolFixture = ReturnType<typeof withComparisons> & {
  readonly serverUrl: string
  /** Another shop, which is closed after the test. */
  open(options?: ShopOptions): Promise<ReturnType<typeof withComparisons>>
}

export async function startServer(engine: Engine) {
  const url = process.env[`HOLDFAST_TEST_${engine.toUpperCase()}`]
  if (url) return { url, stop() {} }
  const start = { postgres: postgresServer, mysql: mysqlServer, mariadb: mariadbServer }[engine]
  return start({ settings: serverSettings[engine] })
}

function withComparisons(shop: Shop) {
  const isPostgres = shop.engine === 'postgres'
  const pool = shop.shop.pool()

  /** The rows, column names and count of a statement with `?` for each value. */
  async function run(client, text: string, values: unknown[] = []) {
    let count = 0
    const numbered =
      isPostgres && values.length > 0 ? text.replaceAll('?', () => `$${++count}`) : text
    const result = await client.query(numbered, values)
    const [rows, fields] = isPostgres ? [result.rows, result.fields] : result
    return {
      rows: Array.isArray(rows) ? rows : [],
      columns: fields?.map(({ name }) => name) ?? [],
      count: isPostgres ? result.rowCount : (rows.affectedRows ?? rows.length),
    }
  }
  const start = (client, work: Work, values) =>
    typeof work === 'string' ? run(client, work, values) : work(client)

  async function expectSameTables() {
    const { actual, expected } = await shop.tables()
    expect(actual).toEqual(expected)
  }

  return {
    ...shop,
    pool,
    atomic: shop.shop.pool({ acrossShards: 'atomic' }),
    run,
    expectSameTables,
    /** Lends one connection of a pool. */
    async withConnection(from, work) {
      const connection = await (isPostgres ? from.connect() : from.getConnection())
      try {
        return await work(connection)
      } finally {
        if (isPostgres) connection.release(true)
        else connection.destroy()
      }
    },
    /** Compares the answer or the error code with that of the twin, and the tables unless it is a SELECT. */
    async same(work: Work, values?: unknown[], through = pool) {
      const [expected] = await Promise.allSettled([start(shop.twin, work, values)])
      const [actual] = await Promise.allSettled([start(through, work, values)])
      const shown = ({ value, reason }) =>
        reason ? { error: reason.code ?? reason.message } : value
      expect(shown(actual), `${work}\n${actual.reason?.stack ?? ''}`).toEqual(shown(expected))
      if (!/^\s*select/i.test(String(work))) await expectSameTables()
      return shown(actual)
    },
    /** Expects a refusal that changes nothing. */
    async refused(work: Work, reason: RegExp, values?: unknown[], through = pool) {
      await expect(start(through, work, values), String(work)).rejects.toMatchObject({
        outcome: 'invalid',
        message: expect.stringMatching(reason),
      })
      await expectSameTables()
    },
  }
}

export function poolSuite(engine: Engine, cases: (fixture: PoolFixture) => void): void {
  vi.setConfig({ testTimeout: 120_000, hookTimeout: 180_000 })
  engineSuiteWith(describe)(engine, `the pool of shards on ${engine}`, () => {
    let server: Awaited<ReturnType<typeof startServer>>
    async function open(options?: ShopOptions) {
      const shop = await openShop(engine, server.url, options)
      onTestFinished(shop.close)
      return withComparisons(shop)
    }
    const fixture = { engine, open } as PoolFixture
    beforeAll(async () => {
      server = await startServer(engine)
      Object.assign(fixture, withComparisons(await openShop(engine, server.url)), {
        serverUrl: server.url,
      })
    })
    afterAll(async () => {
      try {
        await fixture.close?.()
      } finally {
        await server?.stop()
      }
    })
    cases(fixture)
  })
}
