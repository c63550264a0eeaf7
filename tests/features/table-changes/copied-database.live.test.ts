/** A database with a followed table is copied to another Postgres server, which then takes over. */
import { execFileSync } from 'node:child_process'
import { describe, expect, it, onTestFinished } from 'vitest'
import { postgres } from '../../../src/api/drivers/postgres.ts'
import { engineSuiteWith, postgresServer } from '../../../src/api/testing/engines.ts'
import { query } from '../../contract/harness/servers.ts'
import { createTable, define, eventually, startPrices } from './fixture.ts'

async function newPlace() {
  const { url, stop } = await postgresServer({ settings: { wal_level: 'logical' } })
  onTestFinished(() => stop())
  return { url, engines: { otherwise: postgres(url) }, run: (text) => query(url, text) }
}

function copy(from, to, ...flags) {
  const input = execFileSync('pg_dump', [...flags, from.url])
  const asReplica = ['-c', 'SET session_replication_role = replica']
  execFileSync('psql', ['-q', '-v', 'ON_ERROR_STOP=1', ...asReplica, '-f', '-', to.url], { input })
}

async function expectFollowed(place, table, cents) {
  const { prices } = await startPrices(place, table)
  await eventually(() => prices.get(1)).toBe(cents)
  for (const next of [10, 11, 12]) {
    await place.run(`UPDATE ${table} SET cents = ${next} WHERE id = 1`)
    await eventually(() => prices.get(1)).toBe(next)
  }
}

engineSuiteWith(describe, { controlled: true })('postgres', 'a copied database', () => {
  it('is replicated with all its tables, and followed after a switch without its sequences', async () => {
    const [blue, green] = await Promise.all([newPlace(), newPlace()])
    const table = await createTable(blue)
    const { node, prices } = await startPrices(blue, table)
    await blue.run(`INSERT INTO ${table} VALUES (1, 1)`)
    await eventually(() => prices.get(1)).toBe(1)
    await node.stop()
    copy(blue, green, '--schema-only')
    await blue.run('CREATE PUBLICATION everything FOR ALL TABLES')
    await green.run('ALTER SYSTEM SET wal_retrieve_retry_interval = 10')
    await green.run('SELECT pg_reload_conf()')
    await green.run(`CREATE SUBSCRIPTION upgrade CONNECTION '${blue.url}' PUBLICATION everything`)
    await eventually(() =>
      green.run("SELECT FROM pg_subscription_rel WHERE srsubstate <> 'r'"),
    ).toEqual([])
    for (const cents of [2, 3]) await blue.run(`UPDATE ${table} SET cents = ${cents}`)
    await eventually(() => green.run(`SELECT cents FROM ${table}`)).toEqual([{ cents: 3 }])
    const rows = 'SELECT seq FROM holdfast_change ORDER BY seq'
    expect(await green.run(rows)).toEqual(await blue.run(rows))

    await green.run('DROP SUBSCRIPTION upgrade')
    for (const cents of [4, 5, 6]) await green.run(`UPDATE ${table} SET cents = ${cents}`)
    await expectFollowed(green, table, 6)
  })

  it('takes a data-only restore whose rows fire the triggers', async () => {
    const [source, target] = await Promise.all([newPlace(), newPlace()])
    // It is loaded before holdfast_change.
    const table = 'articles'
    for (const place of [source, target]) {
      await place.run(`CREATE TABLE ${table} (id BIGINT PRIMARY KEY, cents INT)`)
      if (place === source) await place.run(`INSERT INTO ${table} SELECT generate_series(1, 50), 1`)
      for (const statement of define(place, table).changes.sql()) await place.run(statement)
    }
    await source.run(`UPDATE ${table} SET cents = 2 WHERE id = 1`)
    copy(source, target, '--data-only', '--exclude-table-data=holdfast_migration')
    await target.run(`UPDATE ${table} SET cents = 3 WHERE id = 1`)
    await expectFollowed(target, table, 3)
  })
})
