import { describe, expect, it, onTestFinished } from 'vitest'
import { engineSuiteWith, mysqlProfile } from '../../src/api/testing/engines.ts'
import { query } from '../contract/harness/servers.ts'
import { dump, load, newServer } from './mysql-operations.ts'
import { runTool } from './programs.ts'
import { rehearse } from './rehearsal.ts'
import { createTables } from './shop.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })

engineSuite('mysql', 'a database on MySQL', () => {
  it('is restored from a whole dump', async () => {
    await rehearse(await newServer(), async (url, stopWriters) => {
      const target = await newServer()
      await load(target, await dump(url, '--routines'))
      await stopWriters()
      return target
    })
  })

  it('is restored from a dump of its data, into the tables of holdfast migrate', async () => {
    await rehearse(await newServer(), async (url, stopWriters) => {
      const target = await newServer()
      await createTables(target)
      await query(target, 'CREATE TABLE bookings (id INT PRIMARY KEY)')
      const ignored = ['holdfast_change', 'holdfast_migration'].map(
        (table) => `--ignore-table=test.${table}`,
      )
      await load(target, await dump(url, '--no-create-info', '--skip-triggers', ...ignored))
      await stopWriters()
      return target
    })
  })

  it('fails over to its replica', async () => {
    const profile = await mysqlProfile('failover')
    onTestFinished(() => profile.stop())
    await rehearse(profile.ownerUrl, async (url, stopWriters) => {
      await stopWriters()
      await profile.failOver()
      await profile.server.stop()
      return url
    })
  })

  engineSuite('perconaToolkit', 'with pt-online-schema-change', () => {
    it('gets a new column in a followed, a sharded and a broadcast table', async () => {
      await rehearse(await newServer(), async (url, stopWriters) => {
        const triggers = async () =>
          (await query(url, 'SHOW TRIGGERS')).map((row) => `${row.Table} ${row.Trigger}`).sort()
        const before = await triggers()
        for (const table of ['articles', 'orders', 'regions'])
          await runTool('perconaToolkit', 'pt-online-schema-change', [
            '--no-version-check',
            '--recursion-method=none',
            '--preserve-triggers',
            '--alter=ADD COLUMN added INT',
            '--execute',
            `h=127.0.0.1,P=${new URL(url).port},u=root,D=test,t=${table}`,
          ])
        expect(await triggers()).toEqual(before)
        await stopWriters()
        return url
      })
    })
  })
})
