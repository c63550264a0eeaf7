/** What a move does with search indexes, followed tables, events, elections, aggregations and batch jobs. */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { aggregation, jsonLines, mapReduce, sum, tumbling } from 'holdfast/compute'
import { election } from 'holdfast/coordination'
import { aggregate, searchIndex } from 'holdfast/data'
import { topic } from 'holdfast/messaging'
import { test } from 'vitest'
import { defineShop, patience, productsTable, run } from './shop.ts'
import { addressIn, command, move, storeFactory, suiteOn, withNode, wordsOf } from './stores.ts'

const newStore = storeFactory()

const withShop = (store, work, options?, shopOptions?) =>
  withNode(
    store,
    async (node) => {
      const shop = defineShop(node, shopOptions)
      await node.start()
      return work(shop, node)
    },
    options,
  )

suiteOn(['postgres', 'mysql', 'redis'], 'holdfast move', () => {
  for (const kind of ['sqlite', 'postgres', 'mysql'] as const) {
    test(`names the read models that stay on ${kind}`, async ({ expect }) => {
      const [from, to] = [await newStore(kind), await newStore('sqlite')]
      const hasIndex = kind !== 'mysql'
      await withNode(from, (node) => run(node, productsTable))
      for (const namespace of ['shop', 'bank']) {
        await withNode(
          from,
          async (node) => {
            const shop = defineShop(node, { hasIndex })
            const orders = aggregate(node, 'order', { initial: 0, apply: (total) => total + 1 })
            orders.publish(topic(node, 'orders'))
            await node.start()
            await orders.run('1', () => [{}])
            if (!hasIndex) return
            await shop.indexed()
            const fields = { text: 'text' } as const
            await searchIndex(node, `notes@${namespace}`, { fields, generation: 2 }).set('1', {})
          },
          { namespace },
        )
      }
      const { leftovers } = await move(from, to)
      expect(leftovers.map(({ what, count }) => `${what}: ${count}`)).toEqual([
        'followed tables (products): 1',
        ...(hasIndex ? ['search indexes (products): 1'] : []),
      ])
    })
  }

  test('fills an index on the target, and the old one after going back', async ({ expect }) => {
    const [from, to] = [await newStore('postgres'), await newStore('sqlite')]
    const kept = async () => ({ database: (await addressIn(from)).driver })
    await withNode(from, (node) => run(node, productsTable))
    await withShop(from, async ({ indexed }, node) => {
      await run(node, "INSERT INTO products VALUES ('1', 'soap')")
      expect(await indexed()).toEqual(['soap'])
    })
    await withNode(from, (node) => run(node, "INSERT INTO products VALUES ('2', 'salt')"))
    await move(from, to)
    await withShop(
      to,
      async ({ indexed, seen }, node) => {
        expect(await indexed()).toEqual(['salt', 'soap'])
        await expect.poll(() => seen, patience).toContain('2')
        await run(node, "DELETE FROM products WHERE sku = '1'")
        expect(await indexed()).toEqual(['salt'])
      },
      await kept(),
    )
    const { stdout } = await command([...wordsOf(to, from), '--replace'])
    expect(await withShop(from, ({ indexed }) => indexed())).toEqual(['salt'])
    expect(stdout).toContain('The target already has search indexes (products)')
  })

  test('lets a cache on Redis follow a table that was copied by hand', async ({ expect }) => {
    const [from, to] = [await newStore('postgres'), await newStore('mysql')]
    const redis = await newStore('redis')
    for (const [store, name] of [
      [from, 'soap'],
      [to, 'salt'],
    ]) {
      if (store === to) await move(from, to)
      await withNode(store, async (node) => {
        await run(node, productsTable)
        await run(node, `INSERT INTO products VALUES ('1', '${name}')`)
      })
      await withShop(
        store,
        ({ names }) => expect.poll(() => names.get('1'), patience).toBe(name),
        { cache: (await addressIn(redis)).driver },
        { hasIndex: false },
      )
    }
  })

  test('continues elections and chained aggregations on MySQL and from it', async ({ expect }) => {
    const stores = [await newStore('redis'), await newStore('mysql'), await newStore('postgres')]
    const tokens: bigint[] = []
    const totals: number[] = []
    const times = [[0, 61_000], [121_000], [3_600_000, 7_200_000]]
    for (const [turn, store] of stores.entries()) {
      if (turn > 0) await move(stores[turn - 1], store)
      await withNode(store, async (node) => {
        const options = { summary: sum(), lateMaxMs: 0, quietMs: Infinity }
        const sales = topic(node, 'sales', { partitions: 1 })
        const minutes = aggregation(node, 'minutes', {
          ...options,
          from: sales,
          at: (at) => new Date(at),
          value: () => 1,
          window: tumbling({ sizeMs: 60_000 }),
        })
        aggregation(node, 'hours', {
          ...options,
          from: minutes,
          at: ({ start }) => start,
          value: ({ value }) => value,
          window: tumbling({ sizeMs: 3_600_000 }),
        })
          .group('board')
          .consume(({ value }) => void totals.push(value), { concurrency: 1 })
        election(node, 'leader').lead(async ({ token, signal }) => {
          tokens.push(token)
          await new Promise((resolve) => signal.addEventListener('abort', resolve))
        })
        await node.start()
        for (const at of times[turn]) await sales.send(at)
        const counted = async () => (await node.publications.read())['aggregations/hours']?.counted
        await expect.poll(counted, patience).toBe([1, 2, 4][turn])
        await expect.poll(() => tokens.length, patience).toBe(turn + 1)
        if (turn === 2) await expect.poll(() => totals, patience).toEqual([3, 1])
        await node.stop()
      })
    }
    expect(tokens[0] < tokens[1] && tokens[1] < tokens[2]).toBe(true)
  })

  test('carries the pages of files of a batch job', async ({ expect }) => {
    const [from, to] = [await newStore('sqlite'), await newStore('sqlite')]
    const { folder } = from.address
    for (let file = 0; file < 100; file++) writeFileSync(join(folder, `${file}.jsonl`), '1\n')
    const define = (node) =>
      mapReduce(node, 'count', {
        map: (one) => [['files', one]],
        reduce: (_, ones) => [...ones].length,
      })
    await withNode(from, (node) => define(node).begin(jsonLines(`${folder}/*.jsonl`), { id: '1' }))
    await move(from, to)
    await withNode(to, async (node) => {
      const count = define(node)
      await node.start()
      const results = []
      for await (const result of await count.wait('1')) results.push(result)
      expect(results).toEqual([['files', 100]])
    })
  })
})
