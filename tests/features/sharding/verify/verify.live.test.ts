import { describe, vi } from 'vitest'
import { engineSuiteWith } from '../../../../src/api/testing/engines.ts'
import { fixture } from '../fixture.ts'
import { verifyCases } from './cases.ts'

vi.setConfig({ testTimeout: 120_000 })
describe('sqlite', () => verifyCases(fixture('sqlite')))
engineSuiteWith(describe, { controlled: true })('postgres', 'postgres', () =>
  verifyCases(fixture('postgres')),
)
