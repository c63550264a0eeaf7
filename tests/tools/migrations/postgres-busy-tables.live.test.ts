/** Migrations of Postgres tables that are large, or that autovacuum is working on. */
import pg from 'pg'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { postgres } from '../../../src/api/drivers/postgres.ts'
import { engineSuiteWith, postgresServer } from '../../../src/api/testing/engines.ts'
import {
  migrationStatements,
  schemaStatements,
} from '../../../src/core/runtime/migrations/sql-statements.ts'
import { holdfast } from '../../../src/index.ts'
import { joinedSchemas, storeSchemas } from '../../../src/tools/migrations/catalogue.ts'

const schemas = [...storeSchemas.postgres, joinedSchemas.outbox]
let server: Awaited<ReturnType<typeof postgresServer>>
let sql: pg.Client

const messagesIn = (
  table,
  count,
) => `insert into ${table} (queue, state, since, id, body, published_ms)
  select 1, 'r', now(), n, repeat('x', 1500), 0 from generate_series(1, ${count}) n`
const rows = {
  holdfast_queue_message: messagesIn('holdfast_queue_message', 2_000),
  holdfast_job: `insert into holdfast_job
    (seq, created, changed, due, priority, child, key, scope, id, grp, state, status, meta, input)
    select n, 0, 0, 0, 0, false, 's:' || n, 's:', n, '', 'waiting', 'waiting', '', repeat('x', 1500)
    from generate_series(1, 2000) n`,
  holdfast_outbox: `insert into holdfast_outbox (outbox, target, id, message, at)
    select 'o', 't', 'i', repeat('x', 1500), 0 from generate_series(1, 2000)`,
}

async function warningsAtStart(schema) {
  const warnings = []
  const node = holdfast({
    namespace: 'shop',
    otherwise: postgres(server.url, { schema }),
    observe: [{ event: (name, fields) => name === 'serverSettingUnsafe' && warnings.push(fields) }],
  })
  await node.port('queues')
  await node.stop()
  return warnings
}

engineSuiteWith(describe, { controlled: true })('postgres', 'migrations of busy tables', () => {
  beforeAll(async () => {
    server = await postgresServer({ settings: { autovacuum_naptime: '1' } })
    sql = new pg.Client(server.url)
    await sql.connect()
  })
  afterAll(async () => {
    await sql.end()
    await server.stop()
  })

  test.each([
    ['stores', 'holdfast_queue_message'],
    ['jobs', 'holdfast_job'],
    ['outbox', 'holdfast_outbox'],
  ])('%s migrate at the first attempt during an autovacuum', async (name, table) => {
    const schema = schemas.find((one) => one.name === name)
    const released = ['baseline', ...(name === 'stores' ? ['queue-vacuum'] : [])]
    for (const one of released)
      await sql.query(migrationStatements(schema, 'postgres', one).join(';'))
    await sql.query(
      `alter table ${table} set (autovacuum_vacuum_cost_delay = 100, autovacuum_vacuum_cost_limit = 1); ${rows[table]}`,
    )
    const count = async (text) => (await sql.query(text)).rowCount
    const vacuums = `select from pg_locks where relation = '${table}'::regclass and mode = 'ShareUpdateExclusiveLock'`
    await expect.poll(() => count(vacuums), { timeout: 20_000 }).toBe(1)
    for (const statement of schemaStatements(schema, 'postgres')) await sql.query(statement)
    const applied = await count(`select from holdfast_migration where schema_name = '${name}'`)
    expect(applied).toBe(schema.migrations.length)
    await sql.query(`alter table ${table} set (autovacuum_enabled = off)`)
  })

  test('each start warns of the index that a large queue table lacks, until it is built', async () => {
    expect(await warningsAtStart('large')).toEqual([])
    await sql.query(`alter table large.holdfast_queue_message set (autovacuum_enabled = off);
      drop index large.holdfast_queue_arrived; delete from large.holdfast_migration where name = 'queue-arrivals';
      ${messagesIn('large.holdfast_queue_message', 22_000)}`)
    const warnings = await warningsAtStart('large')
    expect(warnings).toMatchObject([
      { setting: 'the index holdfast_queue_arrived', found: 'missing' },
    ])
    expect(await warningsAtStart('large')).toEqual(warnings)
    await sql.query(warnings[0].change.split('`')[1])
    expect(await warningsAtStart('large')).toEqual([])

    await sql.query(
      "update pg_index set indisvalid = false where indexrelid = 'large.holdfast_queue_arrived'::regclass",
    )
    const [invalid] = await warningsAtStart('large')
    await sql.query(invalid.change.split('`')[1])
    expect(await warningsAtStart('large')).toEqual([])
  })
})
