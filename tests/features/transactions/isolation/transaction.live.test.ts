/**
 * Transactions, the isolation matrix and the countermeasures of sagas on a real SQLite, Postgres and MariaDB.
 * `HOLDFAST_PRINT=1` writes the measured matrix into its guide.
 */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { DatabaseSync } from 'node:sqlite'
import mysql from 'mysql2/promise'
import pg from 'pg'
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import { mariadb } from '../../../../src/api/drivers/mariadb.ts'
import { postgres } from '../../../../src/api/drivers/postgres.ts'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import {
  type Cutter,
  cutter,
  type EngineServer,
  engineSuiteWith,
  mariadbServer,
  postgresServer,
} from '../../../../src/api/testing/engines.ts'
import { type IsolationMatrix, isolationMatrix } from '../../../../src/api/testing.ts'
import {
  acquireSemanticLock,
  commutativeUpdate,
  mvcc,
  releaseSemanticLock,
  transaction,
  transactionalStore,
} from '../../../../src/api/transactions.ts'
import { refuse } from '../../../../src/core/errors/errors.ts'
import type { Database, Transaction } from '../../../../src/core/ports/transaction.ts'
import type { SyncSqlite } from '../../../../src/core/runtime/sqlite/sqlite.ts'
import { holdfast } from '../../../../src/node/index.ts'

const node = holdfast({ namespace: 'isolation', observe: [] })
afterAll(() => node.stop())
const patience = { timeout: 30_000 }
const accounts =
  'CREATE TABLE account (id INTEGER PRIMARY KEY, cents INTEGER, locked_by VARCHAR(200))'
const add = (id: number): string => `UPDATE account SET cents = cents + 1 WHERE id = ${id}`

let names = 0
function runner<Tx>(database: Database<Tx>, more: object = {}) {
  names += 1
  return transaction(node, `runner-${names}`, { database, ...more })
}

async function runSql(database: Database<unknown>, text: string) {
  const session = await database.session()
  return session.ask(text).finally(() => session.release(true))
}

const cents = async (database: Database<unknown>) =>
  (await runSql(database, 'SELECT cents FROM account ORDER BY id')).map((row) => row.cents)

/** Resolves for all once two have come. */
function meeting(): () => Promise<void> {
  const waiting: (() => void)[] = []
  return () =>
    new Promise((resolve) => {
      if (waiting.push(resolve) >= 2) for (const go of waiting) go()
    })
}

function expectInGuide(engine: string, matrix: IsolationMatrix): void {
  const page = 'docs/guides/transactions/isolation.md'
  const rows = Object.entries(matrix)
    .map(
      ([level, row]) =>
        `| ${engine}, ${level} | ${Object.values(row)
          .map((is) => (is === 'possible' ? '●' : '·'))
          .join(' | ')} |\n`,
    )
    .join('')
  const printed = new RegExp(`(?:^\\| ${engine}, .*\\n)+`, 'm')
  if (process.env.HOLDFAST_PRINT)
    writeFileSync(page, readFileSync(page, 'utf8').replace(printed, rows))
  expect(rows).toBe(printed.exec(readFileSync(page, 'utf8'))?.[0])
}

function onEveryEngine(current: () => Database<Transaction>): void {
  beforeAll(async () => void (await runSql(current(), accounts)))
  beforeEach(async () => {
    await runSql(current(), 'DELETE FROM account')
    await runSql(current(), 'INSERT INTO account (id, cents) VALUES (1, 0), (2, 0), (3, 0)')
  })

  it('SG-5: of many at once one has the semantic lock, and only that one clears it', async () => {
    const { run } = runner(current(), { isolation: 'read committed' })
    const acquire = (holder: string) =>
      run((tx) => acquireSemanticLock(tx, 'account', { id: 1, holder }))
    const release = (holder: string) =>
      run((tx) => releaseSemanticLock(tx, 'account', { id: 1, holder }))
    const holders = ['a', 'b', 'c', 'd']
    const got = await Promise.all(holders.map(acquire))
    const [holder = '', ...more] = holders.filter((_, index) => got[index])
    expect(more).toEqual([])
    expect([await release(holder.toUpperCase()), await acquire(holder)]).toEqual([false, true])
    expect([await release(holder), await acquire('e')]).toEqual([true, true])
  })

  it('SG-5: commutative updates lose nothing and keep their bound', async () => {
    const { run } = runner(current(), { isolation: 'read committed' })
    const change = (by: number) =>
      run((tx) => commutativeUpdate(tx, 'account', { id: 1, column: 'cents', by, min: 0 }))
    await Promise.all([3, 4].map(change))
    expect((await Promise.all([-3, -3, -3, -3].map(change))).filter(Boolean)).toHaveLength(2)
    expect(await cents(current())).toEqual([1, 0, 0])
  })
}

describe('on SQLite', () => {
  const folder = mkdtempSync(`${tmpdir()}/holdfast-isolation-`)
  const [one, other] = [new DatabaseSync(`${folder}/own.db`), new DatabaseSync(`${folder}/own.db`)]
  const database = sqlite(one as SyncSqlite)
  afterAll(() => {
    one.close()
    other.close()
    rmSync(folder, { recursive: true })
  })
  onEveryEngine(() => database)

  it.each(['DELETE', 'WAL'])(
    'IS-1: the guide has the measured matrix, with journal %s',
    async (mode) => {
      one.exec(`PRAGMA journal_mode = ${mode}`)
      expectInGuide('SQLite', await isolationMatrix(database, sqlite(other as SyncSqlite)))
      await expect(isolationMatrix(database)).rejects.toThrow('expected a second one')
    },
  )

  it('IS-2: another writer is a conflict; asynchronous work is refused and leaves nothing', async () => {
    const work = (tx: SyncSqlite) => tx.prepare(add(1)).run()
    other.exec('BEGIN IMMEDIATE')
    await expect(runner(database, { attemptsMax: 2 }).run(work)).rejects.toMatchObject({
      code: 'busy',
    })
    const waiting = runner(database).run(work)
    other.exec('COMMIT')
    await waiting
    const late = runner(database).run((tx) => Promise.resolve(work(tx)).then(() => work(tx)))
    await expect(late).rejects.toThrow('expected synchronous work')
    expect(await cents(database)).toEqual([1, 0, 0])
  })
})

interface Queries {
  query(text: string): Promise<unknown>
}

/** Around each COMMIT that the driver sends. */
let aroundCommit: ((send: () => Promise<unknown>) => Promise<unknown>) | undefined

function watched<Client extends object>(client: Client): Client {
  const query = Object.getPrototypeOf(client).query.bind(client)
  return Object.assign(client, {
    query(first: string | { sql?: string }, ...rest: unknown[]) {
      const send = () => query(first, ...rest)
      const isCommit = (typeof first === 'string' ? first : first.sql) === 'COMMIT'
      return isCommit && aroundCommit ? aroundCommit(send) : send()
    },
  })
}

const servers = [
  {
    engine: 'postgres',
    title: 'Postgres',
    start: postgresServer,
    afterLostAnswer: 'committed',
    open(url: string) {
      const pool = new pg.Pool({ connectionString: url, options: '-c deadlock_timeout=50' })
      return {
        driver: postgres(pool.on('error', () => {}).on('connect', watched)),
        end: () => pool.end(),
      }
    },
  },
  {
    engine: 'mariadb',
    title: 'MariaDB',
    start: mariadbServer,
    afterLostAnswer: 'outcome-unknown',
    open(url: string, isSnapshot = false) {
      const pool = mysql.createPool(url)
      // Its default differs between versions.
      pool.pool.on('connection', (one) =>
        one.query(`SET innodb_snapshot_isolation = ${isSnapshot}`),
      )
      const getConnection = pool.getConnection.bind(pool)
      pool.getConnection = () => getConnection().then(watched)
      return { driver: mariadb(pool), end: () => pool.end() }
    },
  },
] as const

for (const { engine, title, start, open, afterLostAnswer: afterLostResponse } of servers) {
  engineSuiteWith(describe, { controlled: true })(engine, `on ${title}`, () => {
    let server: EngineServer
    let network: Cutter
    let opened: ReturnType<typeof open>
    let database: Database<Queries>
    beforeAll(async () => {
      server = await start()
      network = await cutter(server.url)
      opened = open(server.url)
      database = opened.driver
    })
    afterAll(async () => {
      await opened.end()
      await network.close()
      await server.stop()
    })
    onEveryEngine(() => database)

    it('IS-1: the guide has the measured matrix', async () => {
      expectInGuide(title, await isolationMatrix(database))
      if (engine !== 'mariadb') return
      const { driver, end } = open(server.url, true)
      const { 'repeatable read': row } = await isolationMatrix(driver).finally(end)
      expectInGuide(
        'MariaDB with `innodb_snapshot_isolation`',
        row ? { 'repeatable read': row } : {},
      )
    })

    it('IS-2: write skew runs again as a whole, and hooks run once for each commit', async () => {
      const meet = meeting()
      const hooks: number[] = []
      const skewed = (id: number) =>
        runner(database).run(async (tx, { attempt, afterCommit }) => {
          afterCommit(() => hooks.push(attempt))
          await tx.query('SELECT sum(cents) FROM account')
          await meet()
          await tx.query(add(id))
        })
      await Promise.all([1, 2].map(skewed))
      expect(await cents(database)).toEqual([1, 1, 0])
      expect(hooks.map((attempt) => attempt > 1).sort()).toEqual([false, true])
    })

    it.each(['thrown', 'caught'])(
      'IS-2: nothing behind a deadlock commits by itself, if it is %s',
      async (how) => {
        const meet = meeting()
        const crossing = (id: number) =>
          runner(database, { isolation: 'read committed' }).run(async (tx) => {
            await tx.query(add(id))
            await meet()
            const last = tx.query(add(3 - id)).finally(() => tx.query(add(3)).catch(() => {}))
            await (how === 'thrown' ? last : last.catch(() => {}))
          })
        const ends = await Promise.all([1, 2].map((id) => crossing(id).catch(({ code }) => code)))
        expect(ends.filter(Boolean)).toEqual(how === 'thrown' ? [] : ['invalid-argument'])
        expect(await cents(database)).toEqual(how === 'thrown' ? [2, 2, 2] : [1, 1, 1])
      },
    )

    it('IS-4: a nested run is a transaction of its own, and tx ends with its transaction', async () => {
      const { run } = runner(database, { isolation: 'read committed' })
      const refused = run(async (tx) => {
        await tx.query(add(1))
        const inner = await run((own) => own.query(add(2)).then(() => own))
        expect(() => inner.query(add(3))).toThrow('has ended')
        return refuse('no')
      })
      await expect(refused).rejects.toMatchObject({ code: 'refused' })
      expect(await cents(database)).toEqual([0, 1, 0])
    })

    it("a helper's transaction is a savepoint, which commits only with the work", async () => {
      async function helper(tx: Queries, sql: string): Promise<void> {
        await tx.query('BEGIN')
        await tx.query(sql).then(
          () => tx.query('COMMIT'),
          () => tx.query('ROLLBACK'),
        )
      }
      const work = (result: unknown) => async (tx: Queries) => {
        await tx.query(add(1))
        await helper(tx, 'INSERT INTO account (id) VALUES (1)')
        await helper(tx, add(2))
        await tx.query('COMMIT')
        tx.release()
        await tx.query(add(3))
        return result
      }
      await expect(runner(database).run(work(refuse('no')))).rejects.toMatchObject({
        code: 'refused',
      })
      expect(await cents(database)).toEqual([0, 0, 0])
      await runner(database).run(work('done'))
      expect(await cents(database)).toEqual([1, 1, 1])
    })

    it('nothing commits after a ROLLBACK of the work, or before DDL', async () => {
      const around = (sql: string) =>
        runner(database).run(async (tx) => {
          for (const one of [add(1), sql, add(2)]) await tx.query(one)
        })
      await expect(around('ROLLBACK')).rejects.toThrow('ROLLBACK without a BEGIN')
      if (engine === 'mariadb')
        await expect(around('CREATE TABLE note (id INT)')).rejects.toThrow('would commit a part')
      expect(await cents(database)).toEqual([0, 0, 0])
    })

    it('an abort ends the running statement and releases the locks', async () => {
      const slow =
        engine === 'postgres' ? 'SELECT pg_sleep(600)' : 'SELECT BENCHMARK(100000000000, MD5(1))'
      const abort = new AbortController()
      const ended = runner(database).run(
        async (tx) => {
          await tx.query(add(1))
          setTimeout(() => abort.abort(), 100)
          await tx.query(slow)
        },
        { signal: abort.signal },
      )
      await expect(ended).rejects.toMatchObject({ outcome: 'not-applied' })
      await runSql(database, add(1))
      expect(await cents(database)).toEqual([1, 0, 0])
    })

    it('IS-3: a commit whose answer is lost is not repeated', async () => {
      const { driver, end } = open(network.url)
      aroundCommit = async (send) => {
        aroundCommit = undefined
        network.hold('replies')
        const sent = send()
        await expect.poll(() => cents(database), patience).toEqual([1, 0, 0])
        network.reset()
        network.heal()
        return sent
      }
      const ended = runner<Queries>(driver).run((tx) => tx.query(add(1)).then(() => 'committed'))
      expect(await ended.catch(({ code }) => code).finally(end)).toBe(afterLostResponse)
      expect(await cents(database)).toEqual([1, 0, 0])
    })

    it('a paused server ends at the timeout, a killed one at once, and neither has committed', async () => {
      await server.pause()
      const slow = runner(database, { timeoutMs: 200 }).run((tx) => tx.query(add(1)))
      await expect(slow.finally(server.resume)).rejects.toMatchObject({
        code: 'deadline-exceeded',
        outcome: 'not-applied',
      })
      const lost = runner(database).run((tx) => tx.query(add(1)).then(server.kill))
      await expect(lost.finally(server.restart)).rejects.toMatchObject({ outcome: 'not-applied' })
      expect(await cents(database)).toEqual([0, 0, 0])
    })

    it('IS-5: the transactional store loses no update between two nodes, over checkpoints', async () => {
      const nodes = [1, 2].map(() =>
        holdfast({ namespace: 'store', records: opened.driver, observe: [] }),
      )
      const counts = nodes.flatMap((one) =>
        Array.from({ length: 10 }, () =>
          transactionalStore(one, 'counts', { control: mvcc(), attemptsMax: 1_000 }).run(
            async (tx) => {
              const count = Number((await tx.get('n')) ?? 0)
              await Promise.all([
                tx.set('n', count + 1),
                tx.set(`filler ${count}`, 'x'.repeat(9_000)),
              ])
              return count
            },
          ),
        ),
      )
      const seen = await Promise.all(counts).finally(() =>
        Promise.all(nodes.map((one) => one.stop())),
      )
      expect(new Set(seen).size).toBe(20)
    })
  })
}
