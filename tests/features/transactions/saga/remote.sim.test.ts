/**
 * Step ids, and steps in other services.
 */
import { describe, expect, it, vi } from 'vitest'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { remoteBranch, saga, tcc } from '../../../../src/api/transactions.ts'
import { UnavailableError } from '../../../../src/core/errors/errors.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { define, fail, fakeRemote, never, pass, rewriteState } from './fixtures.ts'

describe('the id of a step', () => {
  async function idOn(node, { input = 1, id = '1', forgets = 'never' } = {}) {
    const records = await node.port('records')
    records.capabilities = { ...records.capabilities, forgets }
    const end = await define(node)
      .step('a', { run: (_, { id }) => id })
      .run(input, { id })
    await node.stop()
    return end.results.a
  }
  it(
    'differs between logs, and still fits where an id is expected',
    withNode(async ({ another }) => {
      const on = (file, options) => idOn(another({ otherwise: sqlite(file) }), options)
      const id = 'x'.repeat(190)
      const ids = [await on('/a'), await on('/b'), await on('/a', { id }), await on('/b', { id })]
      expect(new Set(ids).size).toBe(4)
      expect(ids[0]).toMatch(/^order\/1\/a~[0-9a-f]{16}$/)
      expect(ids[3]).toHaveLength(200)
    }),
  )

  it(
    'repeats for the same namespace and input if the log can lose a saga',
    withNode(async ({ another }) => {
      const on = (file, namespace, input) =>
        idOn(another({ namespace, otherwise: sqlite(file) }), { input, forgets: 'on-failover' })
      const first = await on('/a', 'shop', { a: 1, b: 2 })
      expect(await on('/b', 'shop', { b: 2, a: 1 })).toBe(first)
      expect(await on('/c', 'shop', { a: 2 })).not.toBe(first)
      expect(await on('/d', 'other', { a: 1, b: 2 })).not.toBe(first)
    }),
  )

  it(
    'stays as it was in a saga that 0.4 began',
    withNode(async ({ node, another }) => {
      const old = another()
      await define(old).step('a', { run: never }).begin(1, { id: '1' })
      await old.stop({ drainMs: 0 })
      await rewriteState(node, (state) => Object.assign(state, { format: 1, gid: undefined }), 0)
      const order = define(node).step('a', { run: (_, { id }) => id })
      await node.start()
      expect((await order.wait('1')).results).toEqual({ a: 'order/1/a' })
    }),
  )
})

describe('a remote step', () => {
  it(
    'costs one write, and has an address and an optional result',
    withNode(async ({ node }) => {
      const remote = fakeRemote('done')
      const order = define(node)
        .step('a', { remote, input: (n) => n + 1 })
        .step('b', { remote, input: (n, { results }) => results.a ?? n * 10 })
      const put = vi.spyOn(await node.port('records'), 'put')
      expect((await order.run(1, { id: '1' })).results).toEqual({ a: undefined, b: 10 })
      expect(put.mock.calls.filter(([{ key }]) => key === 'saga/order/1')).toHaveLength(3)
      expect(remote.requests[0]).toMatchObject({
        input: 2,
        gid: expect.stringMatching(/^[0-9a-f]{32}$/),
      })
      expect((await order.find('1')).steps[0].address).toBe('local:stock')
    }),
  )

  const places = {
    'in sequence': (node, step) => define(node).step('a', step),
    'with an asynchronous input': (node, step) =>
      define(node).step('a', { ...step, input: async () => step.input() }),
    'in a branch': (node, step) => define(node).parallel({ b: { run() {} }, a: step }),
    'in a nested saga': (node, { remote, input }) =>
      define(node).step('a', {
        input,
        saga: saga(node, 'inner', { version: 1 }).step('b', { remote }),
      }),
  }
  it.each(Object.entries(places))('sends the same request after a takeover %s', (_, place) =>
    withNode(async ({ node, another }) => {
      const remote = fakeRemote(never, 'refused')
      let count = 0
      const step = { remote, input: () => count++ }
      const old = another()
      await place(old, step).begin(1, { id: '1' })
      await pass(node, 500)
      await old.stop({ drainMs: 0 })
      const order = place(node, step)
      await node.start()
      expect(await order.wait('1')).toEqual({ status: 'rolled-back', reason: 'sold out' })
      expect(remote.operations()).toBe('action action compensate')
      expect(
        new Set(remote.requests.map(({ gid, branchId, input }) => gid + branchId + input)).size,
      ).toBe(1)
    })(),
  )

  const unsent = () => Promise.reject(new UnavailableError('no connection'))
  const ongoing = Array(40).fill('ongoing')
  it.each([
    ['is compensated after a refusal', false, ['refused', 'done'], 'rolled-back'],
    ['is not compensated if nothing was sent', false, [unsent, unsent], 'rolled-back'],
    [
      'is compensated after it was in progress',
      false,
      ['ongoing', unsent, unsent, 'done'],
      'rolled-back',
    ],
    [
      'counts no failure while in progress',
      false,
      [...ongoing, 'refused', ...ongoing, 'done'],
      'rolled-back',
    ],
    ['parks if its compensation is refused', false, [fail, fail, 'refused'], 'parked'],
    ['as the pivot, rolls back on a refusal', true, ['ongoing', 'refused'], 'rolled-back'],
    ['as the pivot, parks on a refusal after a lost response', true, [fail, 'refused'], 'parked'],
    [
      'as the pivot, goes forward once in progress',
      true,
      ['ongoing', unsent, unsent, 'done'],
      'committed',
    ],
  ])('%s', (_, pivot, script, expected) =>
    withNode(async ({ node }) => {
      const remote = fakeRemote(...script)
      const order = define(node, { parkedRetryMs: 1_000, ttlMs: 2_000 }).step('a', {
        remote,
        pivot,
        attemptsMax: 2,
        retry: { capMs: 2_000 },
      })
      await order.begin(1, { id: '1' })
      await pass(node, 5_000 * script.length)
      const { status, end } = await order.find('1')
      expect([end?.status ?? status, remote.requests.length]).toEqual([expected, script.length])
    })(),
  )

  it(
    'is rejected if it is ambiguous',
    withNode(async ({ node }) => {
      const order = define(node)
      expect(() => order.step('a', { remote: 'stock' })).toThrow('expected remoteBranch')
      expect(() => order.step('a', { remote: fakeRemote(), run() {} })).toThrow('one or the other')
      expect(() => order.each('a', { remote: fakeRemote(), items: () => [], pivot: true })).toThrow(
        'cannot be the pivot',
      )
    }),
  )
})

it(
  'a saga is refused within a try, which could not undo it',
  withNode(async ({ node }) => {
    const remote = fakeRemote()
    const inner = define(node).step('a', { remote })
    const outer = tcc(node, 'outer', { version: 1 }).step('a', {
      try: inner.run,
      confirm() {},
      cancel() {},
    })
    expect((await outer.run(1)).reason).toContain('would commit on its own')
    expect(remote.requests).toEqual([])
  }),
)

it(
  'a log that can lose a rollback takes no saga whose callee has turned out to be no branch',
  withNode(async ({ node }) => {
    const records = await node.port('records')
    records.capabilities = { ...records.capabilities, forgets: 'on-failover' }
    const orderOf = (name: string, headers: Record<string, string>) =>
      saga(node, name).step('pay', {
        remote: remoteBranch('http://127.0.0.1/', {
          fetch: async () => new Response('', { headers }),
        }),
      })
    const own = orderOf('own', { 'holdfast-wire': '1' })
    const foreign = orderOf('foreign', {})
    for (const order of [own, own, foreign, foreign]) await order.run({}, { id: 'a' })
    await own.run({})
    await expect(foreign.run({})).rejects.toMatchObject({ code: 'capability-missing' })
  }),
)
