/** Stores that a release wrote, with work in flight, open whole in today's build. */
import { describe, test } from 'vitest'
import { engineSuiteWith } from '../../src/testing/engines/index.ts'
import { loadDump } from './dumps.mjs'
import { expectedOf } from './expected.mjs'
import { newStore, project, releases, runProgram } from './stores.mjs'

const engineSuite = engineSuiteWith(describe, { controlled: true })

for (const version of Object.keys(releases)) {
  const opens = (engine) =>
    test(`every kind of stored thing on ${engine} is read back`, async ({ expect }) => {
      await using store = await newStore(engine)
      const written = await loadDump(version, store)
      expect(await runProgram(project, 'read', store, written)).toEqual(expectedOf(written.facts))
    })

  describe(`files of ${version}`, () => {
    opens('sqlite')
    opens('cluster')
  })
  for (const engine of ['redis', 'postgres', 'mariadb']) {
    engineSuite(engine, `a dump of ${version}`, () => opens(engine))
  }
}
