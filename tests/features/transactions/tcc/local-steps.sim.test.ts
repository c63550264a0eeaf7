/** What local steps and callers of a TCC get: ids, results, items and the early decision. */
import { expect, it, vi } from 'vitest'
import { saga, tcc } from '../../../../src/api/transactions.ts'
import { refuse } from '../../../../src/core/errors/errors.ts'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { fakeServices, never } from '../coordinator/fake-services.ts'

const noop = { try() {}, confirm() {}, cancel() {} }
const range = (length: number) => Array.from({ length }, (_, index) => index)

it(
  'a reused id gets new step ids, and a record of 0.4 keeps its own',
  withNode(async ({ node }) => {
    const ids: string[] = []
    const book = tcc(node, 'book', { version: 1, retainMs: 1_000 }).step('a', {
      ...noop,
      confirm: (_, { id }) => ids.push(id),
    })
    await book.run(1, { id: 'x' })
    await sleep(node.runtime.timers, 2_000)
    await book.run(1, { id: 'x' })
    const steps = [{ name: 'a', status: 'waiting', attempts: 0 }]
    const state = {
      format: 1,
      way: 'TCC',
      name: 'book',
      version: 1,
      input: 1,
      startedAtMs: 0,
      steps,
    }
    const value = JSON.stringify({
      format: 2,
      status: 'open',
      epoch: 0,
      stamp: '',
      requests: [],
      state,
    })
    await (await node.port('records')).put({
      space: 'decision',
      key: 'commit/book/old',
      expected: 'absent',
      value,
      dueInMs: 0,
    })
    await book.wait('old')
    expect(ids[0]).not.toBe(ids[1])
    expect(ids[2]).toBe('book/old/a')
  }),
)

it(
  'until: decided responds while a confirm hangs, in any process',
  withNode(async ({ node, another }) => {
    const define = (on: HoldfastNode) =>
      tcc(on, 'book', { version: 1 }).step('a', {
        ...noop,
        try: () => 7,
        confirm: (_, { attempt, result }) => (attempt > 1 ? result.toFixed() : never()),
      })
    const [book, other] = [define(node), another()]
    const decided = { status: 'committed', results: { a: 7 }, pending: ['a'] }
    expect(await book.run(1, { id: 'x', until: 'decided' })).toEqual(decided)
    for (const each of [book, define(other)])
      expect(await each.wait('x', { until: 'decided' })).toEqual(decided)
    await book.wait('x')
    expect((await book.wait('x', { until: 'decided' })).pending).toEqual([])
    await expect(book.run(1, { id: 'y', until: 'soon' as never })).rejects.toThrow('until')
    expect(await book.find('y')).toBeUndefined()
    await other.stop()
  }),
)

it.each([3, 1_000])('after a crash, the cancels of %i items get their results', (count) =>
  withNode(async (fixture) => {
    const released: unknown[] = []
    let tries = 0
    const define = (node: HoldfastNode) =>
      tcc(node, 'book', { version: 1 })
        .step('card', {
          ...noop,
          try: () => 'hold',
          cancel: (_, { result }) => released.push(result),
        })
        .each('seats', {
          items: () => range(count),
          try: (seat, { index }) => (++tries === count ? never() : seat + index),
          confirm() {},
          cancel: (_, { result }) => released.push(result),
        })
    const first = await fakeServices(fixture)
    await define(first.node).begin(1, { id: 'x' })
    while (tries < count) await sleep(fixture.node.runtime.timers, 100)
    await first.crash()
    expect((await define(fixture.node).run(1, { id: 'x' })).status).toBe('rolled-back')
    expect(released.sort()).toEqual(
      ['hold', ...range(count - 1).map((seat) => 2 * seat), undefined].sort(),
    )
    expect(first.writes.join().length).toBeLessThan(200_000)
  })(),
)

it.each([150, 60_000])(
  'a result that comes after %i ms, too late, is cancelled with retries',
  (delayMs) =>
    withNode(async ({ node }) => {
      const { timers } = node.runtime
      const got: unknown[] = []
      const book = tcc(node, 'book', { version: 1 }).step('card', {
        timeoutMs: 100,
        try: () => sleep(timers, delayMs).then(() => 'hold'),
        confirm() {},
        cancel: (_, { result }) =>
          got.push(result) === 2 ? new Response('', { status: 500 }) : sleep(timers, 90),
      })
      await book.run(1, { id: 'x' })
      await sleep(timers, 90_000)
      expect(got).toEqual([undefined, 'hold', 'hold'])
      expect(await book.find('x')).toMatchObject({ end: { status: 'rolled-back' } })
    })(),
)

it(
  'a stop waits for a result that comes too late, and stores it',
  withNode(async ({ node }) => {
    const book = tcc(node, 'book').step('card', {
      ...noop,
      timeoutMs: 100,
      try: () => sleep(node.runtime.timers, 2_000).then(() => 'hold'),
    })
    await book.run(1)
    const put = vi.spyOn(await node.port('records'), 'put')
    await node.stop()
    expect(put).toHaveBeenCalledWith(
      expect.objectContaining({ value: expect.stringContaining('"hold"') }),
    )
  }),
)

it(
  'each call of a step has its own idempotency key, which a retry keeps',
  withNode(async ({ node }) => {
    const keys: string[] = []
    function note(_: unknown, { id, idempotencyKey }): void {
      if (keys.push(idempotencyKey.replace(id, 'ID')) === 2) throw new Error('down')
    }
    const end = (isRefused: boolean) => (isRefused ? refuse('no') : 0)
    const book = tcc<boolean>(node, 'book')
      .step('a', { try: note, confirm: note, cancel: note })
      .step('b', { ...noop, try: end })
    const order = saga<boolean>(node, 'order')
      .step('a', { run: note, compensate: note })
      .step('b', { run: end })
    await book.run(false)
    await book.run(true)
    await order.run(true)
    expect(keys).toEqual(['ID', 'ID/confirm', 'ID/confirm', 'ID', 'ID/cancel', 'ID', 'ID/undo'])
  }),
)

it(
  'neither a step without a result nor the last one costs a write',
  withNode(async (fixture) => {
    const { node, writes } = await fakeServices(fixture)
    await tcc(node, 'book', { version: 1 })
      .step('a', noop)
      .step('b', { ...noop, try: () => 1 })
      .run(1)
    expect(writes).toHaveLength(3)
    await node.stop()
  }),
)

it.each([
  ['an empty list', () => [], { results: { a: [] } }],
  ['no array', () => 5, { reason: expect.stringContaining('expected an array') }],
  ['a refusal', () => refuse('no'), { reason: 'no' }],
  ['too much', () => range(9_000), { reason: expect.stringContaining('at most 524288') }],
])('items that returns %s calls no handler', (_, items, end) =>
  withNode(async ({ node }) => {
    const step = { items: items as () => never[], try: never, confirm: never, cancel: never }
    expect(await tcc(node, 'book', { version: 1 }).each('a', step).run(1)).toMatchObject(end)
  })(),
)

it(
  'the context of a try is refused, but not that of a confirm or of a saga',
  withNode(async ({ node }) => {
    let confirms = 0
    const inner = tcc(node, 'inner', { version: 1 }).step('a', {
      ...noop,
      confirm: () => ++confirms,
    })
    const nest = (_: unknown, context: { id: string }) => inner.run(1, { ...context })
    expect(
      await tcc(node, 'a', { version: 1 })
        .step('a', { ...noop, try: nest })
        .run(1),
    ).toEqual({
      status: 'rolled-back',
      reason: expect.stringContaining('add its steps to the outer transaction'),
    })
    await tcc(node, 'b', { version: 1 })
      .step('a', { ...noop, confirm: nest })
      .run(1, { id: 'x'.repeat(196) }) // the step's id must still fit the inner transaction
    await saga(node, 'c', { version: 1 }).step('a', { run: nest }).run(1)
    expect(confirms).toBe(2)
  }),
)
