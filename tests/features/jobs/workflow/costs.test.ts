import { expect, it, vi } from 'vitest'
import { refuse } from '../../../../src/core/errors/errors.ts'
import { workflow } from '../../../../src/features/jobs/workflow/workflow.ts'
import { withWorkflows } from '../../../scenarios/workflow/fixture.sim.ts'

it(
  'costs one write for each step, compensation and end, and no read of the journal',
  withWorkflows(async ({ node }) => {
    const store = await node.port('jobs')
    const { journal } = store
    const { exchange } = store.batch
    const calls = []
    store.batch.exchange = (requests, options) => {
      calls.push(...requests[0].exchange.writes.map(({ move }) => move?.to ?? 'step'))
      return exchange(requests, options)
    }
    store.journal = (...values) => calls.push('read') && journal(...values)
    const made = workflow(node, 'w', {}, async (_, flow) => {
      for (const name of ['a', 'b']) await flow.step(name, () => name)
      await flow.step('c', () => 'c', { compensate() {} })
    })
    await made.run(null)
    expect(calls).toEqual(['step', 'step', 'step', 'step', 'end'])
  }),
)

it(
  'does not read the runs that a worker of this process takes at once',
  withWorkflows(async ({ node, pass }) => {
    const made = workflow(node, 'w', {}, (_, flow) => flow.step('a', () => 1))
    await made.run(null)
    const get = vi.spyOn(await node.port('jobs'), 'get')
    for (let count = 0; count < 10; count++) await pass(50).then(() => made.run(null))
    for (let count = 0; count < 10; count++) await made.wait((await made.begin(null)).id)
    expect(get).not.toHaveBeenCalled()
  }),
)

it(
  'finds the end of a run that was cancelled between begin and wait',
  withWorkflows(async ({ node }) => {
    const made = workflow(node, 'w', {}, (_, flow) => flow.step('a', () => 1))
    await made.run(null)
    await made.pause()
    const { id } = await made.begin(null)
    await made.cancel(id)
    const ending = made.wait(id)
    await made.resume()
    expect(await ending).toMatchObject({ status: 'cancelled' })
  }),
)

it(
  'does not read a run again that has ended in this process',
  withWorkflows(async ({ node, pass }) => {
    const made = workflow(node, 'w', {}, (_, flow) => flow.step('a', () => pass(200)))
    const ending = made.run(null)
    await pass(100)
    const get = vi.spyOn(await node.port('jobs'), 'get')
    await ending
    await pass(100)
    expect(get).not.toHaveBeenCalled()
  }),
)

it('has a span for each execution, in the trace of begin, and one for each attempt', async () => {
  const traceparent = `00-${'1'.repeat(32)}-${'2'.repeat(16)}-01`
  const spans = []
  const span = (name, { parent, attributes }, work) => {
    spans.push([name, parent ?? attributes.step])
    return work({ traceparent, set() {} })
  }
  const body = async ({ node }) => {
    const made = workflow(node, 'w', {}, async (_, flow) => {
      await flow.step('a', () => 1, { compensate() {} })
      await flow.sleep('nap', 1_000)
      return refuse('no')
    })
    await made.run(null)
  }
  await withWorkflows(body, { observe: [{ span }] })()
  expect(spans.slice(1)).toEqual([
    ['run w', traceparent],
    ['step w', 'a'],
    ['run w', traceparent],
    ['compensate w', 'a'],
  ])
})
