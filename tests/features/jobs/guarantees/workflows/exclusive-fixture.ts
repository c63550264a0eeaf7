/** What the tests of `flow.exclusive` share. */
import { workflow } from 'holdfast/jobs'
import { expect, it } from 'vitest'
import { withWorkflows } from '../../../../scenarios/workflow/fixture.sim.ts'

const keysName = 'holdfast:exclusive'

/** Each run executes the code that `begin` was given. `log` has the steps in the order in which they ran. */
function createRuns({ node, pass }, options = {}) {
  const log = []
  const codes = new Map()
  const runs = workflow(node, 'w', options, (input, flow) => {
    const note = (name, stepOptions) =>
      flow.step(name, () => void log.push(`${flow.id} ${name}`), stepOptions)
    return codes.get(input.code)(flow, note, input)
  })
  async function begin(id, code) {
    codes.set(id, code)
    await runs.begin({ code: id }, { id })
    await pass(300)
  }
  const undo = (name, durationMs = 1_000) => ({
    compensate: () => pass(durationMs).then(() => void log.push(name)),
  })
  const statusOf = async (id) => (await runs.find(id)).status
  return { runs, log, codes, begin, undo, statusOf }
}

export const enter = (options) => (flow, note) => flow.exclusive('k', () => note('in'), options)
export const hold = (options) => (flow, note) =>
  flow.exclusive('k', () => note('in').then(() => flow.waitForSignal('go')), options)

/** At the end of each test, no key may be stored. */
export const test = (name, body, options) =>
  it(
    name,
    withWorkflows(async (fixture) => {
      await body({ ...fixture, ...createRuns(fixture, options) })
      await fixture.pass(1_500)
      await expectNoKeys(fixture.node)
      expect(fixture.events('jobInterrupted')).toEqual([])
    }),
  )

export async function expectNoKeys(node) {
  const { statuses } = await (await node.port('jobs')).counts(keysName)
  expect(Object.values(statuses).filter(Boolean)).toEqual([])
}

/** Kills the process once the store has applied its write number `point`. @returns a function that counts the writes so far. */
export async function killAfterWrite(deployed, point) {
  const store = await deployed.node.port('jobs')
  let writes = 0
  for (const method of ['add', 'exchange']) {
    const host = store.batch ?? store
    const original = host[method]
    host[method] = async (...parameters) => {
      const result = await original(...parameters)
      const isPoll = JSON.stringify(parameters).includes('"writes":[]')
      if (isPoll || ++writes !== point) return result
      deployed.kill()
      return new Promise(() => {})
    }
  }
  return () => writes
}
