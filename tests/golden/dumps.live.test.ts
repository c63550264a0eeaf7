/** Stores that a release wrote on a server, with work in flight, open whole in today's build. */
import { describe, test } from 'vitest'
import { engineSuiteWith } from '../../src/api/testing/engines.ts'
import { opens } from './opens.mjs'
import { releases } from './stores.mjs'

const engineSuite = engineSuiteWith(describe, { controlled: true })

for (const version of Object.keys(releases)) {
  for (const engine of ['redis', 'postgres', 'mariadb']) {
    engineSuite(engine, `a dump of ${version}`, () => void test(...opens(version, engine)))
  }
}
