import { describe, vi } from 'vitest'
import { engineSuiteWith } from '../../../../src/api/testing/engines.ts'
import { fixture } from '../fixture.ts'
import { verifyCases } from './cases.ts'

vi.setConfig({ testTimeout: 120_000 })
for (const engine of ['mysql', 'mariadb'] as const)
  engineSuiteWith(describe, { controlled: true })(engine, engine, () =>
    verifyCases(fixture(engine)),
  )
