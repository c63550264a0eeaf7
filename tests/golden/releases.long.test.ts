/** A release's own build writes to a live server and crashes; today's build reads everything back. */
import { describe, expect, test } from 'vitest'
import { engineSuiteWith } from '../../src/api/testing/engines.ts'
import { expectedOf } from './expected.mjs'
import { isAtLeast } from './program/kinds.mjs'
import {
  builtRelease,
  liveEngines,
  newStore,
  project,
  releases,
  runProgram,
  writeStore,
} from './stores.mjs'

const engineSuite = engineSuiteWith(describe, { controlled: true })
const since02 = liveEngines.map((engine) => ({ engine }))
const since03 = [
  { engine: 'mysql' },
  { engine: 'kafka', options: { groups: 'kafka' } },
  { engine: 'nats', options: { format: 'plain' } },
]

for (const [version, commit] of Object.entries(releases)) {
  for (const { engine, options } of [...since02, ...(isAtLeast(version, '0.3') ? since03 : [])]) {
    const how = options ? ` with ${JSON.stringify(options)}` : ''
    engineSuite(engine, `what ${version} wrote${how}`, () => {
      test(`is read back from ${engine}`, { timeout: 900_000 }, async () => {
        const build = builtRelease(commit)
        await using store = await newStore(engine)
        const written = await writeStore(build, store, version, 9_650, options)
        expect(await runProgram(project, 'read', store, written)).toEqual(expectedOf(written.facts))
      })
    })
  }
}
