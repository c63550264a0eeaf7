/** Keys that are written throughout their move. `busy.long.test.ts` has more cases and engines. */
import { describe, expect, it } from 'vitest'
import { byHash } from '../../../../src/api/data.ts'
import { engineSuiteWith } from '../../../../src/api/testing/engines.ts'
import type { Connected } from '../connect.mjs'
import { type Fixture, fixture } from '../fixture.ts'
import { busyCases, cascadeCase, comparisonCase } from './busy-cases.ts'
import { committed, countIn, hasState, moving, numbers } from './moving.ts'

/** Counts the statements and the returned rows in the pause. The pool changes one row just before it. */
async function measurePause(servers: Fixture, rows: number) {
  const { a, b, start } = await moving(
    { ...servers, open: (options) => servers.open(options, `${servers.records()}${rows}`) },
    { events: 'tenant' },
    ['CREATE TABLE events (tenant INT, id INT, amount INT, PRIMARY KEY (tenant, id))'],
    [`INSERT INTO events SELECT 1, n, 0 FROM ${numbers(rows)}`],
  )
  const pause = { statements: 0, rows: 0 }
  let isPaused = false
  const counted = (database: Connected): Connected => ({
    ...database,
    async session() {
      const session = await database.session()
      const client = session.tx as {
        query(text: string, values: unknown): Promise<{ rows?: unknown[] }>
      }
      async function query(text: string, values: unknown) {
        if (text.includes('pg_advisory_xact_lock(') && (await hasState(a, 'leaving'))) {
          await opened.pool().query('UPDATE events SET amount = 1 WHERE tenant = 1 AND id = 7')
          isPaused = true
        }
        isPaused &&= !text.includes("SET state = 'owned'")
        const result = await client.query(text, values)
        pause.statements += Number(isPaused)
        pause.rows += isPaused ? (result.rows?.length ?? 0) : 0
        return result
      }
      return { ...session, tx: { query } }
    },
  })
  const opened = await start({
    placement: byHash({ buckets: 1 }),
    moverDatabases: { a: counted(a), b: counted(b) },
  })
  expect(await opened.run(15_000)).toEqual(committed)
  expect([await countIn(b, 'events'), await countIn(b, 'events WHERE amount = 1')]).toEqual([
    rows,
    1,
  ])
  return pause
}

describe('sqlite', () => busyCases(fixture('sqlite')))

engineSuiteWith(describe, { controlled: true })('postgres', 'postgres', () => {
  const servers = fixture('postgres')
  cascadeCase(servers)
  comparisonCase(servers)
  it('OR-5: the pause costs the same for a small and a large key', async () => {
    const small = await measurePause(servers, 10)
    expect(small.statements).toBeGreaterThan(0)
    expect(await measurePause(servers, 25_000)).toEqual(small)
  }, 240_000)

  it('OR-2: copies more than one page of each log in the pause', async () => {
    const { a, b, start } = await moving(
      servers,
      { events: 'tenant' },
      ['CREATE TABLE events (tenant INT, id INT, amount INT, PRIMARY KEY (tenant, id))'],
      [`INSERT INTO events SELECT 0, n, 0 FROM ${numbers(1_100)}`],
    )
    // A page has 1,000 row events, or 200 whole keys.
    async function writeBacklog(): Promise<void> {
      const pool = opened.pool()
      await pool.query('UPDATE events SET amount = 1 WHERE tenant = 0')
      for (let tenant = 1; tenant <= 210; tenant++)
        await pool.query('INSERT INTO events VALUES ($1, 0, 1)', [tenant])
    }
    async function session() {
      const real = await a.session()
      async function query(text: string, values: unknown) {
        // The mover's transaction is open meanwhile, and must not count as idle.
        if (text.includes('pg_advisory_xact_lock(') && (await hasState(a, 'leaving'))) {
          await real.tx.query('SET LOCAL idle_in_transaction_session_timeout = 0')
          await writeBacklog()
        }
        return real.tx.query(text, values)
      }
      return { ...real, tx: { query } }
    }
    const opened = await start({
      placement: byHash({ buckets: 1 }),
      moverDatabases: { a: { ...a, session } },
      timeoutMs: 120_000,
    })
    expect(await opened.run(60_000)).toEqual(committed)
    expect(await countIn(b, 'events WHERE amount = 1')).toBe(1_310)
    expect(await countIn(a, 'events')).toBe(0)
  }, 240_000)

  it('OR-2: waits until it can install the triggers that log rows', async () => {
    const { a, start } = await moving(
      servers,
      { events: 'tenant' },
      ['CREATE TABLE events (tenant INT, id INT, PRIMARY KEY (tenant, id))'],
      ['INSERT INTO events VALUES (1, 1)'],
    )
    const { resharding } = await start({ placement: byHash({ buckets: 1 }) })
    const logging = "pg_trigger WHERE tgrelid = 'events'::regclass AND tgname LIKE '%_rows'"
    const [{ tgname }] = await a.ask(`SELECT tgname FROM ${logging}`)
    await a.ask(`DROP TRIGGER "${tgname}" ON events`)
    await a.transaction(async (tx) => {
      await tx.query('LOCK events IN ROW EXCLUSIVE MODE')
      await resharding.begin({ databases: ['b'] }, { id: 'move' })
      const state = async () => JSON.stringify(await resharding.find('move'))
      await expect.poll(state).toMatch(/the guard's triggers in \\"a\\".*lock timeout/)
    })
    expect(await resharding.wait('move')).toEqual(committed)
    expect(await countIn(a, logging)).toBe(1)
  }, 240_000)

  it('OR-5: writes fewer rows at a time to a database that times out', async () => {
    const { a, b, start } = await moving(
      servers,
      { events: 'tenant' },
      ['CREATE TABLE events (tenant INT, id INT, PRIMARY KEY (tenant, id))'],
      [`INSERT INTO events SELECT 1, n FROM ${numbers(6_000)}`],
    )
    const timedOut = new Set<string>()
    const slow = (database: Connected): Connected => ({
      ...database,
      async session() {
        const session = await database.session()
        async function query(text: string, values: unknown) {
          const result = await session.tx.query(text, values)
          if (!/^(INSERT|DELETE)/.test(text) || result.rowCount < 2_500) return result
          timedOut.add(result.command)
          return session.tx
            .query('SET LOCAL statement_timeout = 1')
            .then(() => session.tx.query('SELECT pg_sleep(60)'))
        }
        return { ...session, tx: { query } }
      },
    })
    const opened = await start({
      placement: byHash({ buckets: 1 }),
      moverDatabases: { a: slow(a), b: slow(b) },
    })
    expect(await opened.run(15_000)).toEqual(committed)
    expect([await countIn(a, 'events'), await countIn(b, 'events')]).toEqual([0, 6_000])
    expect([...timedOut].sort()).toEqual(['DELETE', 'INSERT'])
  }, 240_000)
})

engineSuiteWith(describe, { controlled: true })('mysql', 'mysql', () =>
  cascadeCase(fixture('mysql')),
)
