/** The cases that `tables.live.test.ts` runs only on SQLite, on each engine. */
import { vi } from 'vitest'
import { onEachEngine } from '../fixture.ts'
import { broadcastCases } from './broadcast-cases.ts'
import { cascadeCases } from './cascade-cases.ts'
import { tableCases } from './table-cases.ts'

vi.setConfig({ testTimeout: 120_000 })

onEachEngine((fixture) => {
  tableCases(fixture)
  broadcastCases(fixture)
  cascadeCases(fixture)
})
