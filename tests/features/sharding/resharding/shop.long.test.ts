/** The schema of a shop moves from two databases to four, and a resharding that release 0.2 has left in flight ends. */
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, it } from 'vitest'
import { byHash, type Shards } from '../../../../src/api/data.ts'
import { isContention } from '../../../../src/features/sharding/database/shard.ts'
import { requirePlacement } from '../../../../src/features/sharding/map/placement.ts'
import { builtRelease, releases } from '../../../golden/stores.mjs'
import type { Connected } from '../connect.mjs'
import { type Fixture, onEachEngine } from '../fixture.ts'
import { seeded } from '../random-query.ts'
import { makeDue, runMover, urlsOf } from './movers.ts'
import { committed, countIn, inTurn, moving, numbers, rowsIn } from './moving.ts'
import { asApp } from './postgres-cases.ts'
import { trigger } from './schema-cases.ts'
import { firstRows, shopSchema, shopTables, someWrite } from './shop-schema.ts'

/** SQLite has no pool that checks the index, and the role `app` cannot install the guard. */
const accept = ['unique-index:customers.email', 'missing-guard']

const four = ['a', 'b', 'c', 'd'] as const
const becomes = (state: string): string => `^(SET|UPDATE).* ${state},[a-d],`
const kills = [
  { pattern: 'INSERT (OR ABORT )?INTO .items' },
  { pattern: 'INSERT (OR ABORT )?INTO .payments', after: true },
  { pattern: 'SELECT shard_key FROM holdfast_shard_copied', after: true },
  { pattern: becomes('frozen'), after: true },
  { pattern: becomes('left'), after: true },
  { pattern: 'DELETE FROM .orders' },
  { pattern: becomes('left'), nth: 2 },
]

async function shop(
  fixture: Fixture,
  customers: number,
  buckets: number,
  records = fixture.records(),
) {
  const { engine } = fixture
  const layout = { placement: byHash({ buckets }), tables: shopTables, accept }
  const admins = await fixture.databases(four, ...shopSchema(engine))
  const { assign, bucketOf } = requirePlacement('placement', layout.placement)
  const owners = assign(['a', 'b'], [])
  for (const name of ['a', 'b'] as const) {
    const own = [...Array(customers).keys()].filter((id) => owners[bucketOf([BigInt(id)])] === name)
    for (const text of firstRows(engine, own)) await admins[name].ask(text)
  }
  const databases = { ...admins }
  if (engine === 'postgres')
    for (const name of four) databases[name] = await asApp(fixture, admins[name])
  await fixture
    .open({ ...layout, databases: { a: databases.a, b: databases.b } }, records)
    .shard(0)
    .transaction(() => {})
  const isBound = engine === 'postgres'
  const options = { ...layout, databases, ...(isBound && { moverDatabases: admins }) }
  const setup = {
    urls: urlsOf(databases),
    ...(isBound && { moverUrls: urlsOf(admins) }),
    buckets,
    tables: shopTables,
    accept,
  }
  return { admins, options, setup }
}

/** Each committed write is repeated in the control. Each customer belongs to one writer. */
function load(
  { engine }: Fixture,
  { shard }: Shards<unknown>,
  control: Connected,
  customers: number,
) {
  const state = { isOver: false, writes: 0 }
  async function writer(lane: number): Promise<void> {
    const { below } = seeded(lane + 1)
    for (let id = 1_000_000 * (lane + 1); !state.isOver; id++, await sleep(20)) {
      const customer = below(customers / 2) * 2 + lane
      const statements = someWrite(engine, customer, id, below(4))
      const login = engine === 'postgres' ? [`SET LOCAL app.customer = ${customer}`] : []
      const attempt = (run: () => Promise<unknown>) =>
        run().then(
          () => true,
          (error: unknown) => (isContention(error) ? false : Promise.reject(error)),
        )
      if (
        !(await attempt(() =>
          shard(customer).transaction((tx) => inTurn(tx, [...login, ...statements])),
        ))
      )
        continue
      while (!(await attempt(() => control.transaction((tx) => inTurn(tx, statements)))))
        await sleep(5)
      state.writes += 1
    }
  }
  const ended = Promise.allSettled([writer(0), writer(1)])
  return async (): Promise<number> => {
    state.isOver = true
    for (const end of await ended) if (end.status === 'rejected') throw end.reason
    return state.writes
  }
}

function shopCases(fixture: Fixture): void {
  const { engine } = fixture

  it('OR-1, OR-2, OR-4: under writes and kills, four shards equal an unsharded control row for row', async () => {
    const customers = 300
    const { admins, options, setup } = await shop(fixture, customers, 96)
    const { control } = await fixture.databases(
      ['control'],
      ...shopSchema(engine),
      ...firstRows(engine, [...Array(customers).keys()]),
    )
    const orders = fixture.open(options)
    const stop = load(fixture, orders, control, customers)
    fixture.defer(stop)
    await orders.resharding.begin({ databases: four, pauseMaxMs: 5_000 }, { id: 'grow' })
    for (const trap of kills) {
      await makeDue(orders.node)
      expect(await runMover(fixture, { ...setup, trap: { nth: 1, ...trap } })).toBe('struck\n')
    }
    await makeDue(orders.node)
    await orders.node.start()
    expect(await orders.resharding.wait('grow')).toEqual(committed)
    const writes = await stop()
    expect(writes).toBeGreaterThan(50)
    for (const table of Object.keys(shopTables)) {
      const exact = { carts: 'content', orders: 'placed_at', payments: 'amount' }[table] ?? "''"
      const select = `SELECT *, CAST(${exact} AS ${engine === 'postgres' ? 'TEXT' : 'CHAR'}) AS exact FROM ${table}`
      expect(await rowsIn(Object.values(admins), select)).toEqual(await rowsIn([control], select))
    }
    for (const database of Object.values(admins))
      expect(await countIn(database, 'customers')).toBeGreaterThan(customers / 8)
    process.stdout.write(`${engine}: ${kills.length} kills, ${writes} writes\n`)
  }, 900_000)

  it('OR-6: with ten times the rows, the mover needs the same memory', async () => {
    const heaps: number[] = []
    for (const customers of [700, 7_000]) {
      const records = `${fixture.records()}.${customers}`
      const { setup } = await shop(fixture, customers, 4, records)
      const input = { databases: four, pauseMaxMs: 10_000 }
      const own = { ...setup, input, records }
      const { status, heapBytes } = JSON.parse(
        await runMover(fixture, own, ['--expose-gc', '--max-old-space-size=96']),
      )
      expect(status).toBe('committed')
      heaps.push(heapBytes)
    }
    process.stdout.write(
      `${engine}: live heap ${heaps.map((bytes) => (bytes / 1e6).toFixed(1)).join(' MB and ')} MB\n`,
    )
    expect(heaps[0]).toBeGreaterThan(0)
    expect(heaps[1]).toBeLessThan(1.25 * (heaps[0] ?? 0))
  }, 900_000)

  // Release 0.2 has no support for MySQL.
  it.skipIf(engine === 'mysql').each([
    ['in the copy', { pattern: 'INSERT INTO .orders', after: true }],
    ['in a pause', { pattern: becomes('frozen'), after: true }],
    ['after a switch', { pattern: becomes('left'), after: true }],
  ])(
    'OR-1: a resharding that release 0.2 has left %s ends',
    async (_, trap) => {
      const tables = { orders: 'user_id', audit: 'user_id' }
      const { a, b, start } = await moving(
        fixture,
        tables,
        [
          'CREATE TABLE orders (id INT PRIMARY KEY, user_id INT)',
          'CREATE TABLE audit (user_id INT)',
          ...trigger(
            engine,
            'removed',
            'AFTER DELETE ON orders',
            'INSERT INTO audit VALUES (OLD.user_id)',
          ),
        ],
        [`INSERT INTO orders SELECT n, n % 100 FROM ${numbers(300)}`],
      )
      const first = await start({ placement: byHash({ buckets: 32 }) })
      await first.node.stop()
      const setup = {
        urls: urlsOf({ a, b }),
        buckets: 32,
        tables,
        release: builtRelease(releases['0.2']),
      }
      const input = { databases: ['b'], pauseMaxMs: 10_000 }
      expect(await runMover(fixture, { ...setup, input, trap: { nth: 1, ...trap } })).toBe(
        'struck\n',
      )
      const { node, shard, resharding } = fixture.open(first.options)
      await shard(7).transaction((tx) => inTurn(tx, ['INSERT INTO orders VALUES (300, 7)']))
      await makeDue(node)
      await node.start()
      expect(await resharding.wait('grow')).toEqual(committed)
      const counts = [a, b].flatMap((database) => [
        countIn(database, 'orders'),
        countIn(database, 'audit'),
      ])
      expect(await Promise.all(counts)).toEqual([0, 0, 301, 0])
    },
    900_000,
  )
}

onEachEngine(shopCases)
