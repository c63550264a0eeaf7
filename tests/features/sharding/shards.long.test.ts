/** Shards and resharding on SQLite, Postgres, MariaDB and MySQL. All cases of an engine share one server. */
import { vi } from 'vitest'
import { clientCases } from './client-cases.ts'
import { crashCases } from './crash-cases.ts'
import { onEachEngine } from './fixture.ts'
import { moveCases } from './move-cases.ts'
import { queryCases } from './query-cases.ts'

vi.setConfig({ testTimeout: 240_000 })

onEachEngine((fixture) => {
  queryCases(fixture)
  clientCases(fixture)
  moveCases(fixture)
  crashCases(fixture)
})
