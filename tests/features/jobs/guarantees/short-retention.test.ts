/** With `retainMs: 0`, an id is free again as soon as its job has ended. */

import { job, workflow } from 'holdfast/jobs'
import { expect } from 'vitest'
import { OutcomeUnknownError } from '../../../../src/core/errors/errors.ts'
import { latch } from './helpers.ts'
import { test } from './virtual-time.ts'

for (const [name, isStored] of [
  ['a child that has expired is not begun again after a lost response', true],
  ['a child is begun again if its lost request had no effect', false],
]) {
  test(name, async ({ deploy, pass }) => {
    let calls = 0
    const defineChild = (on) => job(on, 'child', { retainMs: 0 })
    await deploy((on) => defineChild(on).consume(() => ++calls))
    const { app, node } = await deploy((on) => {
      const child = defineChild(on)
      return workflow(on, 'w', {}, (_, flow) => flow.run('child', child, null))
    })
    const { batch } = await node.port('jobs')
    const { add } = batch
    batch.add = async (jobs, options) => {
      if (jobs[0].name !== 'child') return add(jobs, options)
      batch.add = add
      if (isStored) await add(jobs, options)
      await pass(2_000)
      throw new OutcomeUnknownError('the response was lost')
    }
    expect(await app.run(null)).toEqual({ status: 'completed', result: 1 })
    await pass(10_000)
    expect(calls).toBe(1)
  })
}

test('run does not return the result of an earlier job with the same id', async ({
  node,
  pass,
}) => {
  const made = job(node, 'j', { retainMs: 0 })
  const { opened, open } = latch()
  made.consume((input) => opened.then(() => input))
  await made.begin('first', { id: 'j' })
  await pass(1_000)
  const { batch } = await node.port('jobs')
  const { add } = batch
  batch.add = (jobs, options) => pass(100).then(() => add(jobs, options))
  const running = made.run('second', { id: 'j' })
  open()
  expect(await running).toEqual({ status: 'completed', result: 'second' })
})
