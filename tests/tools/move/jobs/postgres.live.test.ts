/** The collection of jobs on Postgres, with other settings and clients than the default ones. */

import { postgres } from 'holdfast/drivers/postgres'
import { migrate } from 'holdfast/migrations'
import { engineSuiteWith } from 'holdfast/testing/engines'
import postgresJs from 'postgres'
import { describe, expect, onTestFinished, test } from 'vitest'
import { databasesOn } from '../../migrations/servers.ts'
import { stateCase } from './cases.ts'
import { newContext, sideOf } from './sides.ts'

engineSuiteWith(describe, { controlled: true })('postgres', 'jobs on Postgres', () => {
  const newDatabase = databasesOn('postgres')

  describe('from a schema through postgres.js, to a role that has only the usual grants', () => {
    async function inSchema() {
      const { url, sql } = await newDatabase()
      await sql('CREATE SCHEMA "Shop-1"')
      const client = postgresJs(url, { onnotice() {} })
      onTestFinished(() => client.end())
      return sideOf(postgres(client, { schema: 'Shop-1' }))
    }
    async function asService() {
      const { url, sql, role, service } = await newDatabase()
      await sql('CREATE SCHEMA shop')
      await migrate(postgres(url, { schema: 'shop' }), { grant: role })
      return sideOf(postgres(service.url, { schema: 'shop', migrate: false }))
    }
    stateCase(inSchema, asService)
  })

  test('asking for the names creates no table', async () => {
    const { url, sql } = await newDatabase()
    const transfer = await postgres(url).transfer(newContext())
    onTestFinished(() => transfer.close())
    expect(await transfer.collections.jobs.names()).toEqual([])
    expect(await sql("SELECT 1 FROM pg_class WHERE relname LIKE 'holdfast%'")).toEqual([])
  })
})
