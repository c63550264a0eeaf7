/** The installation of the guard, and the mover's own checks, on each engine. */
import { vi } from 'vitest'
import { onEachEngine } from '../fixture.ts'
import { misplacedCases, pauseCases } from '../resharding/misplaced-cases.ts'
import { guardInstallCases } from './guard-cases.ts'

vi.setConfig({ testTimeout: 120_000 })

onEachEngine((fixture) => {
  guardInstallCases(fixture)
  misplacedCases(fixture)
  if (fixture.engine !== 'sqlite') pauseCases(fixture)
})
