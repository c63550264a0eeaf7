import { equal } from 'node:assert/strict'
import { byHash, byList, readWriteSplit, shards } from '../../../../src/api/data.ts'
import { cutter } from '../../../../src/api/testing/engines.ts'
import { holdfast } from '../../../../src/index.ts'
import { check, eventually, names, pause, succeeds, watch } from '../../harness/checks.ts'
import { meter } from '../../harness/meter.ts'
import { newDatabase, query } from '../../harness/servers.ts'
import { cancelsStoredRuns, probe, type Setup } from '../../probe.ts'
import { checkQueuedContexts, databaseOf } from './support.ts'

const schema = [
  'CREATE TABLE orders (tenant varchar(40), id varchar(40), PRIMARY KEY (tenant, id))',
  'CREATE TABLE plans (id varchar(40) PRIMARY KEY)',
]
const insert = ({ key, id }) => `INSERT INTO orders VALUES ('${key}', '${id}')`

/** On Postgres a schema is much cheaper than a database. */
async function newShard({ engine, url, namespace }, name: string): Promise<string> {
  if (engine === 'mysql') return newDatabase(engine)
  await query(url, `CREATE SCHEMA ${namespace}_${name}`)
  return `${url}?options=-csearch_path%3D${namespace}_${name}`
}

/** Version 2 adds the database `b`, as before a resharding. */
async function defineShards({ node, scene, url, version }: Setup, options = {}) {
  const databases = {}
  for (const name of ['a', 'b'].slice(0, version)) {
    const direct = await scene.once(name, async () => {
      const direct = await newShard(scene, name)
      const bytewise = scene.engine === 'mysql' ? ' COLLATE utf8mb4_bin' : ''
      for (const statement of schema) await query(direct, statement + bytewise)
      return direct
    })
    databases[name] = databaseOf({
      scene,
      url: Object.assign(new URL(direct), { host: new URL(url).host }).href,
    })
  }
  const placement = byHash({ buckets: 1 })
  return shards(node, 'shop', {
    databases,
    placement,
    tables: { orders: 'tenant' },
    timeoutMs: 60_000,
    ...options,
  })
}

/** A pool whose site 1 is in one database, and site 2 in another, behind the link `down`. */
async function poolOfTwo(scene, options = {}) {
  const { node } = await scene.start()
  const links = []
  for (const name of ['up', 'down']) {
    const url = await newShard(scene, name)
    await query(url, 'CREATE TABLE visits (id char(36) PRIMARY KEY, site int NOT NULL)')
    links.push(await cutter(url))
    scene.defer(links.at(-1).close)
  }
  const [up, down] = links.map(({ url }) => databaseOf({ scene, url }))
  const pool = shards(node, 'visits', {
    databases: { up, down },
    placement: byList({ up: ['1'], down: ['2'] }),
    tables: { visits: 'site' },
    generatedIds: ['visits.id'],
  }).pool(options)
  return { pool, down: links[1] }
}

const besideSilentShard = (options) => async (scene) => {
  const { pool, down } = await poolOfTwo(scene, options)
  const visitsOf = (site) => pool.query(`SELECT id FROM visits WHERE site = ${site}`)
  await Promise.all([1, 2].map(visitsOf))
  down.hold()
  scene.defer(down.heal)
  for (const _ of names('query', 100)) watch(visitsOf(2))
  await pause(100)
  await succeeds(visitsOf(1), 'a query in the healthy database', 10_000)
}

const selectOrders = (shop, options?) =>
  shop.query((tables) => tables.selectFrom('orders').select('id'), options)
const nothing = () => {}

/** Moves two tenants of more than a page, of which one is written all the time. Idle ones need half of these round trips. */
async function moveBusyTenant(scene) {
  await (await scene.start()).node.stop()
  const source = await scene.once('a')
  await query(
    source,
    'INSERT INTO orders SELECT t, n FROM generate_series(1, 2) t, generate_series(1, 5100) n; ANALYZE orders',
  )
  const network = await meter(scene)
  const mover = await scene.start({ version: 2, url: network.url })
  const writer = await scene.define({ version: 2 })
  const move = watch(mover.feature.resharding.run({ databases: ['b'], pauseMaxMs: 10_000 }))
  for (let id = -1; !move.isSettled && network.roundTrips < 2_000; id -= 1) {
    await writer.feature.shard('1').transaction((tx) => tx.query(insert({ key: '1', id })))
    await pause(20)
  }
  const hasWarned = mover.events.some(({ name, isProblem }) => isProblem && /^reshard/.test(name))
  return { hasMoved: move.value?.status === 'committed', hasWarned }
}

let busyMove: ReturnType<typeof moveBusyTenant> | undefined
const moveOnce = (scene) => (busyMove ??= moveBusyTenant(scene))

export const probes = [
  probe({
    name: 'sharding',
    exempt: {
      'order/every method': 'These are the methods of resharding.',
      'isolation/silent shard of a pool':
        'A pool lends a connection before a statement names its database, so the calls for a silent database count against `max`. With a `max` above your concurrent calls, the other databases stay available.',
    },
    covers: ['shards'],
    engines: ['postgres', 'mysql'],
    callback: 'caller',
    keys: 'repeatable',
    callers: 12,
    define: (setup) => defineShards(setup, { broadcast: ['plans'] }),
    run: (shop, operation, { callback }) =>
      shop.shard(operation.key).transaction(async (tx) => {
        await callback(operation.id)
        await tx.query(insert(operation))
      }),
    waits: {
      'transaction: signal': (shop, key, limit) => shop.shard(key).transaction(nothing, limit),
      'query: signal': (shop, _, limit) => selectOrders(shop, limit),
      'broadcast: signal': (shop, _, limit) => shop.broadcast(nothing, limit),
      'each: signal': (shop, _, limit) => shop.each(nothing, limit),
      'migrate: signal': (shop, _, limit) =>
        shop.migrate('CREATE INDEX by_id ON orders (id)', limit),
    },
    reads: { query: (shop) => selectOrders(shop) },
    cases: {
      'context/pool': (scene) =>
        checkQueuedContexts(scene, ({ feature, observe }, id) => {
          const pool = scene.once('pool', () => feature.pool({ max: 2 }))
          const withCallbacks = pool.pool ?? pool
          return new Promise((done) => withCallbacks.query('SELECT 1', () => done(observe(id))))
        }),
      async 'shutdown/pool, broadcast and each'(scene) {
        async function inPool(shop, work) {
          const pool = shop.pool()
          const client = await (pool.getConnection?.() ?? pool.connect())
          await client.query('BEGIN')
          await work()
          await client.query('COMMIT')
        }
        const kinds = [
          inPool,
          (shop, work) => shop.broadcast(work),
          (shop, work) => shop.each(work),
        ]
        for (const [at, run] of kinds.entries()) {
          const { node, feature, callback } = await scene.start()
          const proceed = scene.block('work', () => feature.pool().query('SELECT id FROM orders'))
          const call = run(feature, () => callback(`work-${at}`))
          watch(call)
          await scene.entered(`work-${at}`)
          const stop = watch(node.stop({ drainMs: 120_000 }))
          await pause(200)
          check(!stop.isSettled, 'stop() did not wait for a transaction')
          proceed()
          await succeeds(call, 'a drained transaction')
          await eventually(() => stop.isSettled, 'stop() did not end')
        }
      },
      async 'shutdown/stuck broadcast'(scene) {
        const [leaving, staying] = [await scene.start(), await scene.start()]
        scene.block('stuck')
        watch(leaving.feature.broadcast(() => leaving.callback('stuck')))
        await scene.entered('stuck')
        await succeeds(leaving.node.stop({ drainMs: 100 }), 'stop()')
        await succeeds(staying.feature.broadcast(nothing), 'the next broadcast')
      },
      async 'deadlines/silent shard'(scene) {
        const own = await scene.define()
        await own.node.stop()
        const node = holdfast({
          namespace: scene.namespace,
          otherwise: databaseOf({ scene, url: scene.url }),
          observe: [],
          singleton: false,
        })
        scene.defer(() => node.stop())
        const shop = await defineShards({ ...own, node }, { guard: false, timeoutMs: 8_000 })
        await selectOrders(shop)
        own.link.hold()
        const call = watch(selectOrders(shop))
        await eventually(() => call.isSettled, 'timeoutMs did not end a query', 9_500)
        check(/within 8000 ms/.test(call.error.message), `it ended with: ${call.error.message}`)
      },
      async 'isolation/upsert'(scene) {
        const { pool, down } = await poolOfTwo(scene)
        const orSkip =
          scene.engine === 'mysql'
            ? 'ON DUPLICATE KEY UPDATE id = id'
            : 'ON CONFLICT (id) DO NOTHING'
        const visit = (id) => pool.query(`INSERT INTO visits VALUES ('${id}', 1) ${orSkip}`)
        await visit('first')
        down.cut()
        await succeeds(visit('second'), 'an upsert in the healthy database')
      },
      'isolation/silent shard of a pool': besideSilentShard({}),
      'isolation/silent shard of a large pool': besideSilentShard({ max: 200 }),
      async 'cost/broadcast'(scene) {
        const network = await meter(scene)
        const { feature: shop } = await scene.start({ url: network.url })
        const add = (values) =>
          shop.broadcast((tx) => tx.query(`INSERT INTO plans VALUES ${values}`))
        await add(Array.from({ length: 2_000 }, (_, at) => `('${String(at).padStart(40, '0')}')`))
        network.bytes = 0
        await add("('one')")
        check(network.bytes < 80_000, `one row took ${network.bytes} bytes`)
      },
    },
  }),
  probe({
    name: 'resharding',
    exempt: { order: cancelsStoredRuns },
    covers: ['shards'],
    engines: ['postgres'],
    callers: 4,
    hasBackgroundWork: true,
    define: (setup) => defineShards(setup),
    run: async ({ resharding }) =>
      equal((await resharding.run({ databases: ['a'] }, { id: 'move' })).status, 'committed'),
    waits: {
      'run: signal': ({ resharding }, _, limit) => resharding.run({ databases: ['a'] }, limit),
      'wait: signal': ({ resharding }, _, limit) => resharding.wait('move', limit),
    },
    reads: { find: ({ resharding }) => resharding.find('move') },
    cases: {
      async 'cost/busy tenant'(scene) {
        check((await moveOnce(scene)).hasMoved, 'the mover copied one tenant again and again')
      },
      async 'visibility/stall'(scene) {
        const { hasMoved, hasWarned } = await moveOnce(scene)
        check(hasMoved || hasWarned, 'the resharding stalled without a warning')
      },
    },
  }),
  probe({
    name: 'read-write splitting',
    covers: ['readWriteSplit'],
    engines: ['postgres'],
    callback: 'caller',
    callers: 12,
    hasBackgroundWork: true,
    define: (setup) =>
      readWriteSplit(setup.node, 'catalogue', {
        primary: databaseOf(setup),
        replicas: Array.from({ length: setup.version }, () => databaseOf(setup)),
      }),
    run: (split, { id }, { callback }) =>
      split[/[13579]$/.test(id) ? 'read' : 'write'](() => callback(id)),
    waits: {
      'read: signal': (split, _, limit) => split.read(nothing, limit),
      'write: signal': (split, _, limit) => split.write(nothing, limit),
    },
  }),
]
