/**
 * Sagas while a participant is down: the early answer, periodic attempts, and operators.
 */
import { describe, expect, it, vi } from 'vitest'
import { InvalidArgumentError, refuse } from '../../../../src/core/errors/errors.ts'
import { decisionSpace } from '../../../../src/core/primitives/decision/conditional-write.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { define, fail, never, pass, rewriteState } from './fixtures.ts'

const retry = { parkAfter: 2, baseMs: 1, capMs: 1 }
const pivot = { run: () => 'paid', pivot: true }
const refusal = { run: () => refuse('no cover') }
const places = {
  'a compensation': (order, compensate) =>
    order.step('a', { run() {}, compensate, retry }).step('b', refusal),
  'the pivot': (order, run) => order.step('a', { run, pivot: true, retry }),
  'a branch': (order, run) =>
    order.step('pay', pivot).parallel({ b: { run() {} }, a: { run, retry } }),
  'an item': (order, run) => order.step('pay', pivot).each('a', { items: () => [1], run, retry }),
}

async function parkAt(node, place, call, options) {
  const order = places[place](define(node, options), call)
  await order.begin(1, { id: '1' })
  await pass(node, 1_000)
  return order
}

describe('a parked saga', () => {
  it.each(Object.keys(places))('goes on trying %s, and is reported once', (place) =>
    withNode(async ({ node }) => {
      const [call, onParked] = [vi.fn(fail), vi.fn()]
      node.on('transactionParked', onParked)
      const order = await parkAt(node, place, call, { parkedRetryMs: 5_000 })
      await pass(node, 120_000)
      expect([(await order.find('1')).status, onParked.mock.calls.length]).toEqual(['parked', 1])
      call.mockResolvedValue(null)
      await pass(node, 15_000)
      expect((await order.find('1')).status).toBe('ended')
    })(),
  )

  it.each([
    ['tries a failure every five minutes', fail, 4],
    ['does not repeat a refusal', () => refuse('no'), 1],
    ['does not repeat an invalid call', () => Promise.reject(new InvalidArgumentError('no')), 1],
  ])('%s, and continues on retryAll', (_, failure, calls) =>
    withNode(async ({ node }) => {
      const call = vi.fn(failure)
      const order = await parkAt(node, 'a compensation', call)
      await pass(node, 620_000)
      expect(call).toHaveBeenCalledTimes(calls)
      call.mockResolvedValue(null)
      expect(await order.retryAll()).toBe(1)
      await pass(node, 10_000)
      expect([(await order.find('1')).status, await order.retryAll()]).toEqual(['ended', 0])
    })(),
  )

  it.each([{}, { reason: 'the executor was lost 11 times during this step' }])(
    'resumes if 0.4 has parked it %o',
    (fields) =>
      withNode(async ({ node }) => {
        const call = vi.fn(fail)
        const order = await parkAt(node, 'a compensation', call, { parkedRetryMs: 20_000 })
        const asBefore = ({ parked, steps }) => {
          Object.assign(parked, fields, { isTransient: undefined, retryAtMs: undefined })
          if (fields.reason) Object.assign(steps[0], { failures: 1, crashes: 11 })
        }
        await rewriteState(node, asBefore, 'never')
        call.mockResolvedValue(null)
        await pass(node, 70_000)
        expect((await order.find('1')).status).toBe('ended')
      })(),
  )

  it(
    'goes on trying if 0.4 has parked it and a crash interrupts the next attempt',
    withNode(async ({ node }) => {
      const call = vi.fn(fail)
      const order = await parkAt(node, 'a compensation', call)
      let duringAttempt: object
      call.mockImplementationOnce(async () => {
        const { value } = await (await node.port('records')).get(decisionSpace, 'saga/order/1')
        duringAttempt = JSON.parse(value).state
        return fail()
      })
      await rewriteState(node, ({ parked }) => Object.assign(parked, { isTransient: undefined }), 0)
      await pass(node, 30_000)
      expect(duringAttempt).toBeDefined()
      call.mockResolvedValue(null)
      await rewriteState(node, (state) => Object.assign(state, duringAttempt), 0)
      await pass(node, 30_000)
      expect((await order.find('1')).status).toBe('ended')
    }),
  )

  describe.each([
    ['skip', 'committed'],
    ['rollBack', 'rolled-back'],
    ['force', 'mixed'],
  ])('%s', (action, status) => {
    it.each([true, false])('waits for a running attempt (which fails: %s)', (fails) =>
      withNode(async ({ node }) => {
        const call = vi.fn(fail)
        const order = await parkAt(node, 'the pivot', call, { parkedRetryMs: 5_000 })
        call.mockImplementation(() => pass(node, 15_000).then(fails ? fail : undefined))
        await pass(node, 12_000)
        expect((await order.find('1')).status).toBe('parked')
        expect(await order[action]('1', 'a')).toBe(fails)
        expect((await order.wait('1')).status).toBe(fails ? status : 'committed')
        expect(call).toHaveBeenCalledTimes(3)
      })(),
    )
  })
})

describe("until: 'decided'", () => {
  it.each([
    ['a compensation', { status: 'rolled-back', reason: 'no cover', pending: ['a'] }],
    [
      'an item',
      { status: 'committed', results: { pay: 'paid' }, pending: [expect.stringMatching(/^a/)] },
    ],
  ])('answers in any process while %s hangs', (place, end) =>
    withNode(async ({ node, another }) => {
      const options = { id: '1', until: 'decided' }
      const call = vi.fn(never)
      const order = places[place](define(node), call)
      const other = another()
      expect(await order.run(1, options)).toEqual(end)
      expect(await order.wait('1', options)).toEqual(end)
      expect(await define(other).wait('1', options)).toEqual(end)
      expect(call.mock.calls.length).toBeLessThan(2)
      await other.stop()
    })(),
  )

  it(
    'answers at the end without a pivot',
    withNode(async ({ node }) => {
      const order = define(node).step('a', { run: () => 1 })
      expect(await order.run(1, { until: 'decided' })).toEqual({
        status: 'committed',
        results: { a: 1 },
        pending: [],
      })
      await expect(order.run(1, { until: 'soon' })).rejects.toMatchObject({ outcome: 'invalid' })
    }),
  )
})
