import { describe, it } from 'vitest'
import { engineSuiteWith } from '../../src/api/testing/engines.ts'
import { query } from '../contract/harness/servers.ts'
import { dump, load, newServer } from './mysql-operations.ts'
import { rehearse } from './rehearsal.ts'

engineSuiteWith(describe, { controlled: true })('mysql', 'a database on MySQL', () => {
  it('is restored from a dump of its data, into new tables whose triggers fire', async () => {
    await rehearse(await newServer(), async (url, stopWriters) => {
      const schema = await dump(url, '--no-data', '--routines')
      const data = await dump(
        url,
        '--no-create-info',
        '--skip-triggers',
        '--ignore-table=test.holdfast_change',
      )
      await stopWriters()
      await query(url, 'CREATE DATABASE restored')
      const target = new URL('/restored', url).href
      // As from a migration tool, the tables start without their counters.
      await load(target, schema.replaceAll(/ AUTO_INCREMENT=\d+/g, '') + data)
      return target
    })
  })
})
