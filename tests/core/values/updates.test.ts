import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { lossless } from '../../../src/api/codecs.ts'
import { configuration } from '../../../src/api/coordination.ts'
import { keyspace, sessions, store } from '../../../src/api/data.ts'
import { versionedValues } from '../../../src/core/values/versioned.ts'
import { withNode } from '../../../src/testing/with-node.ts'

const cents = z.number().transform((dollars) => dollars * 100)
const item = z.object({ name: z.string(), count: z.number(), price: cents })
const soap = { name: 'soap', count: 1, price: 5 }
const kelp = { name: 'kelp', count: 1, price: 2 }
const salt = { name: 'salt', count: 1, price: 9 }
const inCents = (one) => ({ ...one, price: one.price * 100 })

/** Each stores `first`, and gives a function that updates it and reads it again. */
const features = {
  async store(node, options, first) {
    const values = store(node, 'values', options)
    await values.set('k', first)
    return async (change) => {
      await values.update('k', change)
      return values.get('k')
    }
  },
  async 'update of a session'(node, options, first) {
    const visits = sessions(node, 'visits', { ...options, idleMs: 60_000 })
    const { id } = await visits.create(first)
    return async (change) => (await visits.get((await visits.update(id, change)).id)).data
  },
  async 'renew of a session'(node, options, first) {
    const visits = sessions(node, 'visits', { ...options, idleMs: 60_000 })
    let { id } = await visits.create(first)
    return async (change) => {
      id = (await visits.renew(id, change)).id
      return (await visits.get(id)).data
    }
  },
  configuration: async (node, options, initial) =>
    configuration(node, 'settings', { ...options, initial }).update,
  async keyspace(node, options, first) {
    const placement = {
      members: [node.runtime.identity.process],
      copies: 1,
      folder: '/data',
      consistency: 'causal',
    }
    const values = keyspace(node, 'values', { ...options, ...placement, merge: (one) => one })
    await node.start()
    await values.set('k', first)
    return async (change) => {
      await values.update('k', change)
      return values.get('k')
    }
  },
}

describe.each(Object.entries(features))('%s', (_, open) => {
  it(
    'converts what an update sets, and nothing that it leaves alone',
    withNode(async ({ node }) => {
      const schema = z.object({
        note: z.string(),
        fee: cents,
        at: z.iso.datetime().transform((text) => new Date(text)),
        items: z.array(item),
      })
      const at = '2020-01-01T00:00:00.000Z'
      const update = await open(node, { schema }, { note: '', fee: 3, at, items: [soap, kelp] })
      await update((cart) => ({ ...cart, note: 'a gift' }))
      await update((cart) => {
        cart.items[1].count += 1
        cart.items.unshift(salt)
        return cart
      })
      expect(await update((cart) => ({ ...cart, fee: 4 }))).toEqual({
        note: 'a gift',
        fee: 400,
        at: new Date(at),
        items: [salt, soap, { ...kelp, count: 2 }].map(inCents),
      })
    }),
  )

  it(
    'converts once when downgrade renames the member',
    withNode(async ({ node }) => {
      const options = {
        schema: z.object({ note: z.string(), price: cents }),
        version: 2,
        writeVersion: 1,
        upgrade: [({ note, cost }) => ({ note, price: cost })],
        downgrade: ({ note, price }) => ({ note, cost: price }),
      }
      const update = await open(node, options, { note: '', price: 19 })
      expect(await update((old) => ({ ...old, note: 'x' }))).toEqual({ note: 'x', price: 1_900 })
    }),
  )
})

it(
  'a session keeps data of a newer schema in an update, but not in a renewal',
  withNode(async ({ node, another }) => {
    const older = z.object({ user: z.string(), visits: z.number() })
    const newer = older.extend({ isAdmin: z.boolean().optional() })
    const oldNode = another()
    const old = sessions(oldNode, 'logins', { schema: older, idleMs: 60_000 })
    const logins = sessions(node, 'logins', { schema: newer, idleMs: 60_000 })
    const { id } = await logins.create({ user: 'ann', visits: 0, isAdmin: true })
    await old.update(id, (data) => ({ ...data, visits: 1 }))
    expect((await logins.get(id)).data).toEqual({ user: 'ann', visits: 1, isAdmin: true })
    const renewed = await old.renew(id, (data) => ({ ...data, user: 'bob' }))
    expect((await logins.get(renewed.id)).data).toEqual({ user: 'bob', visits: 1 })
    await oldNode.stop()
  }),
)

describe('an update under a schema', () => {
  async function updated(options, firsts, change, merge?) {
    const values = versionedValues('the value', options)
    const pending = await values.beginUpdate(await Promise.all(firsts.map(values.store)), merge)
    return values.read((await pending.write(change(pending.value))).stored)
  }
  const update = (schema, first, change) => updated({ schema }, [first], change)

  it('takes a new element as input, even if it equals a converted one', async () => {
    expect(await update(z.array(cents), [5], (old) => [...old, 500])).toEqual([500, 50_000])
  })

  it('follows an object to another member, whether that converts or not', async () => {
    const first = { items: [soap, kelp], saved: [] }
    const move = ({ items }) => ({ items: [items[1]], saved: [items[0]] })
    const expected = { items: [inCents(kelp)], saved: [inCents(soap)] }
    for (const saved of [item, item.extend({ price: z.number() })]) {
      const schema = z.object({ items: z.array(item), saved: z.array(saved) })
      expect(await update(schema, first, move)).toEqual(expected)
    }
  })

  it('recognises an edited copy beside a new element, in another list, and in a swap', async () => {
    const list = z.array(item)
    const schema = z.object({ items: list, saved: list, first: item, second: item })
    const cart = { items: [soap], saved: [], first: kelp, second: salt }
    const twice = (one) => ({ ...one, count: 2 })
    const tea = { name: 'tea', count: 1, price: 3 }
    const changes = [
      (old) => ({ ...old, items: [tea, twice(old.items[0])] }),
      (old) => ({ ...old, items: [tea], saved: [twice(old.items[0])] }),
      (old) => ({ ...old, first: twice(old.second), second: twice(old.first) }),
    ]
    for (const change of changes) {
      expect(await update(schema, cart, change)).toEqual(schema.parse(change(cart)))
    }
  })

  it('takes a new element as input while the one with its converted price stays', async () => {
    const tv = { name: 'tv', count: 1, price: 500 }
    const added = await update(z.array(item), [soap], (old) => [tv, { ...old[0], count: 2 }])
    expect(added).toEqual([tv, { ...soap, count: 2 }].map(inCents))
  })

  it('keeps the prices of many edited elements that have no name', async () => {
    const schema = z.array(item.omit({ name: true }))
    const first = Array.from({ length: 300 }, (_, at) => ({ count: 1, price: 1 + (at % 7) }))
    const edit = (old) => old.map((one) => ({ ...one, count: 2 })).reverse()
    expect(await update(schema, first, edit)).toEqual(edit(first).map(inCents))
  })

  it('edits an object whose key the schema has spelled anew', async () => {
    const schema = z.record(z.string().toLowerCase(), item)
    const edit = (old) => ({ ann: { ...old.ann, count: 2 } })
    for (const first of [{ Ann: soap }, { Bob: kelp, Ann: soap }]) {
      expect(await update(schema, first, edit)).toEqual({ ann: inCents({ ...soap, count: 2 }) })
    }
  })

  it('finds the stored element behind a sort, a filter and a rank', async () => {
    const schema = z.array(item).transform((all) =>
      all
        .filter(({ count }) => count > 0)
        .sort((one, other) => one.price - other.price)
        .map((one, rank) => ({ ...one, rank })),
    )
    for (const more of [[], [{ name: 'gone', count: 0, price: 1 }]]) {
      expect(await update(schema, [salt, ...more, soap, kelp], (old) => old.slice(1))).toEqual([
        { ...inCents(soap), rank: 0 },
        { ...inCents(salt), rank: 1 },
      ])
    }
  })

  it('refuses where it cannot tell which stored element is meant', async () => {
    const schema = z.object({ bids: z.array(cents).transform((all) => all.toSorted()) })
    await expect(
      update(schema, { bids: [3, 1, 2] }, ({ bids }) => ({ bids: bids.slice(1) })),
    ).rejects.toMatchObject({
      outcome: 'invalid',
      message: expect.stringContaining('would convert "bids" again'),
    })
  })

  it('takes a result up to the limit of nesting, and names the limit beyond it', async () => {
    const schema = z.object({ fee: cents, notes: z.unknown() })
    const nested = (depth) => JSON.parse('['.repeat(depth) + ']'.repeat(depth))
    const withNotes = (depth) =>
      update(schema, { fee: 1, notes: [] }, (old) => ({ ...old, notes: nested(depth) }))
    expect((await withNotes(999)).fee).toBe(100)
    await expect(withNotes(50_000)).rejects.toThrow('nested more than 1000 levels deep')
  })

  it('lets the function convert back by itself', async () => {
    const schema = z
      .object({ seconds: z.number(), label: z.string().optional() })
      .transform(({ seconds, label }) => ({ ms: seconds * 1_000, title: label }))
    const first = { seconds: 2, label: 'x' }
    expect(await update(schema, first, ({ ms }) => ({ seconds: ms / 1_000 }))).toEqual({
      ms: 2_000,
    })
    expect(await update(schema, first, (old) => ({ ...old, seconds: 3 }))).toEqual({
      ms: 3_000,
      title: 'x',
    })
  })

  it('deletes a key that the schema has spelled anew', async () => {
    const schema = z.record(z.string().toLowerCase(), z.number())
    expect(await update(schema, { A: 1, B: 2 }, ({ b }) => ({ b }))).toEqual({ b: 2 })
  })

  it('keeps the entries of a Map, and instances that hide their state', async () => {
    class Money {
      #cents
      constructor(dollars) {
        this.#cents = dollars * 100
      }
      get cents() {
        return this.#cents
      }
    }
    const schema = z.object({
      prices: z.map(z.string(), cents),
      total: z.number().transform((dollars) => new Money(dollars)),
    })
    const first = { prices: new Map([['soap', 5]]), total: 7 }
    const result = await updated({ schema, codec: lossless }, [first], (old) => ({
      ...old,
      prices: old.prices.set('kelp', 2),
    }))
    expect(Object.fromEntries(result.prices)).toEqual({ soap: 500, kelp: 200 })
    expect(result.total.cents).toBe(700)
  })

  it('keeps what concurrent versions stored, and refuses what their merge has computed', async () => {
    const schema = z.object({ fee: cents, items: z.array(item) })
    const versions = [
      { fee: 1, items: [soap] },
      { fee: 2, items: [kelp] },
    ]
    const mergeWith = (fee) => (one, other) => ({
      fee: fee(one.fee, other.fee),
      items: [...one.items, ...other.items],
    })
    const add = (old) => ({ ...old, items: [...old.items, salt] })
    expect(await updated({ schema }, versions, add, mergeWith(Math.max))).toEqual({
      fee: 200,
      items: [soap, kelp, salt].map(inCents),
    })
    const sum = mergeWith((one, other) => one + other)
    await expect(updated({ schema }, versions, add, sum)).rejects.toThrow('convert "fee" again')
  })

  it('keeps every price when a list is copied, edited, extended, shortened and reordered', async () => {
    const edits = fc.array(
      fc.record({
        price: fc.nat(9),
        count: fc.nat(2),
        stays: fc.boolean(),
        place: fc.nat(9),
        isNew: fc.boolean(),
      }),
      { maxLength: 40 },
    )
    await fc.assert(
      fc.property(edits, async (rows) => {
        const first = rows.map(({ price }, at) => ({ name: `n${at}`, count: 1, price }))
        const edit = (list) =>
          [...rows.entries()]
            .filter(([, { stays }]) => stays)
            .sort(([, one], [, other]) => one.place - other.place)
            .map(([at, { count, isNew, price }]) =>
              isNew ? { name: `new${at}`, count, price: price + 10 } : { ...list[at], count },
            )
        expect(await update(z.array(item), first, edit)).toEqual(edit(first).map(inCents))
      }),
      { seed: 1 },
    )
  })
})
