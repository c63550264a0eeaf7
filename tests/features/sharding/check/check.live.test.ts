/** The readers of the catalog on real servers. MariaDB is in `check.long.test.ts`. */
import { describe, vi } from 'vitest'
import { engineSuiteWith } from '../../../../src/api/testing/engines.ts'
import { fixture } from '../fixture.ts'
import { checkCases } from './check-cases.ts'

vi.setConfig({ testTimeout: 120_000 })

describe('sqlite', () => checkCases(fixture('sqlite')))
for (const engine of ['postgres', 'mysql'] as const)
  engineSuiteWith(describe, { controlled: true })(engine, engine, () => checkCases(fixture(engine)))
