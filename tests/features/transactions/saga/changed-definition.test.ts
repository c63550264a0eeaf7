/**
 * A deployment changes the steps of a running transaction and keeps its version.
 */
import { describe, expect, it } from 'vitest'
import { findTransactions, saga, tcc } from '../../../../src/api/transactions.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

const never = () => new Promise(() => {})
const settle = (node) => sleep(node.runtime.timers, 20_000)

/** `a` has a compensation, `a-` has none, and `a!` is the pivot. */
function order(node, steps: string, calls: string[] = [], hangsAt = '') {
  return steps.split(' ').reduce(
    (made, [name, mark]) =>
      made.step(name, {
        run: () => (name === hangsAt ? never() : void calls.push(name)),
        ...(mark === undefined && { compensate: () => void calls.push(`undo ${name}`) }),
        pivot: mark === '!',
      }),
    saga(node, 'order', { version: 1, ttlMs: 1_000 }),
  )
}

async function deployed({ node, another }, steps: string, hangsAt = 'b') {
  const old = another()
  await order(old, 'a b c! d-', [], hangsAt).begin(1, { id: '1' })
  await sleep(node.runtime.timers, 100)
  await old.stop({ drainMs: 0 })
  const [calls, parked] = [[], []]
  const made = order(node, steps, calls)
  node.on('transactionParked', (event) => parked.push(event))
  await node.start()
  await settle(node)
  return { made, calls, parked }
}

describe.each([
  ['a renamed step', 'a x c! d-', 'step 2 was "b" and is "x"', false],
  ['another order', 'b a c! d-', 'step 1 was "a" and is "b"', true],
  ['an added step', 'a b c! d- e-', 'step 5 was absent and is "e"', true],
  ['a moved pivot', 'a b c- d!', 'the pivot has moved', true],
  ['a removed compensation', 'a- b c! d-', 'step "a" has lost its compensation', false],
])('%s', (_, steps, reason, canRollBack) => {
  it(
    'is parked with the reason, once, and goes on under the original definition',
    withNode(async (fixture) => {
      const { made, calls, parked } = await deployed(fixture, steps)
      expect([calls, parked.length]).toEqual([[], 1])
      expect(await findTransactions(fixture.node, '1')).toMatchObject([
        { status: 'parked', reason: expect.stringContaining(reason) },
      ])
      expect([await made.retry('1'), await made.skip('1')]).toEqual([false, false])
      const restored = fixture.another()
      order(restored, 'a b c! d-', calls)
      await restored.start()
      expect([(await made.wait('1')).status, calls]).toEqual(['committed', ['b', 'c', 'd']])
      await restored.stop()
    }),
  )

  it(
    canRollBack ? 'can be cancelled' : 'cannot be cancelled, but forced',
    withNode(async (fixture) => {
      const { made, calls } = await deployed(fixture, steps)
      expect(await made.cancel('1', 'enough')).toBe(canRollBack)
      if (!canRollBack) expect(await made.force('1', 'enough')).toBe(true)
      expect(await made.wait('1')).toEqual({
        status: canRollBack ? 'rolled-back' : 'mixed',
        reason: 'enough',
      })
      expect(calls).toEqual(canRollBack ? ['undo b', 'undo a'] : [])
    }),
  )
})

it(
  'cannot be cancelled past the pivot that it began with',
  withNode(async (fixture) => {
    const { made } = await deployed(fixture, 'a b c d!', 'c')
    expect(await made.cancel('1', 'enough')).toBe(false)
  }),
)

it(
  'TCC is parked too, and can be forced',
  withNode(async ({ node, another }) => {
    const define = (on, name) =>
      tcc(on, 'order', { version: 1, ttlMs: 1_000 }).step(name, {
        try() {},
        confirm: never,
        cancel() {},
      })
    const old = another()
    await define(old, 'a').begin(1, { id: '1' })
    await sleep(node.runtime.timers, 100)
    await old.stop({ drainMs: 0 })
    const made = define(node, 'b')
    await node.start()
    await settle(node)
    expect(await made.find('1')).toMatchObject({
      status: 'parked',
      reason: expect.stringContaining('has changed'),
    })
    expect([
      await made.cancel('1', 'no'),
      await made.retry('1'),
      await made.force('1', 'enough'),
    ]).toEqual([false, false, true])
    expect(await made.wait('1')).toEqual({ status: 'mixed', reason: 'enough' })
  }),
)
