import { describe, expect, it } from 'vitest'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { job } from '../../../../src/features/jobs/job/job.ts'
import { workflow } from '../../../../src/features/jobs/workflow/workflow.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { withWorkflows } from '../../../scenarios/workflow/fixture.sim.ts'

const pass = (node, ms) => sleep(node.runtime.timers, ms)
const test = (name, body) => it(name, withNode(body, { observe: [] }))

describe('a signal that arrives during the last step', () => {
  /** Collects items until none comes for a second, and saves them in a step that takes another. */
  function cartOn(node, saved) {
    return workflow(node, 'cart', {}, async (items, flow) => {
      for (;;) {
        const item = await flow.waitForSignal('added', { timeoutMs: 1_000 })
        if (item === undefined) break
        items.push(item)
      }
      await flow.step('save', ({ id }) => pass(node, 1_000).then(() => void saved.set(id, items)))
      return items
    })
  }

  test('begins the run afresh if it came from signalOrBegin', async ({ node }) => {
    const saved = new Map()
    const cart = cartOn(node, saved)
    await node.start()
    await cart.signalOrBegin('r', 'added', 'a', ['first'], { id: 'a' })
    await pass(node, 1_500)
    for (const id of ['b', 'c', 'b']) await cart.signalOrBegin('r', 'added', id, ['second'], { id })
    await cart.wait('r')
    expect([...saved.values()]).toEqual([
      ['first', 'a'],
      ['second', 'b', 'c'],
    ])
  })

  test('begins it only once, even if the function never reads it', async ({ node }) => {
    let runs = 0
    const deaf = workflow(node, 'deaf', {}, async (_, flow) => {
      await flow.step('work', () => pass(node, 1_000).then(() => ++runs))
      void flow.waitForSignal('poke')
    })
    await node.start()
    await deaf.signalOrBegin('r', 'poke', 1, null)
    await deaf.signalOrBegin('r', 'poke', 2, null)
    await deaf.wait('r')
    expect(runs).toBe(2)
  })

  it(
    'is reported if it came from signal',
    withWorkflows(async ({ node, events }) => {
      let payments = 0
      const refund = workflow(node, 'refund', {}, async (_, flow) => {
        await flow.waitForSignal('approved')
        await flow.step('pay', () => pass(node, 1_000).then(() => ++payments))
      })
      await refund.signalOrBegin('r', 'approved', true, null)
      await refund.signal('r', 'approved', true)
      await refund.wait('r')
      await node.stop()
      expect(payments).toBe(1)
      expect(events('workflowSignalsUnread')).toMatchObject([{ count: 1, signal: 'approved' }])
    }),
  )
})

test('the error of a step keeps its numbers and booleans', async ({ node }) => {
  const fields = { code: 11_000, statusCode: 402, isFinal: true }
  const made = workflow(node, 'w', {}, async (_, flow) => {
    const fail = () => Promise.reject(Object.assign(new Error('no'), fields, { token: 'secret' }))
    return flow.step('a', fail, { attemptsMax: 1 }).catch((error) => ({ ...error }))
  })
  await node.start()
  expect((await made.run(null)).result).toEqual(fields)
})

test('a step can report progress while it runs', async ({ node }) => {
  const made = workflow(node, 'w', {}, (_, flow) =>
    flow.step('rows', async () => {
      await pass(node, 1_200)
      flow.progress({ rows: 500 })
      await pass(node, 1_000)
    }),
  )
  await node.start()
  await made.begin(null, { id: 'r' })
  await pass(node, 1_800)
  expect(await made.find('r')).toMatchObject({ status: 'running', progress: { rows: 500 } })
  expect((await made.wait('r')).status).toBe('completed')
})

test('find gives undefined for a string that cannot be an id', async ({ node }) => {
  for (const made of [job(node, 'j'), workflow(node, 'w', {}, async () => {})]) {
    for (const id of ['', ' ', 'x'.repeat(201), 'a\0', '\ud800']) {
      expect(await made.find(id)).toBeUndefined()
    }
    await expect(made.find(7)).rejects.toMatchObject({ code: 'invalid-argument' })
  }
})
