/** Triggers and `holdfast_begin_job` for sessions whose `search_path` does not lead to the tables. */
import { execFileSync } from 'node:child_process'
import pg from 'pg'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import {
  type EngineServer,
  engineSuiteWith,
  postgresServer,
} from '../../../../src/api/testing/engines.ts'
import {
  qualifyStatements,
  schemaStatements,
} from '../../../../src/core/runtime/migrations/sql-statements.ts'
import { postgresJobSchema } from '../../../../src/drivers/postgres/jobs/schema.ts'
import { postgresStoreSchema } from '../../../../src/drivers/postgres/server/schema.ts'
import { installed } from '../store-sql.ts'

const statements = [postgresStoreSchema, postgresJobSchema].flatMap((schema) =>
  schemaStatements(schema, 'postgres'),
)

engineSuiteWith(describe, { controlled: true })('postgres', 'another search_path', () => {
  let server: EngineServer
  beforeAll(async () => {
    server = await postgresServer({ settings: { fsync: 'off' } })
  })
  afterAll(() => server.stop())
  const urlOf = (database: string) => server.url.replace(/postgres$/, database)

  async function connect(database: string) {
    if (database !== 'postgres') await (await connect('postgres'))(`create database ${database}`)
    const client = new pg.Client(urlOf(database))
    await client.connect()
    onTestFinished(() => client.end())
    return async (text: string) =>
      [await client.query({ text, rowMode: 'array' })].flat().at(-1).rows.flat()
  }

  /** Three completed jobs with a tag and a stored count, in the schema of the role `name`. */
  async function install(name: string, schema?: string) {
    const query = await connect(name)
    await query(`create role ${name}; create schema authorization ${name}; set role ${name}`)
    await query(qualifyStatements(schema, statements).join(';'))
    expect(await query('show search_path')).toEqual(['"$user", public'])
    await query(`reset role;
      select ${name}.holdfast_begin_job('n', 'mail', '1', id => n::text, tags => '{"a":"b"}') from generate_series(1, 3) n;
      update ${name}.holdfast_job set state = 'ended', status = 'completed', changed = 1000;
      set local search_path = ${name};
      select holdfast_job_merge_counts(scope, 5000, null) from holdfast_job_name`)
    return query
  }
  const counts = (schema: string) =>
    installed(`set local search_path = ${schema};
    select jobs::int, (select count(*)::int from holdfast_job_tag)
    from holdfast_job_name, holdfast_job_count_statuses(scope) as counted (status text, jobs bigint) where status = 'completed'`)

  test.each([
    ['implicit', undefined],
    ['named', 'named'],
  ])('a restore in two passes is complete, with the schema %s', async (name, schema) => {
    await install(name, schema)
    const query = await connect(`${name}_copy`)
    for (const pass of ['--schema-only', '--data-only']) {
      const input = execFileSync('pg_dump', [pass, urlOf(name)])
      execFileSync('psql', ['-qX', '-vON_ERROR_STOP=1', urlOf(`${name}_copy`)], { input })
    }
    expect(await query(counts(name))).toEqual([3, 3])
  })

  test('an operator can delete jobs, also after renaming the schema, and keeps the path', async () => {
    const query = await install('worker')
    expect(await query("delete from worker.holdfast_job where id = '1'; show search_path")).toEqual(
      ['"$user", public'],
    )
    await query(
      "alter schema worker rename to other; delete from other.holdfast_job where id = '2'",
    )
    expect(await query(counts('other'))).toEqual([1, 1])
    await query('truncate other.holdfast_job')
    expect((await query(counts('other')))[0]).toBe(0)
  })

  test('an entry of a topic gets its offset, unless it is being restored', async () => {
    const query = await install('topics')
    await query(`insert into topics.holdfast_log (name, partitions, retain_ms, length_max, xid_offset, server_start)
      values ('log', 1, 1000, 1000, 500, pg_postmaster_start_time())`)
    const shiftWith = (path: string) =>
      query(`select set_config('search_path', '${path}', true);
        insert into topics.holdfast_log_entry (log, partition, id, body) values (1, 0, '', '')
        returning (xid::text::bigint - txid_current())::int`)
    expect([await shiftWith('public'), await shiftWith('')]).toEqual([[500], [0]])
  })
})
