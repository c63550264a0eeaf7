/** Generated schemas, rows and queries on every SQL engine. CI runs a few on SQLite: see `sqlite/`. */
import { it, vi } from 'vitest'
import { expectEqualToOneDatabase, schemaSeeds } from './equivalence.ts'
import { onEachEngine } from './fixture.ts'
import { expectTableShardsEqual } from './tables/equivalence.ts'

vi.setConfig({ testTimeout: 240_000 })

onEachEngine((fixture) => {
  it.each(schemaSeeds(30))(
    'SH-6: queries over the shards of schema %i equal one database',
    (seed) => expectEqualToOneDatabase(fixture, seed, 150),
  )

  it.each(schemaSeeds(12))(
    'SH-4, SH-6: table shards and a broadcast table of schema %i equal one database, through a resharding',
    (seed) => expectTableShardsEqual(fixture, seed, 60),
  )
})
