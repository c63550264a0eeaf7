/** Who else can read what Holdfast stores and sends. */
import { describe, expect, onTestFinished, test } from 'vitest'
import { lock } from '../../../src/api/coordination.ts'
import { aggregate } from '../../../src/api/data.ts'
import { postgres } from '../../../src/api/drivers/postgres.ts'
import { job } from '../../../src/api/jobs.ts'
import { migrate, migrationSql } from '../../../src/api/migrations.ts'
import { engineSuiteWith, postgresProfile } from '../../../src/api/testing/engines.ts'
import { holdfast } from '../../../src/index.ts'
import { ownPostgres } from './fixture.ts'
import { clients } from './profiles.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })

async function use(driver) {
  const node = holdfast({ namespace: 'shop', otherwise: driver })
  const mail = job(node, 'mail')
  const notes = aggregate(node, 'note', { initial: 0, apply: (count: number) => count + 1 })
  const invoices = lock(node, 'invoice')
  await node.start()
  onTestFinished(() => node.stop())
  await mail.begin({ token: 'secret' })
  await invoices.run('secret', () => notes.run('ann', () => ['secret']))
  return { node }
}

const reachableBy = (role: string) => `
  SELECT relname AS name FROM pg_class WHERE relname LIKE 'holdfast%' AND relname <> 'holdfast_shard_row_lastval'
    AND relkind IN ('r', 'S') AND has_table_privilege('${role}', oid, 'SELECT')
  UNION ALL SELECT proname FROM pg_proc WHERE proname LIKE 'holdfast%' AND has_function_privilege('${role}', oid, 'EXECUTE')`

engineSuite('postgres', 'default privileges', () => {
  test('are revoked from new and existing objects, and explicit grants stay', async () => {
    const { pool, ask, server } = await ownPostgres()
    await ask(`CREATE ROLE anon; CREATE ROLE authenticated; CREATE USER app;
      ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT ALL ON TABLES TO anon, authenticated, app;
      ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT ALL ON SEQUENCES TO anon, authenticated, app;
      ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT ALL ON FUNCTIONS TO anon, authenticated;
      ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO PUBLIC; CREATE TABLE own (id int)`)
    await use(postgres(pool))
    expect(await ask(reachableBy('anon'))).toEqual([])
    await ask(await migrationSql('postgres', { stores: false, tables: ['inbox'] }))
    expect(await ask(reachableBy('authenticated'))).toEqual([])

    await migrate(postgres(pool), { grant: 'authenticated' })
    const granted = await ask(reachableBy('authenticated'))
    await ask('GRANT ALL ON holdfast_event TO anon; GRANT SELECT ON holdfast_record TO PUBLIC')
    await use(postgres(pool))
    expect(await ask(reachableBy('anon'))).toEqual([])
    expect(await ask(reachableBy('authenticated'))).toHaveLength(granted.length)
    expect(await ask("SELECT has_table_privilege('anon', 'own', 'SELECT') AS can")).toEqual([
      { can: true },
    ])
    await use(postgres(server.url.replace('postgres@', 'app@')))
  })
})

engineSuite(['postgres', 'pgbouncer'], 'other session defaults behind PgBouncer', () => {
  test('keep values out of the text of statements', async () => {
    const settings = { default_transaction_isolation: 'serializable', synchronous_commit: 'off' }
    const profile = await postgresProfile('pooled', { settings })
    onTestFinished(() => profile.stop())
    for (const [name, connect] of Object.entries(clients)) {
      const { client, end } = connect(profile.url)
      onTestFinished(end)
      const { node } = await use(postgres(client))
      const text = `SELECT current_query() AS text, ?::text AS value,
        current_setting('transaction_isolation') AS level, current_setting('synchronous_commit') AS commit`
      const database = await node.port('database')
      await expect(database.run({ text: 'SELECT 1 / ?::int', values: [0] })).rejects.toThrow()
      const { rows } = await database.run({ text, values: ['secret'] })
      expect(rows[0], name).toEqual({
        text: expect.not.stringContaining('secret'),
        value: 'secret',
        level: 'read committed',
        commit: 'on',
      })
    }
  })
})
