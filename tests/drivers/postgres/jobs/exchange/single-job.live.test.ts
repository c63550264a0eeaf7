/** What Postgres skips when a worker runs one job at a time. The server counts function calls and lists the tables in use. */
import { holdfast } from 'holdfast'
import { postgres } from 'holdfast/drivers/postgres'
import { workflow } from 'holdfast/jobs'
import { Client, Pool } from 'pg'
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import { engineSuiteWith, postgresServer } from '../../../../../src/api/testing/engines.ts'
import { schemaStatements } from '../../../../../src/core/runtime/migrations/sql-statements.ts'
import { routineNames } from '../../../../../src/drivers/postgres/connection/statements.ts'
import { encodeJobs } from '../../../../../src/drivers/postgres/jobs/encoding.ts'
import { ExchangeCall } from '../../../../../src/drivers/postgres/jobs/exchange-call.ts'
import { postgresJobSchema } from '../../../../../src/drivers/postgres/jobs/schema.ts'
import { APPEND, toJobScope } from '../../../../../src/drivers/postgres/jobs/sql.ts'
import { installed } from '../../store-sql.ts'

const scopeOf = (name) => toJobScope('test', name)
const take = { lease: 'l', ttlMs: 60_000, pins: false, limit: 10, after: '' }
const end = {
  id: 'a',
  lease: 'l',
  receipt: 'end',
  seen: 0,
  move: { to: 'end', inMs: 60_000, status: 'completed', result: '1' },
}

engineSuiteWith(describe, { controlled: true })('postgres', 'a single job in Postgres', () => {
  let server: Awaited<ReturnType<typeof postgresServer>>
  let client: Client
  beforeAll(async () => {
    server = await postgresServer({
      settings: {
        track_functions: 'pl',
        shared_preload_libraries: 'pg_stat_statements',
        'pg_stat_statements.track': 'all',
        'pg_stat_statements.track_planning': 'on',
      },
    })
  })
  afterAll(() => server.stop())
  beforeEach(async () => {
    client = new Client(server.url)
    await client.connect()
    await client.query('drop schema public cascade; create schema public')
    await client.query(schemaStatements(postgresJobSchema, 'postgres').join(';'))
  })
  afterEach(() => client.end())

  function add(fields = {}) {
    const job = { id: 'a', input: '1', meta: '{}', group: '', priority: 0, delayMs: 0 }
    const jobs = [{ name: 'scan', job: { ...job, hasParent: false, ...fields } }]
    return client.query(installed('select holdfast_job_add_new($1)'), [encodeJobs(scopeOf, jobs)])
  }

  async function exchange(exchange) {
    const call = new ExchangeCall(scopeOf, [{ name: 'scan', exchange }], false, () => undefined)
    const { rows } = await client.query(
      installed(
        'select holdfast_job_exchange_batch($1, $2, $3, $4, $5, $6, $7, $8, $9, 16000000, $10) as result',
      ),
      [...call.values, [`pause:${scopeOf('scan')}`]],
    )
    return call.parseResults(rows[0].result)[0]
  }

  /** The count may include earlier transactions of this connection. */
  async function countCalls(name) {
    const { rows } = await client.query(
      'select coalesce(pg_stat_get_xact_function_calls($1::regproc), 0)::int as calls',
      [routineNames.get(name) ?? name],
    )
    return rows[0].calls
  }

  it('runs the statement that leases only if a job is waiting', async () => {
    await client.query('begin')
    expect((await exchange({ writes: [], take })).taken).toEqual([])
    expect(await countCalls('holdfast_job_lease')).toBe(0)
    await add({ group: 'tenant' })
    expect((await exchange({ writes: [], take })).taken).toMatchObject([{ id: 'a' }])
    expect(await countCalls('holdfast_job_lease')).toBe(1)
  })

  it('plans the statements of a fetch once', async () => {
    await client.query('create extension pg_stat_statements; select pg_stat_statements_reset()')
    for (let count = 0; count < 20; count++) await exchange({ writes: [], take })
    const { rows } = await client.query(
      'select max(calls)::int as calls, max(plans)::int as plans from pg_stat_statements where not toplevel',
    )
    expect(rows).toEqual([{ calls: 20, plans: 1 }])
  })

  it('ends a job without opening the journal, and only under its lease', async () => {
    await add()
    await exchange({ writes: [], take })
    const write = async (one) => (await exchange({ writes: [one] })).written[0]
    expect(await write({ ...end, lease: 'other' })).toMatchObject({ outcome: 'refused' })
    expect(await write({ ...end, seen: 1 })).toMatchObject({ outcome: 'behind' })
    await client.query('begin')
    expect(await write(end)).toEqual({
      outcome: 'applied',
      state: 'ended',
      status: 'completed',
      entries: 0,
    })
    const locks = await client.query(
      "select from pg_locks where pid = pg_backend_pid() and relation = 'holdfast_job_entry'::regclass",
    )
    expect(locks.rowCount).toBe(0)
  })

  it('stores a step of a tagged run without firing the trigger for tags', async () => {
    await add({ tags: { customer: 'c' } })
    await exchange({ writes: [], take })
    await client.query('begin')
    const before = await countCalls('holdfast_job_sync_v2')
    const { rows } = await client.query(installed(APPEND), [
      `${scopeOf('scan')}a`,
      'l',
      'step',
      null,
      '1',
    ])
    expect(rows).toEqual([{ result: '["running",1]' }])
    expect(await countCalls('holdfast_job_sync_v2')).toBe(before)
    await exchange({ writes: [{ ...end, seen: 1 }] })
    expect(await countCalls('holdfast_job_sync_v2')).toBe(before + 1)
  })

  it.each([1, 100_000])(
    'stores each step of a lone run with the shortcut, given an input of %i characters',
    async (length) => {
      await client.query('drop schema public cascade; create schema public')
      await client.query('create extension pg_stat_statements; select pg_stat_statements_reset()')
      const pool = new Pool({ connectionString: server.url })
      const node = holdfast({ namespace: 'test', jobs: postgres(pool), observe: [] })
      try {
        const order = workflow(node, 'order', {}, async (_, flow) => {
          for (const name of 'abc') await flow.step(name, () => name)
        })
        await node.start()
        await order.run('x'.repeat(length))
      } finally {
        await node.stop()
        await pool.end()
      }
      const { rows } = await client.query(
        "select calls::int from pg_stat_statements where query like 'select holdfast\\_job\\_append%'",
      )
      expect(rows).toEqual([{ calls: 3 }])
    },
  )
})
