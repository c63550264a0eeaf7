/** Work that commits in a way that its SQL text does not show is never reported as rolled back. */
import { DatabaseSync } from 'node:sqlite'
import mysql from 'mysql2/promise'
import pg from 'pg'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { mariadb } from '../../src/api/drivers/mariadb.ts'
import { postgres } from '../../src/api/drivers/postgres.ts'
import { sqlite } from '../../src/api/drivers/sqlite.ts'
import { workflow } from '../../src/api/jobs.ts'
import {
  engineSuiteWith,
  mariadbServer,
  mysqlServer,
  postgresServer,
} from '../../src/api/testing/engines.ts'
import { participant, threePhaseCommit, twoPhaseCommit } from '../../src/api/transactions.ts'
import { participantTables } from '../../src/features/transactions/participant/marker-table.ts'
import { holdfast, refuse } from '../../src/index.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })
const unknown = { outcome: 'unknown', message: expect.stringContaining('ended during the work') }
const [table, insert] = [
  'CREATE TABLE entry (id SERIAL PRIMARY KEY)',
  'INSERT INTO entry VALUES (DEFAULT)',
]
const fail = (): never => {
  throw new Error('the work failed')
}
const endings = [() => 'done', () => refuse('no'), fail]

/** None of these ends the transaction. */
const harmless = [
  'CREATE TEMPORARY TABLE scratch (id INT PRIMARY KEY)',
  'SAVEPOINT one',
  'INSERT INTO scratch VALUES (1)',
  'ROLLBACK TO one',
  'ROLLBACK /* ; COMMIT */ TO SAVEPOINT one',
  'RELEASE SAVEPOINT one',
  'BEGIN',
  'COMMIT',
  'BEGIN',
  'ROLLBACK',
  "SELECT '; COMMIT'",
]

async function expectOwnOutcomes(run: (end: () => unknown) => Promise<unknown>): Promise<void> {
  expect(await run(() => 'done')).toBe('done')
  expect(await run(() => refuse('no'))).toMatchObject({ outcome: 'not-applied' })
  await expect(run(fail)).rejects.toThrow('the work failed')
}

function newNode(options: object = {}) {
  const node = holdfast({ namespace: crypto.randomUUID(), observe: [], ...options })
  onTestFinished(() => node.stop())
  return node
}

engineSuite('postgres', 'on Postgres', () => {
  let server: Awaited<ReturnType<typeof postgresServer>>
  let pool: pg.Pool
  beforeAll(async () => {
    server = await postgresServer()
    pool = new pg.Pool({ connectionString: server.url }).on('error', () => {})
    await pool.query(table)
  })
  afterAll(() => pool.end().then(() => server.stop()))

  /** With this setting, the server reads as code what the lexer takes for a string. */
  async function hide(tx, sql: string): Promise<void> {
    await tx.query('SET LOCAL standard_conforming_strings = off')
    await tx.query(`${insert}; SELECT '\\''; ${sql}`).catch(() => {})
  }

  it.each([
    'END',
    'COMMIT AND CHAIN',
    'COMMIT; BEGIN',
    'COMMIT; BEGIN; SELECT 1 / 0',
    `ROLLBACK; ${insert}`,
  ])('%s makes the outcome unknown', async (sql) => {
    for (const end of endings)
      await expect(
        postgres(pool).transaction((tx) => hide(tx, sql).then(end)),
      ).rejects.toMatchObject(unknown)
  })

  it.each([
    [twoPhaseCommit, {}],
    [threePhaseCommit, { network: 'never-splits' }],
  ])('an atomic commit is mixed (%#)', async (define, options) => {
    const node = newNode({ records: postgres(pool) })
    const atomic = define(node, 'atomic', { version: 1, ...options }).step('only', {
      database: postgres(pool),
      run: (index, { tx }) => hide(tx, 'COMMIT AND CHAIN').then(endings[index]),
    })
    await node.start()
    for (const index of endings.keys())
      expect(await atomic.run(index)).toMatchObject({ status: 'mixed' })
  })

  it('savepoints and temporary tables keep the outcome of the work', () =>
    expectOwnOutcomes((end) =>
      postgres(pool).transaction(async (tx) => {
        for (const sql of [...harmless, 'DROP TABLE scratch', 'DO $$ BEGIN NULL; END $$'])
          await tx.query(sql)
        return end()
      }),
    ))

  it('a workflow does not repeat the transaction', async () => {
    const database = postgres(pool)
    const node = newNode({ otherwise: database })
    await pool.query('DELETE FROM entry')
    const booking = workflow(node, 'booking', {}, (_, flow) =>
      flow
        .transaction('book', database, (tx) => hide(tx, 'COMMIT; BEGIN').then(fail), {
          attemptsMax: 2,
        })
        .catch((error) => error.message),
    )
    await node.start()
    expect(await booking.run(null)).toEqual({ status: 'completed', result: unknown.message })
    expect((await pool.query('SELECT * FROM entry')).rowCount).toBe(1)
  })

  it("a participant in the user's transaction does not pass on the refusal", async () => {
    const node = newNode({ database: postgres(pool) })
    for (const sql of participantTables.postgres) await pool.query(sql)
    const holds = participant(node, 'holds')
    await node.start()
    const tx = await pool.connect()
    onTestFinished(() => tx.release(true))
    await tx.query('BEGIN')
    const work = () => tx.query('COMMIT AND CHAIN').then(() => refuse('no'))
    await expect(holds.apply(tx, 'a', work)).rejects.toMatchObject(unknown)
  })
})

for (const [engine, start] of [
  ['mariadb', mariadbServer],
  ['mysql', mysqlServer],
] as const) {
  engineSuite(engine, `on ${engine}`, () => {
    let server: Awaited<ReturnType<typeof start>>
    let pool: mysql.Pool
    beforeAll(async () => {
      server = await start()
      pool = mysql.createPool(server.url)
      await pool.query(table)
    })
    afterAll(() => pool.end().then(() => server.stop()))

    async function calling(body: string, end: () => unknown, options = {}): Promise<unknown> {
      await pool.query('DROP PROCEDURE IF EXISTS helper')
      await pool.query(`CREATE PROCEDURE helper() BEGIN ${insert}; ${body}; END`)
      return mariadb(pool).transaction((tx) => tx.query('CALL helper()').then(end), options)
    }

    it.each(['COMMIT', 'START TRANSACTION', 'COMMIT AND CHAIN; SELECT 1', 'DROP TABLE absent'])(
      '%s in a procedure makes the outcome unknown',
      async (body) => {
        for (const end of endings) await expect(calling(body, end)).rejects.toMatchObject(unknown)
      },
    )

    it('savepoints and temporary tables keep the outcome of the work', () =>
      expectOwnOutcomes((end) =>
        mariadb(pool).transaction(async (tx) => {
          for (const sql of [
            ...harmless,
            'DROP TEMPORARY TABLE scratch',
            "PREPARE own FROM 'DO 0'",
            'EXECUTE own',
            'DROP PREPARE own',
          ])
            await tx.query(sql)
          return end()
        }),
      ))

    it('a later deadlock or abort does not hide the commit', async () => {
      await expect(
        calling('SELECT 1; COMMIT', () => Promise.reject({ errno: 1213 })),
      ).rejects.toMatchObject(unknown)
      const limit = new AbortController()
      await expect(
        calling('COMMIT AND CHAIN', () => limit.abort(), { signal: limit.signal }),
      ).rejects.toMatchObject(unknown)
    })

    it('a procedure that does not commit keeps the outcome of the work', async () => {
      expect(await calling('SELECT 1', () => 'done')).toBe('done')
      expect(await calling('DO 0', () => refuse('no'))).toMatchObject({ outcome: 'not-applied' })
    })
  })
}

it.each(['END', 'COMMIT; BEGIN'])(
  'on SQLite, %s on the connection itself is detected',
  async (sql) => {
    const connection = new DatabaseSync(':memory:')
    const database = sqlite(connection)
    function run(index: number): unknown {
      connection.exec(sql)
      return endings[index]()
    }
    const node = newNode()
    const atomic = twoPhaseCommit(node, 'atomic', { version: 1 }).step('only', { database, run })
    await node.start()
    for (const index of endings.keys()) {
      await expect(database.transaction(() => run(index))).rejects.toMatchObject(unknown)
      expect(await atomic.run(index)).toMatchObject({ status: 'mixed' })
    }
  },
)

it('on SQLite, savepoints and temporary tables keep the outcome of the work', () =>
  expectOwnOutcomes((end) =>
    sqlite(new DatabaseSync(':memory:')).transaction((tx) => {
      for (const sql of harmless) tx.exec(sql)
      return end()
    }),
  ))
