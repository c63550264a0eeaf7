import { loadDump } from './dumps.mjs'
import { expectedOf } from './expected.mjs'
import { newStore, project, runProgram } from './stores.mjs'

/** The title and body of a test in which today's build reads a release's dump. */
export const opens = (version, engine) => [
  `every kind of stored thing on ${engine} is read back`,
  async ({ expect, onTestFinished }) => {
    const store = await newStore(engine)
    onTestFinished(store.stop)
    const written = await loadDump(version, store, { keepsLeases: true })
    expect(await runProgram(project, 'read', store, written)).toEqual(expectedOf(written.facts))
  },
]
