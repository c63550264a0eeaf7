/** Stored counts on the SQL engines: they equal a plain `count(*)` whatever happens to the jobs, and few rows are read for them. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Pool } from 'pg'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { postgres } from '../../src/api/drivers/postgres.ts'
import {
  type EngineServer,
  engineSuiteWith,
  postgresServer,
} from '../../src/api/testing/engines.ts'
import type { JobStore } from '../../src/core/ports/jobs/job-store.ts'
import { endStatuses } from '../../src/core/ports/jobs/stored-job.ts'
import { schemaStatements } from '../../src/core/runtime/migrations/sql-statements.ts'
import { loadSqlite } from '../../src/core/runtime/nodejs/sqlite/sqlite-library.ts'
import { inSchema } from '../../src/core/runtime/text/sql-schema-names.ts'
import { invalidateCountStatement } from '../../src/drivers/mysql-family/jobs/counts.ts'
import { postgresJobSchema } from '../../src/drivers/postgres/jobs/schema.ts'
import { toJobScope } from '../../src/drivers/postgres/jobs/sql.ts'
import { scopeOf } from '../../src/drivers/shared/names.ts'
import { sqlite } from '../../src/drivers/sqlite/driver.ts'
import { emptyCounts } from '../../src/features/jobs/core/history/recorder.ts'
import { holdfast } from '../../src/index.ts'
import { newJob, onBothServers, readsOf, takeOf } from './mysql-family/jobs.ts'
import { installed } from './postgres/store-sql.ts'

interface Subject {
  readonly store: JobStore
  readonly scope: string
  /** Further columns that the engine's table needs, with their values. */
  readonly columns?: Readonly<Record<string, string>>
  query(sql: string): Promise<readonly Record<string, unknown>[]>
}

const seeded = 15_000

/** Jobs that ended in the last 150 s, oldest first. Some have expired, and some are yet to be reported to a parent. */
function fill(
  { scope, columns = {}, query }: Omit<Subject, 'store'>,
  first: number,
  count: number,
) {
  const digits = `(${Array.from({ length: 10 }, (_, n) => `select ${n} as d`).join(' union all ')})`
  const numbers = `select ${first} + a.d + 10 * b.d + 100 * c.d + 1000 * e.d + 10000 * f.d as n
    from ${digits} a, ${digits} b, ${digits} c, ${digits} e, ${digits} f where f.d < 2`
  const now = Date.now()
  const values = {
    scope: `'${scope}'`,
    id: 'n',
    grp: "''",
    priority: 0,
    entries: 0,
    meta: "'{}'",
    input: "''",
    created: now,
    changed: `${now - 151_000} + n % ${seeded} * 10`,
    state: "case when n % 50 = 1 then 'reporting' else 'ended' end",
    status: "case n % 20 when 2 then 'failed' when 3 then 'cancelled' else 'completed' end",
    child: 'n % 50 = 1',
    due: `${now} + case when n % 50 = 4 then -1 else 3600000 end`,
    ...columns,
  }
  return query(`insert into holdfast_job (${Object.keys(values)})
    select ${Object.values(values)} from (${numbers}) numbers where n < ${first + count}`)
}

async function plainCounts({ scope, query }: Subject, filter = 'true') {
  const rows = await query(
    `select status, count(*) as jobs from holdfast_job where scope = '${scope}' and ${filter} group by status`,
  )
  return Object.fromEntries(rows.map(({ status, jobs }) => [status, Number(jobs)]))
}

const expectExact = async (subject: Subject): Promise<void> =>
  expect((await subject.store.counts('a')).statuses).toEqual(await plainCounts(subject))

/** Clients change jobs at random while others count them. `beside` runs with each round, and `between` after it. */
async function compareUnderWork(
  subject: Subject,
  hooks: { beside?(round: number): Promise<unknown>; between?(round: number): Promise<unknown> },
): Promise<void> {
  const { store } = subject
  let seed = 46
  function below(limit: number): number {
    seed = (seed * 48_271) % 2_147_483_647
    return seed % limit
  }
  const someIds = (every = 1, offset = 0): string[] => [
    ...new Set(Array.from({ length: 8 }, () => `${below(seeded / every) * every + offset}`)),
  ]
  const move = (to: 'retry' | 'delete' | 'reported', ids: string[]) => () =>
    store.exchange('a', { writes: ids.map((id) => ({ id, move: { to } })) })
  const actions = [
    () => move('retry', someIds()),
    () => move('delete', someIds()),
    () => move('reported', someIds(50, 1)),
    () => {
      const jobs = someIds(50, 4).map((id) => newJob(id, { delayMs: below(2) * 3_600_000 }))
      return () => store.add('a', jobs)
    },
    () => {
      const end = { to: 'end', status: endStatuses[below(3)], inMs: below(2) * 3_600_000 }
      return async () => {
        const { taken } = await store.exchange('a', { writes: [], take: takeOf(8) })
        const writes = taken.map(({ id }) => ({ id, lease: 'L', move: { ...end, result: '' } }))
        await store.exchange('a', { writes })
      }
    },
    () => () => store.counts('a'),
  ]
  for (let round = 0; round < 10; round++) {
    const clients = Array.from({ length: 3 }, () =>
      Array.from({ length: 6 }, () => actions[below(actions.length)]()),
    )
    // Expired jobs stay at first, so that their ids are used again.
    if (round >= 4)
      clients.push([
        () => store.admin.trim('a', 'completed', 13_500 - 100 * round),
        () => store.exchange('a', { writes: [], tends: true }),
      ])
    await Promise.all([
      hooks.beside?.(round),
      ...clients.map(async (calls) => {
        for (const call of calls) await call()
      }),
    ])
    await expectExact(subject)
    await hooks.between?.(round)
  }
  await store.admin.keepExpired('a')
  await store.admin.trim('a', 'failed', 100)
  expect((await store.counts('a')).statuses).toEqual(
    await plainCounts(subject, `not (state = 'ended' and due < ${Date.now() + 1_000})`),
  )
}

async function opened(namespace: string, driver): Promise<JobStore> {
  const node = holdfast({ namespace, otherwise: driver, observe: [] })
  onTestFinished(() => node.stop())
  const store = await node.port('jobs')
  await store.declare('a', 'job')
  return store
}

test('stored counts on SQLite equal a plain count under random work', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-counts-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const store = await opened('n', sqlite(join(folder, 'jobs.db')))
  const file = loadSqlite().open(join(folder, 'jobs.db'))
  onTestFinished(() => file.close())
  file.exec('PRAGMA busy_timeout = 20000')
  const query = async (sql: string) => file.prepare(sql).run([]).rows
  const subject = { store, query, scope: scopeOf('n', 'a'), columns: { retain: '3600000' } }
  await fill(subject, 0, seeded)
  await expectExact(subject)
  const storedJobs = async () =>
    Number((await query('select sum(jobs) as jobs from holdfast_job_count'))[0].jobs)
  await expect.poll(storedJobs, { timeout: 20_000 }).toBeGreaterThan(12_000)
  await compareUnderWork(subject, { between: (round) => fill(subject, 30_000 + 20 * round, 20) })
})

engineSuiteWith(describe, { controlled: true })('postgres', 'stored counts on Postgres', () => {
  let server: EngineServer
  let count = 0
  beforeAll(async () => {
    server = await postgresServer({ settings: { autovacuum: 'off' } })
  })
  afterAll(() => server.stop())

  async function open(columns = {}) {
    const [namespace, pool] = [`n${++count}`, new Pool({ connectionString: server.url })]
    onTestFinished(() => pool.end())
    const scope = toJobScope(namespace, 'a')
    const subject = {
      store: await opened(namespace, postgres(pool)),
      scope,
      query: async (sql: string) => (await pool.query(sql)).rows,
      columns: {
        key: `'${scope}' || n`,
        seq: "nextval('holdfast_job_seq')",
        retain: '3600000',
        ...columns,
      },
    }
    const client = await pool.connect()
    onTestFinished(() => client.release())
    await fill(subject, 0, seeded)
    return { ...subject, client, filledAtMs: Date.now() }
  }

  test('equal a plain count in every snapshot, while watermarks move and expired jobs are deleted', async () => {
    const subject = await open()
    const { scope, query, filledAtMs } = subject
    const wrong =
      installed(`select * from holdfast_job_count_statuses('${scope}') as stored (name text, jobs bigint)
      where jobs <> (select count(*) from holdfast_job where scope = '${scope}' and status = name)`)
    await compareUnderWork(subject, {
      async beside(round) {
        for (let step = 0; step < 5; step++) {
          const until = filledAtMs - 55_000 + 1_000 * (5 * round + step)
          await query(`select holdfast_job_merge_counts('${scope}', ${until}, null)`)
          expect(await query(wrong)).toEqual([])
        }
        if (round === 3)
          await query(
            `delete from holdfast_job where scope = '${scope}' and state = 'ended' and due <= ${Date.now()}`,
          )
        if (round === 6) await fill(subject, 30_000, 100)
        expect(await query(wrong)).toEqual([])
      },
    })
  })

  test('read only the newer jobs, also after a worker alone has moved the watermarks', async () => {
    const subject = await open({ changed: 'n' })
    const { scope, client, store } = subject
    const counts = emptyCounts()
    await store.admin.addHistory([{ name: 'a', widthMs: 60_000, startMs: 0, ...counts }])
    const read = "select pg_stat_get_xact_tuples_returned('holdfast_job_listed'::regclass) as rows"
    await client.query('begin')
    const before = Number((await client.query(read)).rows[0].rows)
    await client.query(
      installed(`select * from holdfast_job_count_statuses('${scope}') as s (s text, n bigint)`),
    )
    const after = Number((await client.query(read)).rows[0].rows)
    await client.query('commit')
    expect(after - before).toBeLessThan(100)
    await expectExact(subject)
  })

  test('are counted anew in time, after a job was committed behind the watermark', async () => {
    const subject = await open()
    const { scope, query } = subject
    await query(
      `update holdfast_job set state = 'running', status = 'running' where key = '${scope}0'`,
    )
    await expectExact(subject)
    await query(
      installed(`update holdfast_job set state = 'ended', status = 'completed' where key = '${scope}0';
      update holdfast_job_count set counted = counted - 7 * 3600000 where scope = '${scope}';
      select holdfast_job_advance_counts(array['${scope}'], null)`),
    )
    await expectExact(subject)
  })

  test('make nobody wait for an open transaction, and serve a reader that may not write', async () => {
    const subject = await open()
    const { scope, client, query } = subject
    const advance = installed(`select holdfast_job_advance_counts(array['${scope}'], null)`)
    await client.query(`begin read only; ${advance}; commit`)
    await client.query(`begin; delete from holdfast_job where key = '${scope}0'`)
    await expectExact(subject)
    await client.query(advance)
    await query(`delete from holdfast_job where key = '${scope}5'; ${advance}`)
    await expectExact(subject)
    await client.query('commit')
    await expectExact(subject)
    await query('truncate holdfast_job')
    await expectExact(subject)
  })

  test('include the jobs that ended before the migration, also in a schema of their own', async () => {
    const pool = new Pool({ connectionString: server.url })
    onTestFinished(() => pool.end())
    const [baseline, ...migrations] = schemaStatements(postgresJobSchema, 'postgres')
    const query = async (sql: string) => (await pool.query(inSchema(sql, 'own'))).rows
    await query(`create schema own; ${baseline}`)
    const scope = toJobScope('n', 'a')
    const columns = { key: `'${scope}' || n`, seq: 'n' }
    await fill({ scope, query, columns }, 0, 1_000)
    for (const statement of migrations) await query(statement)
    const store = await opened('n', postgres(pool, { schema: 'own' }))
    await expectExact({ store, scope, query })
    expect(await query('select sum(jobs)::int as jobs from holdfast_job_count')).toEqual([
      { jobs: 1_000 },
    ])
    await query('delete from holdfast_job where seq < 10')
    await expectExact({ store, scope, query })
  })
})

onBothServers('stored counts', ({ open }) => {
  async function filled(options = {}) {
    const { store, scope, pool } = await open(options)
    const query = async (sql: string) => (await pool.query(sql))[0]
    const subject = { store, scope, query, columns: { negated: '0', retain_ms: '3600000' } }
    await fill(subject, 0, seeded)
    const where = `where scope = '${scope}'`
    /** As if that time had passed for the watermark. */
    async function age(ms: number): Promise<void> {
      await query(`update holdfast_job set changed = changed - ${ms} ${where}`)
      await query(
        `update holdfast_job_count set watermark = watermark - ${ms}, recount_at = recount_at + 60000 ${where}`,
      )
      await query(
        `update holdfast_job_removal set changed = changed - ${ms}, expires = expires - ${ms} ${where}`,
      )
    }
    return { ...subject, pool, where, age }
  }

  test('equal a plain count under random work, without a recount', async () => {
    const subject = await filled()
    await subject.age(20_000)
    await expectExact(subject)
    await subject.query(
      `update holdfast_job_count set recount_at = recount_at + 60000 ${subject.where}`,
    )
    await compareUnderWork(subject, {
      between: async (round) => round % 3 === 1 && subject.age(35_000),
    })
    const [stored] = await subject.query(
      `select completed from holdfast_job_count ${subject.where}`,
    )
    expect(stored.completed).toBeGreaterThan(11_000)
  })

  test('read few rows, and are counted anew after a move, or in time after a deletion by 0.3', async () => {
    const subject = await filled({ connectionLimit: 1 })
    const { pool, store, query, where, scope } = subject
    await subject.age(61_000)
    await expectExact(subject)
    await query(`update holdfast_job_count set recount_at = recount_at + 60000 ${where}`)
    expect(await readsOf(pool, () => store.counts('a'))).toBeLessThan(200)

    await fill(subject, 30_000, 100)
    await pool.query(invalidateCountStatement, [scope])
    await expectExact(subject)
    await query(`delete from holdfast_job ${where} and id = '7'`)
    await query(`update holdfast_job_count set recount_at = recount_at - 600000 ${where}`)
    await expectExact(subject)
  })
})
