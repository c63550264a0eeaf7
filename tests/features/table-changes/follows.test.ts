/** Caches that follow a table, in virtual time. */
import { DatabaseSync } from 'node:sqlite'
import { expect, it } from 'vitest'
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import { UnavailableError } from '../../../src/core/errors/errors.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import { cache } from '../../../src/features/caches/cache.ts'
import { lru } from '../../../src/features/caches/eviction.ts'
import { tableChanges } from '../../../src/features/table-changes/table-changes.ts'
import { inVirtualTime } from '../../../src/testing/world.ts'

/** A driver whose store for `port` has other methods. */
const changed = (driver, port, change) => ({
  ...driver,
  async open(context) {
    const stores = await driver.open(context)
    return { ...stores, [port]: { ...stores[port], ...change(stores[port]) } }
  },
})
const down = () => Promise.reject(new UnavailableError('down'))

function shopOf(world, runtime) {
  const db = new DatabaseSync(':memory:')
  db.exec(`CREATE TABLE products (sku TEXT PRIMARY KEY, brand TEXT, cents INT);
    INSERT INTO products VALUES ('a', 'x', 1), ('b', 'x', 1), ('c', 'y', 1)`)
  const [nodes, events] = [[], []]
  async function start({ name = 'prices', key = 'sku', mapping = {}, engines = {} } = {}) {
    const observe = [{ event: (event) => void events.push(event) }]
    const node = world.node(runtime, {
      database: sqlite(db),
      otherwise: sqlite('/test.db'),
      observe,
      ...engines,
    })
    nodes.push(node)
    const changes = tableChanges(node, 'products', { table: 'products', key })
    const prices = cache(node, name, {
      freshMs: 3_600_000,
      near: lru({ entriesMax: 10 }),
      follows: [{ changes, ...mapping }],
      async load(sku, { addTags }) {
        const { brand, cents } = db.prepare('SELECT * FROM products WHERE sku = ?').get(sku)
        addTags([brand])
        return cents
      },
    })
    await node.start()
    const read = () => prices.getAll(['a', 'b', 'c'])
    await read()
    return { node, changes, prices, read }
  }
  return { db, nodes, events, start, pass: (durationMs) => sleep(runtime.timers, durationMs) }
}

const inShop = (body: (shop: ReturnType<typeof shopOf>) => Promise<void>) => () =>
  inVirtualTime(async (world, runtime) => {
    const shop = shopOf(world, runtime)
    await body(shop).finally(() => Promise.all(shop.nodes.map((node) => node.stop())))
  })

it(
  'maps a row to keys or tags for each cache, and clears a cache whose function throws',
  inShop(async ({ db, start, pass, events }) => {
    const key = ['sku', 'brand']
    await expect(start({ key })).rejects.toThrow('a list of columns')
    const apps = [
      await start({ name: 'keys', key, mapping: { key: ([sku]) => sku } }),
      await start({ name: 'tags', key, mapping: { tag: ([, brand]) => [brand] } }),
      await start({ name: 'broken', key, mapping: { key: () => undefined } }),
    ]
    db.exec("UPDATE products SET cents = 2 WHERE sku = 'a'")
    await pass(1_000)
    for (const { read } of apps) expect(await read()).toEqual([2, 1, 1])
    expect(apps.map(({ prices }) => prices.stats().loads - 3)).toEqual([1, 2, 3])
    expect(events).toContain('cacheFollowsFailed')
  }),
)

it(
  'reads the source while a trigger is missing, and resets even a store that cannot be cleared when it is back',
  inShop(async ({ db, start, pass, events }) => {
    const engines = { cache: changed(sqlite('/cache.db'), 'cache', () => ({ clear: undefined })) }
    const { prices, read } = await start({ engines })
    await prices.set('c', 1)
    const { name, sql } = db.prepare("SELECT * FROM sqlite_master WHERE name LIKE '%update'").get()
    db.exec(`DROP TRIGGER ${name}; UPDATE products SET cents = 2`)
    await pass(6_000)
    expect(events).toContain('tableTriggersMissing')
    expect(await read()).toEqual([2, 2, 2])
    db.exec(sql)
    await pass(6_000)
    const { loads } = prices.stats()
    expect([await read(), await read()]).toEqual([
      [2, 2, 2],
      [2, 2, 2],
    ])
    expect(prices.stats().loads).toBe(loads + 3)
  }),
)

it.for([
  ['database', 'run'],
  ['cache', 'drop'],
])('lets another process take over from one that has lost its %s', ([port, method]) =>
  inShop(async ({ db, start, pass, events }) => {
    let isDown = false
    const driver = changed(sqlite(port === 'cache' ? '/test.db' : db), port, (store) => ({
      [method]: (...values) => (isDown ? down() : store[method](...values)),
    }))
    await start({ engines: { [port]: driver } })
    const { read } = await start()
    isDown = true
    db.exec('UPDATE products SET cents = 2')
    await pass(4_000)
    expect(await read()).toEqual([2, 2, 2])
    expect(events).toContain('backgroundFailed')
  })(),
)

it(
  'keeps the log for a day, and resets a follower that is further behind',
  inShop(async ({ db, start, pass }) => {
    await (await start({ name: 'away' })).node.stop()
    await start()
    for (const sku of ['a', 'b']) {
      db.exec(`UPDATE products SET cents = 2 WHERE sku = '${sku}'`)
      await pass(1_000)
    }
    for (const [hours, batches] of [
      [23, 2],
      [1, 1],
    ]) {
      db.exec(`UPDATE holdfast_change_log SET at = at - ${hours} * 3600000`)
      await pass(10_000)
      expect(db.prepare('SELECT * FROM holdfast_change_log').all()).toHaveLength(batches)
    }
    expect(await (await start({ name: 'away' })).read()).toEqual([2, 2, 1])
  }),
)

it(
  'reports the triggers of an earlier key after an hour',
  inShop(async ({ db, start, pass, events }) => {
    await (await start({ key: 'brand' })).node.stop()
    for (const table of ['feed', 'follower'])
      db.exec(`UPDATE holdfast_change_${table} SET at = at - 3600000`)
    await start()
    await pass(20_000)
    expect(events.filter((event) => event === 'tableUnfollowed')).toHaveLength(1)
  }),
)

it(
  'refuses a table that has the guard of shards',
  inShop(async ({ db, start }) => {
    db.exec('CREATE TRIGGER holdfast_guard_1 AFTER DELETE ON products BEGIN SELECT 1; END')
    await expect(start()).rejects.toThrow('it is sharded')
  }),
)

it(
  'reports a recovery only when some process has applied the batch',
  inShop(async ({ db, start, pass, events }) => {
    let isDown = false
    const engines = () => ({
      cache: changed(sqlite('/cache.db'), 'cache', (store) => ({
        drop: (...call) => (isDown ? pass(900).then(down) : store.drop(...call)),
      })),
    })
    await start({ engines: engines() })
    await start({ engines: engines() })
    const count = (name) => events.filter((event) => event === name).length
    isDown = true
    db.exec('UPDATE products SET cents = 2')
    await pass(20_000)
    expect([count('backgroundFailed'), count('backgroundRecovered')]).toEqual([2, 0])
    isDown = false
    await pass(5_000)
    expect(count('backgroundRecovered')).toBe(2)
  }),
)

it.for(['get', 'getAll'])(
  'does not rebuild an entry from a slower follower of its table, by %s',
  (method) =>
    inShop(async ({ db, start, pass }) => {
      const slowForPrices = changed(sqlite('/cache.db'), 'cache', (store) => ({
        drop: (space, ...rest) =>
          pass(space === 'prices' ? 1_500 : 0).then(() => store.drop(space, ...rest)),
      }))
      const { node, changes, prices } = await start({ engines: { cache: slowForPrices } })
      const pages = cache(node, 'pages', {
        freshMs: 3_600_000,
        follows: [changes],
        load: async (sku) => `costs ${await prices[method](method === 'get' ? sku : [sku])}`,
      })
      await node.start()
      expect(await pages.get('a')).toBe('costs 1')
      db.exec('UPDATE products SET cents = 2')
      await pass(700)
      expect([await prices.get('a'), await pages.get('a')]).toEqual([1, 'costs 2'])
    })(),
)

it(
  'installs the triggers on a table that has replaced the followed one',
  inShop(async ({ db, start, pass }) => {
    const { prices, read } = await start()
    db.exec(`CREATE TABLE next (sku TEXT PRIMARY KEY, brand TEXT, cents INT); INSERT INTO next SELECT sku, brand, 2 FROM products;
      DROP TABLE products; ALTER TABLE next RENAME TO products`)
    await pass(6_000)
    expect(await read()).toEqual([2, 2, 2])
    const { loads } = prices.stats()
    db.exec("UPDATE products SET cents = 3 WHERE sku = 'a'")
    await pass(1_000)
    expect([await read(), prices.stats().loads]).toEqual([[3, 2, 2], loads + 1])
  }),
)

it(
  'reads the source in every process behind a backlog, which a slow cache replaces by one reset',
  inShop(async ({ db, start, pass, events }) => {
    const drop = (store) => async (name, keys) => pass(50).then(() => store.drop(name, keys))
    const slow = changed(sqlite('/test.db'), 'cache', (store) => ({ drop: drop(store) }))
    const apps = [await start({ engines: { cache: slow } }), await start()]
    db.exec(`WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers LIMIT 12000)
      INSERT INTO products SELECT n, 'z', 1 FROM numbers; UPDATE products SET cents = 2 WHERE brand = 'x'`)
    for (let seconds = 1; seconds <= 4; seconds++) {
      await pass(1_000)
      for (const { read } of apps) expect(await read()).toEqual([2, 2, 1])
    }
    expect(events.filter((event) => event === 'tableChangesSkipped')).toHaveLength(1)
    const loads = () => apps.map(({ prices }) => prices.stats().loads)
    const before = loads()
    for (const { read } of apps) await read()
    expect(loads()).toEqual(before)
  }),
)

it(
  'loads a hot key twice a second while it is behind, and sees its own removals at once',
  inShop(async ({ db, start, pass }) => {
    const { prices } = await start()
    const { name } = db.prepare("SELECT name FROM sqlite_master WHERE name LIKE '%update'").get()
    db.exec(`DROP TRIGGER ${name}`)
    await pass(6_000)
    const { loads } = prices.stats()
    for (let count = 0; count < 100; count++) await prices.get('a').then(() => pass(20))
    expect(prices.stats().loads - loads).toBeOneOf([4, 5])
    db.exec('UPDATE products SET cents = 2')
    await pass(500)
    expect(await prices.get('a')).toBe(2)
    db.exec('UPDATE products SET cents = 3')
    await prices.delete('a')
    expect(await prices.get('a')).toBe(3)
    db.exec('UPDATE products SET cents = 4')
    await prices.deleteTag('x')
    expect(await prices.get('a')).toBe(4)
  }),
)

it(
  'keeps its other entries after a backlog that it can work through',
  inShop(async ({ db, start, pass }) => {
    const { prices, read } = await start()
    db.exec(`WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers LIMIT 3000)
      INSERT INTO products SELECT n, 'z', 1 FROM numbers`)
    await pass(3_000)
    expect([await read(), prices.stats().loads]).toEqual([[1, 1, 1], 3])
  }),
)

it(
  'serves its entries while the database is unreachable',
  inShop(async ({ db, start, pass }) => {
    let isDown = false
    const database = changed(sqlite(db), 'database', (store) => ({
      run: (statement) => (isDown ? down() : store.run(statement)),
    }))
    const { prices, read } = await start({ engines: { database } })
    isDown = true
    await pass(20_000)
    expect([await read(), prices.stats().loads]).toEqual([[1, 1, 1], 3])
    isDown = false
  }),
)

it('does not store a value in another spelling whose row changed during the load', () =>
  inVirtualTime(async (world, runtime) => {
    const db = new DatabaseSync(':memory:')
    db.exec('CREATE TABLE t (id INTEGER PRIMARY KEY, cents INT); INSERT INTO t VALUES (7, 1)')
    await using node = world.node(runtime, { database: sqlite(db), otherwise: sqlite('/test.db') })
    const prices = cache(node, 'prices', {
      freshMs: 3_600_000,
      follows: [tableChanges(node, 't', { table: 't', key: 'id' })],
      async load(id) {
        const { cents } = db.prepare('SELECT cents FROM t WHERE id = ?').get(id)
        db.exec('UPDATE t SET cents = 2 WHERE cents = 1')
        await sleep(runtime.timers, 1_000)
        return cents
      },
    })
    await node.start()
    await prices.get('007')
    expect(await prices.get('007')).toBe(2)
  }))
