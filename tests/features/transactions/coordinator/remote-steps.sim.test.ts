/** Remote steps of TCC and two-phase commit. */
import { expect, it, vi } from 'vitest'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { remoteBranch, saga, tcc, twoPhaseCommit } from '../../../../src/api/transactions.ts'
import { refuse } from '../../../../src/core/errors/errors.ts'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import type { SyncSqlite } from '../../../../src/core/runtime/sqlite/sqlite.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { banksOf } from '../../../scenarios/commit/transfers.sim.ts'
import { fakeServices, never } from './fake-services.ts'

const remote = remoteBranch<number, number>('http://127.0.0.1/stock')

it(
  'two remote steps take three writes',
  withNode(async (fixture) => {
    const { node, calls, writes } = await fakeServices(fixture)
    const place = tcc<number>(node, 'place', { version: 1 })
      .step('a', { remote })
      .step('b', { remote, input: (n) => n + 1 })
    expect(await place.run(1)).toEqual({ status: 'committed', results: { a: 1, b: 2 } })
    expect(calls.sort()).toEqual([
      'confirm 010000 1',
      'confirm 020000 2',
      'try 010000 1',
      'try 020000 2',
    ])
    expect(writes).toHaveLength(3)
    await node.stop()
  }),
)

it.each([
  [[409], 'try cancel'],
  [[500, 409], 'try try cancel'],
  [[500, 500, 500], 'try try try cancel'],
  [[425, 425, 425, 500], 'try try try try try confirm'],
  [[200, 409], 'try confirm confirm'],
])('the responses %j lead to %s', (statuses, operations) =>
  withNode(async (fixture) => {
    const { node, calls } = await fakeServices(fixture, (): unknown => statuses[calls.length - 1])
    await tcc<number>(node, 'place', { version: 1 }).step('a', { remote }).run(1)
    expect(calls.map((call) => call.split(' ')[0]).join(' ')).toBe(operations)
    await node.stop()
  })(),
)

it(
  'an ongoing try ends at the decision, and an ongoing cancel never parks',
  withNode(async (fixture) => {
    const { node, calls } = await fakeServices(fixture, () => 425)
    const place = tcc<number>(node, 'place', { version: 1 }).step('a', { remote })
    await place.run(1, { id: 'x', until: 'decided' })
    calls.length = 0
    await sleep(node.runtime.timers, 1_200_000)
    expect(new Set(calls)).toEqual(new Set(['cancel 010000 1']))
    expect((await place.find('x'))?.status).toBe('running')
    await node.stop()
  }),
)

it(
  'a successor sends the same inputs, and no try',
  withNode(async (fixture) => {
    let counter = 0
    const define = (node: HoldfastNode) =>
      tcc(node, 'place', { version: 1 })
        .step('a', { remote, input: () => ++counter })
        .step('b', { remote, input: (_, { results }) => 10 * (results.a ?? 0) })
        .step('c', { remote, input: (_, { results }) => results.b ?? 0 })
    const first = await fakeServices(fixture, ({ body }) => body === '10' && never())
    await define(first.node).begin(1, { id: 'x' })
    await sleep(first.node.runtime.timers, 1_000)
    await first.crash()
    const { node, calls } = await fakeServices(fixture)
    await define(node).run(1, { id: 'x' })
    expect(calls).toEqual(['cancel 010000 1', 'cancel 020000 10'])
    await node.stop()
  }),
)

it.each([
  [tcc, 'cancel'],
  [twoPhaseCommit as unknown as typeof tcc, 'rollback'],
])('a step that has gained an input function since its call is undone (%#)', (define, undo) =>
  withNode(async (fixture) => {
    const first = await fakeServices(fixture, never)
    await define<number>(first.node, 'place', { version: 1 })
      .step('a', { remote })
      .begin(1, { id: 'x' })
    await sleep(first.node.runtime.timers, 1_000)
    await first.crash()
    const { node, calls } = await fakeServices(fixture)
    await define<number>(node, 'place', { version: 1 })
      .step('a', { remote, input: (n) => n + 1 })
      .run(1, { id: 'x' })
    expect(calls).toEqual([`${undo} 010000 1`])
    await node.stop()
  })(),
)

it(
  '1,000 items finish with bounded concurrency, although every confirm fails once',
  withNode(async (fixture) => {
    let [active, activeMax, confirms] = [0, 0, 0]
    const { node, writes } = await fakeServices(fixture, async ({ query }) => {
      activeMax = Math.max(activeMax, ++active)
      await sleep(fixture.node.runtime.timers, 1)
      active -= 1
      return query.op === 'confirm' && ++confirms <= 1_000 && 500
    })
    const lines = Array.from({ length: 1_000 }, (_, index) => index)
    const place = tcc<number[]>(node, 'place', { version: 1 }).each('stock', {
      remote,
      items: (all) => all,
    })
    expect(await place.run(lines, { id: 'x' })).toEqual({
      status: 'committed',
      results: { stock: lines },
    })
    expect((await place.find('x'))?.steps[999]).toMatchObject({
      name: 'stock/999',
      attempts: 2,
      address: 'http://127.0.0.1/stock',
    })
    expect(activeMax).toBe(16)
    expect(writes.length).toBeLessThan(10)
    await node.stop()
  }),
)

it.each([
  [200, 'committed', 'commit'],
  [500, 'rolled-back', 'rollback'],
])('XA branches beside local databases: after %i all are %s', (code, status, operation) =>
  withNode(async (fixture) => {
    const { node, calls } = await fakeServices(
      fixture,
      ({ query, body }) => query.op === 'action' && body === '2' && code,
    )
    const [{ model, file }] = banksOf(fixture.world)
    const end = await twoPhaseCommit<number>(node, 'pay', { version: 1 })
      .step('a', { remote })
      .step('b', { database: model.database(async () => {}), run: () => 'b' })
      .each('c', { remote, items: () => [2] })
      .step('d', {
        database: sqlite(file as unknown as SyncSqlite),
        run: (_, { results }) => results.c,
      })
      .run(1)
    expect(end.status).toBe(status)
    if (end.status === 'committed') expect(end.results).toEqual({ a: 1, b: 'b', c: [2], d: [2] })
    expect(calls.sort()).toEqual([
      'action 010000 1',
      'action 030001 2',
      `${operation} 010000 1`,
      `${operation} 030001 2`,
    ])
    expect(model.prepared.size).toBe(0)
    await node.stop()
  })(),
)

it(
  'invalid steps are refused at their definition',
  withNode(async ({ node }) => {
    const place = tcc<number>(node, 'place', { version: 1 })
    expect(() => place.step('a', { remote, try() {} } as never)).toThrow('both remote and try')
    expect(() => place.step('a', { remote: remoteBranch({ try: 'http://127.0.0.1' }) })).toThrow(
      '"confirm"',
    )
    expect(() => twoPhaseCommit(node, 'pay', { version: 1 }).each('a', {} as never)).toThrow(
      'loop over the items',
    )
    // @ts-expect-error the branch takes a number
    place.step('a', { remote, input: () => 'text' })
  }),
)

it(
  'a transaction parks at the branch that fails, not at one that is ongoing',
  withNode(async (fixture) => {
    const { node } = await fakeServices(
      fixture,
      ({ query, body }) => query.op === 'confirm' && Number(body),
    )
    const place = tcc(node, 'place', { version: 1 }).each('a', { remote, items: () => [425, 500] })
    await place.begin(1, { id: 'x' })
    await sleep(node.runtime.timers, 900_000)
    expect(await place.skip('x', 'a/1')).toBe(true)
    await node.stop()
  }),
)

it.each([
  ['refuses', () => refuse('no')],
  ['never resolves', never],
])('an input function that %s rolls back without a call', (_, input) =>
  withNode(async (fixture) => {
    const { node, calls } = await fakeServices(fixture)
    const place = tcc(node, 'place', { version: 1 }).step('a', {
      remote,
      input: input as () => never,
    })
    expect(await place.run(1)).toMatchObject({ status: 'rolled-back' })
    expect(calls).toEqual([])
    await node.stop()
  })(),
)

it(
  'reports a branch in progress',
  withNode(async (fixture) => {
    const { node, calls } = await fakeServices(fixture, (): unknown => calls.length === 2 && 425)
    const event = vi.spyOn(node.observer, 'event')
    await tcc<number>(node, 'place', { version: 1 }).step('a', { remote }).run(1, { id: 'x' })
    expect(event).toHaveBeenCalledWith('transactionStepDeferred', {
      name: 'place',
      id: 'x',
      step: 'a',
    })
    await node.stop()
  }),
)

it(
  'a refusal among the items rolls back without a call',
  withNode(async (fixture) => {
    const { node, calls } = await fakeServices(fixture)
    const step = { remote, items: () => [1, refuse('no') as never] }
    const book = tcc(node, 'book', { version: 1 }).each('a', step)
    const ship = saga(node, 'ship', { version: 1 }).each('a', step)
    for (const end of [await book.run(1), await ship.run(1)])
      expect(end).toEqual({ status: 'rolled-back', reason: 'no' })
    expect(calls).toEqual([])
    await node.stop()
  }),
)

it(
  'with joins, only a try that was never sent is repeated',
  withNode(async (fixture) => {
    const { node, calls } = await fakeServices(fixture, ({ query }) => query.op === 'try' && 500)
    const url = 'http://127.0.0.1/stock'
    const headers = vi.fn(async () => ({})).mockRejectedValueOnce(new Error('no token'))
    await tcc(node, 'place', { version: 1, joins: { url, allow: [url] } })
      .step('a', { remote: remoteBranch(url, { headers }) })
      .run(1)
    expect(calls).toEqual(['try 010000 1', 'cancel 010000 1'])
    await node.stop()
  }),
)

it(
  'a parked transaction goes on asking a branch that refused its try and is cancelling',
  withNode(async (fixture) => {
    let cancels: number[] = []
    const { node } = await fakeServices(
      fixture,
      ({ query, body }) => (query.op === 'try' ? [200, 409] : cancels)[Number(body)],
    )
    const place = tcc(node, 'place', { version: 1 }).each('a', { remote, items: () => [0, 1] })
    for (cancels of [
      [500, 425],
      [200, 425],
      [200, 200],
    ]) {
      await place.begin(1, { id: 'x' })
      await sleep(node.runtime.timers, 700_000)
    }
    expect(await place.find('x')).toMatchObject({ status: 'ended' })
    await node.stop()
  }),
)
