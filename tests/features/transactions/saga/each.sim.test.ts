/**
 * A step for each item of a list.
 */
import { describe, expect, it, vi } from 'vitest'
import { lossless } from '../../../../src/api/codecs.ts'
import { saga } from '../../../../src/api/transactions.ts'
import { refuse } from '../../../../src/core/errors/errors.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { define, fail, fakeRemote, never, pass, rewriteState } from './fixtures.ts'

const range = (length: number) => Array.from({ length }, (_, index) => index)

describe('each', () => {
  it(
    'gives an array of results, also when empty, nested, parallel and with a codec',
    withNode(async ({ node }) => {
      const remote = fakeRemote()
      const inner = saga(node, 'inner', { version: 1, codec: lossless })
        .step('base', { run: () => 10n })
        .each('sum', {
          items: (n) => range(n).map(BigInt),
          run: (item, { results, index }) => [item + results.base, index],
        })
      const order = define(node)
        .parallel({ inner: { saga: inner }, other: { run() {} } })
        .each('sent', { items: range, remote })
      expect((await order.run(0)).results).toMatchObject({ inner: { sum: [] }, sent: [] })
      expect((await order.run(2, { id: '1' })).results).toMatchObject({
        inner: {
          sum: [
            [10n, 0],
            [11n, 1],
          ],
        },
        sent: [0, 1],
      })
      expect(remote.requests.map(({ branchId }) => branchId)).toEqual(['040001', '040002'])
      expect((await order.find('1')).steps.at(-1)).toMatchObject({
        name: 'sent/1',
        status: 'done',
        address: 'local:stock',
      })
    }),
  )

  it(
    'runs 1,000 items that each fail once in few writes, and compensates in reverse',
    withNode(async ({ node }) => {
      const undone = []
      const items = vi.fn(range)
      const order = define(node).each('line', {
        items,
        run: (item, { attempt, id }) =>
          item === 1_000 ? refuse('sold out') : attempt === 1 ? fail() : id,
        compensate: (item, { result, id }) => void undone.push(result === id && item),
      })
      const put = vi.spyOn(await node.port('records'), 'put')
      expect(await order.run(1_005)).toEqual({ status: 'rolled-back', reason: 'sold out' })
      expect([undone, items.mock.calls.length]).toEqual([range(1_000).reverse(), 1])
      expect(put.mock.calls.filter(([{ value }]) => value).length).toBeLessThan(50)
    }),
  )

  it.each([1, 4])('compensates what a lost owner had started, %i at a time', (concurrency) =>
    withNode(async ({ node, another }) => {
      const held = new Set()
      const place = (on) =>
        define(on).each('line', {
          items: range,
          concurrency,
          run: (item) => held.add(item) && (item < 42 ? null : never()),
          compensate: (item) => void held.delete(item),
        })
      const old = another()
      await place(old).begin(100, { id: '1' })
      await pass(node, 2_000)
      expect(held.size).toBe(42 + concurrency)
      let stored: unknown
      await rewriteState(node, (state) => {
        stored = state
      })
      await old.stop({ drainMs: 0 })
      await rewriteState(node, (state) => Object.assign(state, stored)) // a crash stores nothing more
      const order = place(node)
      await order.cancel('1', 'enough')
      await node.start()
      expect([(await order.wait('1')).status, held.size]).toEqual(['rolled-back', 0])
    })(),
  )

  it(
    'parks at one item, which an operator can skip',
    withNode(async ({ node }) => {
      const undone = []
      const order = define(node)
        .each('line', {
          items: range,
          run() {},
          compensate: (item) => (item === 1 ? refuse('sold') : undone.push(item)),
        })
        .step('pay', { run: () => refuse('no cover') })
      await order.begin(3, { id: '1' })
      await pass(node, 1_000)
      expect((await order.wait('1', { until: 'decided' })).pending).toEqual(['line/0', 'line/1'])
      expect(await order.skip('1', 'line/1')).toBe(true)
      expect([(await order.wait('1')).status, undone]).toEqual(['rolled-back', [2, 0]])
    }),
  )

  it.each(['run', 'compensate'])('parks at the next failure of %s after a skip', (phase) =>
    withNode(async ({ node }) => {
      const order = define(node)
        .step('first', { run() {}, pivot: phase === 'run' })
        .each('line', { items: range, run() {}, [phase]: fail })
        .step('pay', { run: () => phase === 'run' || refuse('no cover') })
      await order.begin(3, { id: '1' })
      await pass(node, 900_000)
      for (const _ of range(3)) {
        expect(await order.skip('1')).toBe(true)
        await pass(node, 6_000)
      }
      expect(await order.find('1')).toMatchObject({ status: 'ended' })
    })(),
  )

  it.each([
    ['no array', () => 'abc', 'expected an array'],
    ['too many items', () => range(5_000), 'with the items of this step'],
    ['results that fill the record', () => range(100), 'with its result the saga has'],
  ])('rolls back on %s', (_, items, reason) =>
    withNode(async ({ node }) => {
      const held = new Set()
      const order = define(node).each('line', {
        items,
        run: (item) => held.add(item) && 'x'.repeat(16_000),
        compensate: (item) => held.delete(item),
      })
      expect([(await order.run(1)).reason, held.size]).toEqual([expect.stringContaining(reason), 0])
    })(),
  )
})
