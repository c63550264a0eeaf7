/** Rehearses the dumps of the next release: today's build writes them to a temporary folder, and reads them back. */
import { describe, type TestContext, test } from 'vitest'
import { engineSuiteWith } from '../../src/api/testing/engines.ts'
import { dumpedEngines, loadDump, saveDump } from './dumps.mjs'
import { expectedOf } from './expected.mjs'
import { liveEngines, newStore, project, runProgram, writeStore } from './stores.mjs'

const engineSuite = engineSuiteWith(describe, { controlled: true })

const readsBack = (engine: string) =>
  test(`what today's build wrote on ${engine} is read back`, { timeout: 900_000 }, async ({
    expect,
  }: TestContext) => {
    await using first = await newStore(engine)
    const written = await writeStore(project, first, undefined, 9_670)
    const isDumped = dumpedEngines.includes(engine)
    await using second = isDumped ? await newStore(engine) : undefined
    if (second) {
      await saveDump(first.address.folder, first, written)
      await loadDump(first.address.folder, second)
    }
    expect(await runProgram(project, 'read', second ?? first, written)).toEqual(
      expectedOf(written.facts),
    )
  })

for (const engine of ['sqlite', 'cluster']) readsBack(engine)
for (const engine of ['redis', 'postgres', 'mariadb', 'mysql', ...liveEngines])
  engineSuite(engine, 'a server', () => void readsBack(engine))
