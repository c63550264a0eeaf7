/** An attempt that a stopping node refuses as `closed` is interrupted, and has not failed. */
import { refuse } from 'holdfast'
import { job, workflow } from 'holdfast/jobs'
import { expect } from 'vitest'
import { ClosedError } from '../../../../src/core/errors/errors.ts'
import { fail, nothing } from './helpers.ts'
import { test } from './virtual-time.ts'

const once = { attemptsMax: 1 }
const kinds = {
  job(node, work) {
    job(node, 'j').consume(work, once)
    return job(node, 'j')
  },
  step: (node, work) => workflow(node, 'w', (_, flow) => flow.step('s', work, once)),
  compensation: (node, compensate) =>
    workflow(node, 'w', async (_, flow) => {
      await flow.step('s', nothing, { compensate })
      return refuse('undo')
    }),
}
/** A stopping node refuses to define a worker. */
const callClosed = async (node) => void job(node, 'late').consume(nothing)
const calls = {
  directly: callClosed,
  'as a cause': (node) =>
    callClosed(node).catch((cause) => Promise.reject(new Error('wrapped', { cause }))),
}

for (const [kind, define] of Object.entries(kinds)) {
  for (const [how, call] of Object.entries(calls)) {
    test(`another process repeats a ${kind} that gets closed ${how}`, async (fixture) => {
      const { node, pass, deploy, events } = fixture
      let repeats = 0
      const { id } = await define(node, () => pass(1_000).then(() => call(node))).begin(0)
      await pass(500)
      await node.stop()
      const { app } = await deploy((own) => define(own, () => ++repeats))
      const { status } = await app.wait(id)
      expect([status, repeats]).toEqual([kind === 'compensation' ? 'failed' : 'completed', 1])
      expect(events('workflowCompensationFailed')).toEqual([])
      expect(events('jobInterrupted')).toMatchObject([{ id }])
    })
  }
}

for (const kind of ['job', 'step']) {
  test(`closed fails a ${kind} while the node runs`, async ({ node }) => {
    const made = kinds[kind](node, () => Promise.reject(new ClosedError('closed')))
    expect((await made.run(0)).status).toBe('failed')
  })

  test(`another error fails a ${kind} during a stop`, async ({ node, pass, deploy }) => {
    const { id } = await kinds[kind](node, () => pass(1_000).then(fail)).begin(0)
    await pass(500)
    await node.stop()
    const { app } = await deploy((own) => kinds[kind](own, nothing))
    expect((await app.wait(id)).status).toBe('failed')
  })
}

test('an awaited step that keeps getting closed neither spins nor parks', async (fixture) => {
  const { node, pass, deploy, events } = fixture
  const made = kinds.step(node, () => callClosed(node))
  await kinds.job(node, () => pass(1_000).then(() => made.run(0, { id: 'id' }))).begin(0)
  await pass(500)
  await node.stop({ drainMs: 30_000 })
  expect(events('jobInterrupted').length).toBeLessThan(100)
  const { app } = await deploy((own) => kinds.step(own, nothing))
  expect((await app.wait('id')).status).toBe('completed')
})
