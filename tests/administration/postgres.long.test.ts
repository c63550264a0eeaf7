import { describe, expect, it } from 'vitest'
import { migrate, pendingMigrations } from '../../src/api/migrations.ts'
import { engineSuiteWith } from '../../src/api/testing/engines.ts'
import { postgresData, postgresOwner } from '../../src/testing/engines/postgres/postgres-data.ts'
import { loadDump } from '../golden/dumps.mjs'
import { expectedOf } from '../golden/expected.mjs'
import { kindsOf } from '../golden/program/kinds.mjs'
import { newStore, project, releases, runProgram } from '../golden/stores.mjs'
import { copy, newServer, replicateTo } from './postgres-operations.ts'
import { programsOf, runTool } from './programs.ts'
import { rehearse } from './rehearsal.ts'
import { connect, createTables } from './shop.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })

engineSuite('postgres', 'a database on Postgres', () => {
  it.for([
    ['a whole dump', [[]]],
    ['a dump of its data, into tables whose triggers fire', [['--schema-only'], ['--data-only']]],
    [
      'a dump of its data, with disabled triggers',
      [['--schema-only'], ['--data-only', '--disable-triggers']],
    ],
  ])('is restored from %s', async ([, passes]) => {
    await rehearse((await newServer()).url, async (url, stopWriters) => {
      const target = (await newServer()).url
      for (const flags of passes) await copy(url, target, flags)
      await stopWriters()
      return target
    })
  })

  it('is restored from a dump of its data, into the tables of holdfast migrate', async () => {
    await rehearse((await newServer()).url, async (url, stopWriters) => {
      const target = (await newServer()).url
      await createTables(target)
      await copy(url, target, ['--schema-only', '--table=bookings'])
      await copy(url, target, [
        '--data-only',
        '--exclude-table-data=holdfast_migration',
        '--exclude-table-data=holdfast_format',
      ])
      await stopWriters()
      return target
    })
  })

  engineSuite('postgres18', 'is upgraded to Postgres 18', () => {
    it('by logical replication, after which holdfast migrate advances its sequences', async () => {
      async function advance(url: string): Promise<void> {
        const { driver, end } = connect(url)
        expect(await migrate(driver)).toEqual(
          expect.arrayContaining(
            ['stores', 'jobs', 'outbox', 'event-store'].map((schema) => `${schema}/sequences`),
          ),
        )
        expect(await pendingMigrations(driver).finally(end)).toEqual([])
      }
      await rehearse((await newServer()).url, replicateTo('postgres18', advance))
    })

    it('by logical replication, with every kind of stored data and a resharding under way', async () => {
      await using store = await newStore('postgres')
      const { url, folder } = store.address
      const written = await loadDump(Object.keys(releases).at(-1), store)
      const target = await replicateTo('postgres18')(url, async () => {})
      // The cache is unlogged, so it arrives empty.
      const kinds = await kindsOf()
      const facts = Object.fromEntries(
        Object.entries(written.facts).filter(([name]) => !kinds[name].needs.includes('cache')),
      )
      const copied = { engine: 'postgres', address: { url: target, folder } }
      expect(await runProgram(project, 'read', copied, { ...written, facts })).toEqual(
        expectedOf(facts),
      )
    })

    it('by pg_upgrade', async () => {
      const [oldData, newData] = [await postgresData(), await postgresData('postgres18')]
      const old = await newServer('postgres', oldData)
      await rehearse(old.url, async (_, stopWriters) => {
        await stopWriters()
        const asOwner = { cwd: newData, ...postgresOwner() }
        await runTool('postgres', 'pg_ctl', ['stop', '-m', 'fast', '-D', oldData], asOwner)
        // Only Postgres 18 has them by default, and both sides must agree.
        await runTool('postgres18', 'pg_checksums', ['--disable', '--no-sync', newData], asOwner)
        const sides = ['-b', programsOf('postgres'), '-d', oldData, '-D', newData]
        await runTool('postgres18', 'pg_upgrade', ['-U', 'postgres', '-N', ...sides], asOwner)
        return (await newServer('postgres18', newData)).url
      })
    })
  })
})
