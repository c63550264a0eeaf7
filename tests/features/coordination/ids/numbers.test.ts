/**
 * Sequences and counters as a user writes them, over a node.
 */
import { describe, expect, it, vi } from 'vitest'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { counter } from '../../../../src/features/coordination/ids/counter.ts'
import {
  gaplessSequence,
  gaplessSequenceTables,
} from '../../../../src/features/coordination/ids/gapless-sequence.ts'
import { sequence } from '../../../../src/features/coordination/ids/sequence.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { userDatabase } from '../../../scenarios/user-database.sim.ts'

describe('sequence', () => {
  it(
    'SQ-2: numbers of two nodes never meet, and those of one grow',
    withNode(async ({ node, another }) => {
      const other = another()
      const nodes = [node, other]
      const taken = await Promise.all(
        nodes.map(async (each) => {
          const numbers: bigint[] = []
          for (let index = 0; index < 250; index += 1) {
            numbers.push(await sequence(each, 'customer', { step: 10 }).next())
          }
          expect(numbers).toEqual([...numbers].sort((a, b) => (a < b ? -1 : 1)))
          return numbers
        }),
      )
      expect(new Set(taken.flat()).size).toBe(500)
      const late = sequence(other, 'customer', { step: 10 })
      await other.stop()
      await expect(late.next()).rejects.toMatchObject({ code: 'closed' })
    }),
  )

  it(
    'SQ-1: one at a time is in order between nodes too, and begins at 1',
    withNode(async ({ node, another }) => {
      const other = another()
      const taken: bigint[] = []
      for (const each of [node, other, node, other]) {
        taken.push(await sequence(each, 'ticket', { step: 1 }).next())
      }
      expect(taken).toEqual([1n, 2n, 3n, 4n])
      await other.stop()
    }),
  )

  it(
    'SQ-5, G-7: an engine that can forget a number is refused by name',
    withNode(
      async ({ node }) => {
        sequence(node, 'customer')
        await expect(node.start()).rejects.toMatchObject({ code: 'capability-missing' })
        await expect(sequence(node, 'customer').next()).rejects.toThrow('sequence "customer"')
      },
      { otherwise: sqlite('/test.db', { durability: 'relaxed' }) },
    ),
  )
})

describe('counter', () => {
  it(
    'SQ-6: 64 buyers of 10 pieces on 4 nodes: 10 get one, and nothing is oversold',
    withNode(async ({ node, another }) => {
      const nodes = [node, another(), another(), another()]
      const sku = 'kelp soap'
      expect(await counter(node, 'stock').add(sku, 10)).toBe(10n)
      const buyers = Array.from({ length: 64 }, (_, index) => index)
      const left = await Promise.all(
        buyers.map((buyer) =>
          counter(nodes[buyer % 4] ?? node, 'stock').tryAdd(sku, -1, {
            min: 0,
            id: `order-${buyer}`,
          }),
        ),
      )
      const sold = left.filter((number) => number !== undefined)
      expect(sold.sort((a, b) => Number(a - b))).toEqual([0n, 1n, 2n, 3n, 4n, 5n, 6n, 7n, 8n, 9n])
      expect(await counter(node, 'stock').get(sku)).toBe(0n)
      for (const each of nodes.slice(1)) await each.stop()
    }),
  )

  it(
    'SQ-6: an id counts once for its key, and gets the first answer',
    withNode(async ({ node }) => {
      const stock = counter(node, 'stock')
      expect(await stock.add('a', 5, { id: 'delivery-1' })).toBe(5n)
      expect(await stock.add('a', 1)).toBe(6n)
      expect(await stock.add('a', 5, { id: 'delivery-1' })).toBe(5n)
      expect(await stock.get('a')).toBe(6n)
      expect(await stock.add('b', 5, { id: 'delivery-1' })).toBe(5n)
      expect(await counter(node, 'sto').get('ck/a')).toBe(0n)
      expect(await stock.tryAdd('a', 5, { max: 10 })).toBeUndefined()
      expect(await stock.tryAdd('a', 4, { max: 10 })).toBe(10n)
    }),
  )

  it(
    'G-9: counts exactly above 2^53, and refuses to pass 2^63',
    withNode(async ({ node }) => {
      const largest = counter(node, 'large')
      const by = Number.MAX_SAFE_INTEGER
      await largest.add('a', by)
      expect(await largest.add('a', 2)).toBe(BigInt(by) + 2n)
      const record = { space: 'counter', key: '5:large/b', value: String(2n ** 63n - 1n) }
      await (await node.port('records')).put({ ...record, expected: 'absent' })
      await expect(largest.add('b', 1)).rejects.toMatchObject({ code: 'limit-exceeded' })
    }),
  )
})

describe('gapless sequence', () => {
  it(
    'SQ-1: a number comes back with your transaction; names and namespaces do not meet',
    withNode(async ({ node }) => {
      const database = userDatabase(...gaplessSequenceTables.sqlite)
      const invoices = gaplessSequence(node, 'invoice')
      const take = (end: string, from = invoices): bigint => {
        database.exec('BEGIN IMMEDIATE')
        const number = from.next(database)
        database.exec(end)
        return number
      }
      const ends = ['COMMIT', 'ROLLBACK', 'COMMIT', 'ROLLBACK', 'COMMIT']
      expect(ends.map((end) => take(end))).toEqual([1n, 2n, 2n, 3n, 3n])
      expect(take('COMMIT', gaplessSequence(node, 'credit note'))).toBe(1n)
      expect(() => invoices.next(database)).toThrow('no transaction is open')
    }),
  )
})

it(
  'a burst on a sequence costs few calls, and keeps its order',
  withNode(async ({ node }) => {
    const add = vi.spyOn(await node.port('records'), 'add')
    const customerIds = sequence(node, 'customer', { step: 10 })
    const numbers = await Promise.all(Array.from({ length: 2_000 }, () => customerIds.next()))
    expect(numbers).toEqual(numbers.map((_, index) => BigInt(index + 1)))
    expect(add.mock.calls.length).toBeLessThan(5)
  }),
)

it(
  'a change of a counter does not overtake an earlier one with an id',
  withNode(async ({ node }) => {
    const stock = counter(node, 'stock')
    const changes = [stock.add('soap', 1, { id: 'delivery' }), stock.tryAdd('soap', -1, { min: 0 })]
    expect(await Promise.all(changes)).toEqual([1n, 0n])
  }),
)
