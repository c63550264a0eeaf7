import { expect, it } from 'vitest'
import { z } from 'zod'
import { findTransactions, saga } from '../../../../src/api/transactions.ts'
import { refuse, UnavailableError } from '../../../../src/core/errors/errors.ts'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

const pass = (node: HoldfastNode, ms: number) => sleep(node.runtime.timers, ms)
const version = { version: 1 }

/** Steps that take their time and note what they do. */
function fixture(node: HoldfastNode) {
  const log: string[] = []
  const step = (name: string, ms: number) => ({
    async run(_: unknown, { signal }: { signal: AbortSignal }) {
      signal.addEventListener('abort', () => log.push(`cut ${name}`))
      await sleep(node.runtime.timers, ms, { signal })
      log.push(name)
      return name
    },
    compensate: () => log.push(`undo ${name}`),
  })
  return { log, step }
}

it(
  'SG-6: each branch goes at its own pace, and what follows sees all results',
  withNode(async ({ node }) => {
    const { log, step } = fixture(node)
    const payment = saga(node, 'payment', { version: 1, input: z.number() })
      .step('score', step('score', 100))
      .step('charge', {
        run(cents, { results, attempt, id }) {
          if (attempt < 3) throw new UnavailableError('not yet')
          log.push(id)
          return `${cents} after ${results.score}`
        },
      })
    const order = saga<{ cents: number }>(node, 'order', version)
      .parallel({
        stock: step('stock', 5_000),
        payment: { saga: payment, input: ({ cents }) => cents },
      })
      .step('ship', { run: (_, { results }) => results.payment.score.concat(results.stock) })
    expect(await order.run({ cents: 7 }, { id: '1' })).toEqual({
      status: 'committed',
      results: {
        stock: 'stock',
        payment: { score: 'score', charge: '7 after score' },
        ship: 'scorestock',
      },
    })
    expect(log).toEqual(['score', expect.stringContaining('order/1/payment:charge~'), 'stock'])
    const [view] = await findTransactions(node, '1')
    const [stock, score] = view?.steps ?? []
    expect(score?.name).toBe('payment:score')
    expect(Number(stock?.endedAtMs) - Number(stock?.startedAtMs)).toBeGreaterThan(4_900)
  }),
)

it(
  'SG-2, SG-6: a refusal waits for calls in flight, begins no others, and undoes nested sagas',
  withNode(async ({ node }) => {
    const { log, step } = fixture(node)
    const before = saga(node, 'before', version).parallel({ a: step('a', 10), b: step('b', 100) })
    const sibling = saga(node, 'beside', version)
      .step('c', step('c', 1_000))
      .step('d', step('d', 1))
    const no = (reason: string, ms: number) => ({
      run: () => pass(node, ms).then(() => refuse(reason)),
    })
    const order = saga(node, 'order', version)
      .step('before', { saga: before })
      .parallel({ beside: { saga: sibling }, late: no('late', 500), early: no('early', 100) })
    expect(await order.run(null)).toEqual({ status: 'rolled-back', reason: 'early' })
    expect(log).toEqual(['a', 'b', 'c', 'undo c', 'undo b', 'undo a'])
  }),
)

it.each(['enough', 'not decided within 2000 ms'])(
  'SG-6: all branches are cut short and undone: %s',
  (reason) =>
    withNode(async ({ node }) => {
      const { log, step } = fixture(node)
      const order = saga(node, 'order', { version: 1, timeoutMs: 2_000 }).parallel({
        a: step('a', 9_000),
        b: step('b', 9_000),
      })
      const { id } = await order.begin(null)
      await pass(node, 500)
      if (reason === 'enough') await order.cancel(id, reason)
      expect(await order.wait(id)).toEqual({ status: 'rolled-back', reason })
      expect([log.slice(0, 2).sort(), log.slice(2)]).toEqual([
        ['cut a', 'cut b'],
        ['undo b', 'undo a'],
      ])
    })(),
)

it(
  'SG-1: another process repeats only the branch that had not ended',
  withNode(async ({ node, another }) => {
    const { log, step } = fixture(node)
    const define = (on: HoldfastNode) =>
      saga(on, 'order', version).parallel({ a: step('a', 10), b: step('b', 5_000) })
    const first = another()
    const { id } = await define(first).begin(null)
    await pass(node, 500)
    await first.stop({ drainMs: 0 })
    expect(await define(node).run(null, { id })).toMatchObject({ status: 'committed' })
    expect(log).toEqual(['a', 'cut b', 'b'])
  }),
)

it(
  'SG-4: a parked branch is announced; force ends it as mixed and frees its large input',
  withNode(async ({ node }) => {
    const order = saga(node, 'order', { version: 1, ttlMs: 3_600_000 })
      .step('pay', { run: () => 1, pivot: true })
      .parallel({
        mail: { run: () => refuse('no address') },
        ship: { run: () => pass(node, 1_000) },
      })
    const parked = new Promise((resolve) => node.on('transactionParked', resolve))
    const { id } = await order.begin('x'.repeat(5_000))
    const records = await node.port('records')
    const input = await records.get('saga-input', `saga/order/${id}`)
    expect(await order.force(id, 'too early')).toBe(false)
    expect(await parked).toMatchObject({ step: 'mail' })
    expect(await order.force(id, 'by hand')).toBe(true)
    expect(await order.wait(id)).toEqual({ status: 'mixed', reason: 'by hand' })
    expect(await order.retry(id)).toBe(false)
    await pass(node, 10_000)
    // Only its expiry is ever written again.
    expect((await records.get('saga-input', `saga/order/${id}`))?.version).toBeGreaterThan(
      input?.version ?? Number.NaN,
    )
  }),
)

it(
  'SG-3: what cannot be composed is refused when it is defined',
  withNode(async ({ node }) => {
    const run = () => 1
    const deciding = saga(node, 'deciding', version).step('pay', { run, pivot: true })
    const timed = saga(node, 'timed', { version: 1, timeoutMs: 5 }).step('a', { run })
    const order = saga(node, 'order', version)
    expect(() => order.parallel({ a: { run } })).toThrow('number of branches')
    expect(() => order.parallel({ a: { run }, b: { saga: deciding } })).toThrow('has a pivot')
    expect(() => order.step('a', { saga: timed })).toThrow('has a timeoutMs')
    expect(() => order.step('a', { saga: {} as never })).toThrow('expected what saga() returns')
    order.step('a', { saga: deciding })
    expect(() => order.step('a', { run })).toThrow('defined twice')
    expect(() => order.step('b', { run, compensate: run })).toThrow('after the pivot "a:pay"')
    expect(() => deciding.step('more', { run })).toThrow('another saga has nested it')
  }),
)
