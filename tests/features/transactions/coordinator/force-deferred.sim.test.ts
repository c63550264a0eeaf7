/** An operator can end a transaction whose remote branch responds with 425 forever. */
import { expect, it, vi } from 'vitest'
import { remoteBranch, saga, tcc, twoPhaseCommit } from '../../../../src/api/transactions.ts'
import { refuse } from '../../../../src/core/errors/errors.ts'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { openSagaSource } from '../../../../src/tools/console/work/sagas/source.ts'
import { fakeServices } from './fake-services.ts'

const remote = remoteBranch<number, number>('http://127.0.0.1/stock')
const options = { version: 1 }
/** With this backoff, the owner never releases the saga by itself. */
const eager = { remote, retry: { baseMs: 10, capMs: 10 } }
const each = { ...eager, items: () => [1, 2] }
const refusing = { run: () => refuse('no') }
const sagaOf = (node: HoldfastNode) => saga<number>(node, 'place', options)
const afterPivot = (node: HoldfastNode) => sagaOf(node).step('p', { run() {}, pivot: true })

it.each([
  [
    'a confirm',
    'confirm',
    (node: HoldfastNode) => tcc<number>(node, 'place', options).step('a', { remote }),
  ],
  [
    'a commit',
    'commit',
    (node: HoldfastNode) => twoPhaseCommit<number>(node, 'place', options).step('a', { remote }),
  ],
  ['a pivot', 'action', (node: HoldfastNode) => sagaOf(node).step('a', { remote, pivot: true })],
  ['a step after the pivot', 'action', (node: HoldfastNode) => afterPivot(node).step('a', eager)],
  ['items after the pivot', 'action', (node: HoldfastNode) => afterPivot(node).each('a', each)],
  [
    'parallel steps',
    'action',
    (node: HoldfastNode) => afterPivot(node).parallel({ a: eager, b: eager }),
  ],
  [
    'a compensation',
    'compensate',
    (node: HoldfastNode) => sagaOf(node).step('a', eager).step('p', refusing),
  ],
  [
    'compensations of items',
    'compensate',
    (node: HoldfastNode) => sagaOf(node).each('a', each).step('p', refusing),
  ],
] as const)('force ends %s between two attempts', (_, operation, define) =>
  withNode(async (fixture) => {
    const { timers } = fixture.node.runtime
    let inFlight = 0
    const { node, calls } = await fakeServices(fixture, async ({ query }) => {
      if (query.op !== operation) return 200
      inFlight += 1
      await sleep(timers, 2_000)
      inFlight -= 1
      return 425
    })
    const place = define(node)
    await place.begin(1, { id: 'x' })
    await sleep(timers, 90_000)
    const source = await openSagaSource(fixture.node)
    expect(await source.show('place', 'x')).toMatchObject({ status: 'old', actions: ['force'] })
    expect(await place.skip('x')).toBe(false)
    while (inFlight === 0) await sleep(timers, 100)
    expect(await place.force('x', 'by hand')).toBe(true)
    expect(inFlight).toBe(0)
    calls.length = 0
    await sleep(timers, 60_000)
    expect(calls).toEqual([])
    expect(await place.find('x')).toMatchObject({ end: { status: 'mixed' } })
    await node.stop()
  })(),
)

it.each([
  ['action', (node: HoldfastNode) => afterPivot(node).each('a', each)],
  ['compensate', (node: HoldfastNode) => sagaOf(node).each('a', each).step('p', refusing)],
] as const)('force works after the first 425 to the %s of an item', (operation, define) =>
  withNode(async (fixture) => {
    const { timers } = fixture.node.runtime
    const { node } = await fakeServices(fixture, async ({ query }) => {
      if (query.op !== operation) return 200
      await sleep(timers, 2_000)
      return 425
    })
    const place = define(node)
    await place.begin(1, { id: 'x' })
    await sleep(timers, 3_000)
    expect(await place.force('x', 'by hand')).toBe(true)
    await node.stop()
  })(),
)

it.each([200, 409])('a forced XA branch gets the decision until it responds with %i', (last) =>
  withNode(async (fixture) => {
    let status = 425
    const { node, calls } = await fakeServices(
      fixture,
      ({ query }) => query.op === 'commit' && status,
    )
    const ended = vi.spyOn(node.observer, 'event')
    const place = twoPhaseCommit<number>(node, 'place', options).each('a', {
      remote,
      items: () => [1],
    })
    await place.begin(1, { id: 'x' })
    await sleep(node.runtime.timers, 5_000)
    await place.force('x', 'by hand')
    expect(await place.wait('x')).toEqual({ status: 'mixed', reason: 'by hand' })
    expect(await place.force('x', 'again')).toBe(false)
    calls.length = 0
    await sleep(node.runtime.timers, 450_000)
    status = last
    await sleep(node.runtime.timers, 900_000)
    expect(calls).toEqual(['commit 010001 1', 'commit 010001 1'])
    expect(ended.mock.calls.filter(([name]) => name === 'transactionEnded')).toHaveLength(1)
    await node.stop()
  })(),
)

it(
  'force does not end what can still be cancelled',
  withNode(async (fixture) => {
    const { node } = await fakeServices(fixture, () => 425)
    const reserve = tcc<number>(node, 'reserve', options).step('a', { remote })
    for (const place of [sagaOf(node).step('a', { remote }), reserve]) {
      await place.begin(1, { id: 'x' })
      await sleep(node.runtime.timers, 5_000)
      expect(await place.force('x', 'by hand')).toBe(false)
    }
    await node.stop({ drainMs: 0 })
  }),
)
