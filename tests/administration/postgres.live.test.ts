import { describe, expect, it } from 'vitest'
import { engineSuiteWith } from '../../src/api/testing/engines.ts'
import { newServer, replicateTo } from './postgres-operations.ts'
import { rehearse } from './rehearsal.ts'

engineSuiteWith(describe, { controlled: true })('postgres', 'a database on Postgres', () => {
  it('moves by logical replication, without its sequences', async () => {
    const events = await rehearse((await newServer()).url, replicateTo('postgres'))
    for (const schema of ['stores', 'outbox', 'event-store', 'shards'])
      expect(events).toContain(`migrationApplied ${schema}/sequences`)
  })
})
