import { beforeAll, expect, it } from 'vitest'
import { workflow } from '../../../src/api/jobs.ts'
import { queue } from '../../../src/api/messaging.ts'
import { checkReplay } from '../../../src/testing/test-node/check-replay.ts'
import { testNode } from '../../../src/testing/test-node/test-node.ts'

/** The run `early` waits before the step, and `late` after it. */
const orderOf = (stepName, work) => async (_, flow) => {
  await flow.waitForSignal('paid')
  await flow.step(stepName, work)
  await flow.waitForSignal('received')
}
const defining =
  (code, options = {}) =>
  (node) =>
    workflow(node, 'order', options, code)

let histories: unknown[]
beforeAll(async () => {
  const node = testNode({ secrets: ['s'.repeat(32)] })
  const order = defining(orderOf('ship', () => 'parcel-1'))(node)
  await node.start()
  for (const id of ['early', 'late']) await order.begin(null, { id })
  await order.signal('late', 'paid')
  await node.advance(0)
  histories = JSON.parse(JSON.stringify(await order.export({ status: 'running' })))
  await node.stop()
})

it('passes the same code, and runs nothing even if define starts the node', async () => {
  const calls = []
  const report = await checkReplay(async (node) => {
    const order = defining(orderOf('ship', () => calls.push('step')))(node)
    const mails = queue(node, 'mails')
    mails.consume(() => void calls.push('handler'), { concurrency: 1 })
    await node.start()
    await mails.send(1)
    await order.signalOrBegin('new', 'paid', null, null)
  }, histories)
  expect([report, calls]).toEqual([{ checked: 2, misfits: [] }, []])
})

it('reports only the runs that have passed a change', async () => {
  expect(await checkReplay(defining(orderOf('send', () => {})), histories)).toEqual({
    checked: 2,
    misfits: [
      {
        workflow: 'order',
        id: 'late',
        expected: expect.stringContaining('ship'),
        got: expect.stringContaining('send'),
        reason: expect.stringContaining('flow.patched'),
      },
    ],
  })
})

it.each([
  ['a missing workflow', () => {}],
  [
    'a missing version',
    defining(
      orderOf('ship', () => {}),
      { version: 2 },
    ),
  ],
  ['a function that never goes on', defining(() => new Promise(() => {}))],
  ['a bug', defining((input) => input.missing.field)],
])('reports %s', async (_name, define) => {
  const { misfits } = await checkReplay(define, histories)
  expect(misfits.map(({ id }) => id).sort()).toEqual(['early', 'late'])
})

it('refuses bad arguments', async () => {
  for (const [define, given] of [
    [undefined, histories],
    [() => {}, Promise.resolve(histories)],
    [() => {}, [{ id: 'o1' }]],
    [() => {}, [null]],
  ])
    await expect(checkReplay(define, given)).rejects.toMatchObject({ code: 'invalid-argument' })
})

it('stops its node, also if define throws', async () => {
  const nodes = []
  expect(await checkReplay((node) => nodes.push(node), [])).toEqual({ checked: 0, misfits: [] })
  const failing = (node) => {
    nodes.push(node)
    throw new Error('no configuration')
  }
  await expect(checkReplay(failing, histories)).rejects.toThrow('no configuration')
  expect(nodes.map(({ signal }) => signal.aborted)).toEqual([true, true])
})
