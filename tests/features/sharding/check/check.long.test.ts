/** The reader of the catalog on MariaDB. */
import { describe, vi } from 'vitest'
import { engineSuiteWith } from '../../../../src/api/testing/engines.ts'
import { fixture } from '../fixture.ts'
import { checkCases } from './check-cases.ts'

vi.setConfig({ testTimeout: 120_000 })

engineSuiteWith(describe, { controlled: true })('mariadb', 'mariadb', () =>
  checkCases(fixture('mariadb')),
)
