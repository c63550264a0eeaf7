/** What a workflow worker does while its node still drains other code. */
import { lock } from 'holdfast/coordination'
import { job, workflow } from 'holdfast/jobs'
import { expect } from 'vitest'
import { all, range } from '../helpers.ts'
import { hang, test } from '../virtual-time.ts'

const ofSteps = (node, count: number, work, options = {}) =>
  workflow(node, 'steps', options, async (_, flow) => {
    for (const at of range(count)) await flow.step('s', (context) => work(at, context))
    return 'done'
  })

/** Each starts `work` as code that a stop waits for. */
const drained = {
  'job handler'(node, work) {
    job(node, 'j').consume(work)
    return job(node, 'j').begin(0)
  },
  'lock.run': (node, work) => void lock(node, 'l').run('key', work),
}

test('a step that holds a lock lets no other step start during a stop', async ({ node, pass }) => {
  const seen = { started: 0, ended: 0 }
  const steps = ofSteps(node, 9, (_, { id }) =>
    lock(node, 'l').run(id, async () => {
      seen.started += 1
      await pass(4_000)
      seen.ended += 1
    }),
  )
  for (const at of range(3)) await Promise.all([steps.begin(at), pass(1_000)])
  await node.stop({ drainMs: 6_000 })
  expect(seen).toEqual({ started: 3, ended: 3 })
})

test('a run is handed over at its next step while a job drains', async (fixture) => {
  const { node, pass, deploy, events } = fixture
  const seen = []
  const define = (name) => (own) =>
    ofSteps(own, 3, (at) => pass(1_000).then(() => seen.push(`${name} ${at}`)))
  await drained['job handler'](node, hang)
  await define('old')(node).begin(0)
  await pass(500)
  await Promise.all([node.stop(), deploy(define('new'))])
  expect(seen).toEqual(['old 0', 'new 1', 'new 2'])
  expect(events('workflowStepInterrupted')).toEqual([])
})

test('no run is taken while a job drains, once its own wait has ended', async (fixture) => {
  const { node, pass, deploy } = fixture
  const steps = ofSteps(node, 1, () => {})
  const { app } = await deploy((own) => ofSteps(own, 1, hang, { concurrency: 0 }))
  await drained['job handler'](node, async () => {
    await pass(1_000)
    await steps.run(0)
    await hang()
  })
  await pass(500)
  await Promise.all([node.stop(), pass(2_000).then(() => app.begin(0))])
  expect(await app.stats()).toMatchObject({ completed: 1, waiting: 1 })
})

for (const [caller, start] of Object.entries(drained)) {
  for (const [when, delayMs] of Object.entries({ before: 0, after: 1_000 })) {
    test(`a ${caller} completes a run with a child that it begins ${when} the stop`, async (fixture) => {
      const { node, pass } = fixture
      const child = ofSteps(node, 3, () => pass(400))
      const parent = workflow(node, 'parent', (_, flow) => flow.run('child', child, 0))
      let end: unknown
      await start(node, async () => {
        await pass(delayMs)
        end = await parent.run(0)
      })
      await pass(500)
      await node.stop()
      expect(end).toMatchObject({ status: 'completed', result: 'done' })
    })
  }
}

const waits = {
  wait: async (made) => (await made.wait('id')).result,
  watch: async (made) => (await all(made.watch('id'))).at(-1).result,
  stream: async (made) => (await all(made.stream('id', 'out'))).at(-1).value,
  ask: (made) => made.ask('id', 'question'),
}

for (const [method, wait] of Object.entries(waits)) {
  for (const [state, delayMs] of Object.entries({ 'in its step': 700, released: 2_000 })) {
    test(`${method} continues a run that is ${state} during a stop`, async ({ node, pass }) => {
      const made = workflow(node, 'w', async (_, flow) => {
        await flow.step('a', () => pass(1_000))
        await flow.step('b', ({ emit }) => emit('out', 'done'))
        if (method === 'ask') await (await flow.waitForRequest('question')).reply('done')
        return 'done'
      })
      let result: unknown
      await made.begin(0, { id: 'id' })
      await drained['job handler'](node, async () => {
        await pass(delayMs)
        result = await wait(made)
      })
      await pass(500)
      await node.stop()
      expect(result).toBe('done')
    })
  }
}
