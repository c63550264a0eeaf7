/** Table shards and broadcast tables against one unsharded database. The long tests have more schemas, queries and engines. */
import { it, vi } from 'vitest'
import { onEachEngine } from '../fixture.ts'
import { misplacedCases, pauseCases } from '../resharding/misplaced-cases.ts'
import { broadcastCases } from './broadcast-cases.ts'
import { cascadeCases } from './cascade-cases.ts'
import { expectTableShardsEqual } from './equivalence.ts'
import { guardCases } from './guard-cases.ts'
import { alterCases, postgresHandoverCases } from './migration-cases.ts'
import { pitfallCases } from './pitfall-cases.ts'
import { tableCases } from './table-cases.ts'

vi.setConfig({ testTimeout: 120_000 })

onEachEngine((fixture) => {
  if (fixture.engine === 'sqlite') {
    tableCases(fixture)
    broadcastCases(fixture)
    cascadeCases(fixture)
    misplacedCases(fixture)
  }
  if (fixture.engine === 'postgres') postgresHandoverCases(fixture)
  if (fixture.engine === 'postgres') pauseCases(fixture)
  guardCases(fixture)
  alterCases(fixture)
  pitfallCases(fixture)
  it.each(fixture.engine === 'sqlite' ? [1, 5] : [1])(
    'SH-6: queries over schema %i equal one database, through a resharding',
    (seed) => expectTableShardsEqual(fixture, seed, 30),
  )
})
