/** A release's own build writes to a live server and crashes; today's build reads everything back. */
import { describe, expect, test } from 'vitest'
import { engineSuiteWith } from '../../src/testing/engines/index.ts'
import { expectedOf } from './expected.mjs'
import { isAtLeast } from './program/kinds.mjs'
import { builtRelease, newStore, project, releases, runProgram, writeStore } from './stores.mjs'

const engineSuite = engineSuiteWith(describe, { controlled: true })
const engines = ['etcd', 'zookeeper', 'rabbitmq', 'nats', 'kafka', 's3', 'opensearch']

for (const [version, commit] of Object.entries(releases)) {
  for (const engine of isAtLeast(version, '0.3') ? [...engines, 'mysql'] : engines) {
    engineSuite(engine, `what ${version} wrote`, () => {
      test(`is read back from ${engine}`, { timeout: 900_000 }, async () => {
        const build = builtRelease(commit)
        await using store = await newStore(engine)
        const written = await writeStore(build, store, version, 9_650)
        expect(await runProgram(project, 'read', store, written)).toEqual(expectedOf(written.facts))
      })
    })
  }
}
