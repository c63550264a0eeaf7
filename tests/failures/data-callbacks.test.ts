import {
  aggregation,
  autoscaler,
  customLoad,
  jsonLines,
  linearRegression,
  mapReduce,
  queueLoad,
  schedule,
  sum,
  training,
  tumbling,
  workload,
} from '../../src/api/compute.ts'
import {
  aggregate,
  byHash,
  cache,
  dht,
  keyspace,
  projection,
  searchIndex,
  sessions,
  shards,
  store,
} from '../../src/api/data.ts'
import { sqlite } from '../../src/api/drivers/sqlite.ts'
import { topic } from '../../src/api/messaging.ts'
import { alert } from '../../src/api/observability.ts'
import { userDatabase } from '../scenarios/user-database.sim.ts'
import { oddValueTests } from './odd-values.ts'

const [freshMs, idleMs] = [1_000, 1_000]
const one = async () => 1
const schemaOf = (validate) => ({ '~standard': { version: 1, vendor: 'test', validate } })
const counter = { initial: 0, apply: (sum, event) => sum + event }

/** For callbacks that run in the background. */
const started =
  (define, waitMs = 3_000) =>
  async (fixture) => {
    await define(fixture)
    await fixture.node.start()
    await fixture.wait(waitMs)
  }

async function input({ runtime }) {
  const file = await runtime.disk.open('/rows.jsonl', 'create')
  await file.writeAt(0, new TextEncoder().encode('1\n2\n'))
  await file.close()
  return jsonLines('/rows.jsonl')
}

const job =
  (functions) =>
  async ({ node, fail }) => {
    const jobs = mapReduce(node, 'sum', {
      map: (n) => [['all', n]],
      reduce: () => 0,
      ...functions(fail),
    })
    await node.start()
    await jobs.run(await input(node))
  }

const learning =
  (name) =>
  async ({ node, fail }) => {
    const jobs = training(node, 'line', {
      learner: linearRegression(),
      features: (n) => [n],
      label: Number,
      [name]: fail,
    })
    await node.start()
    await jobs.run(await input(node))
  }

const windows = (name) =>
  started(({ node, fail }) => {
    const from = topic(node, 'sales', { partitions: 1 })
    const window = tumbling({ sizeMs: 1_000 })
    aggregation(node, 'totals', {
      from,
      at: Number,
      value: Number,
      summary: sum(),
      window,
      lateMaxMs: 0,
      [name]: fail,
    })
    return from.send(1)
  })

const scaling = (load) =>
  started(({ node, fail }) => {
    const idle = workload(node, 'idle', { command: ['true'], copies: 0 })
    autoscaler(node, 'scaler', {
      workload: idle,
      copiesMin: 0,
      copiesMax: 1,
      everyMs: 500,
      target: [load(fail)],
    })
  })

const projected = (more) =>
  started(async ({ node, fail }) => {
    const from = aggregate(node, 'counter', counter)
    await from.run('a', () => [1])
    projection(node, 'sums', { from, into: sqlite(userDatabase()), apply() {}, ...more(fail) })
  })

function localKeyspace(node, more) {
  const members = [node.runtime.identity.process]
  return keyspace(node, 'carts', {
    members,
    copies: 1,
    folder: '/carts',
    consistency: 'causal',
    merge: Math.max,
    ...more,
  })
}

function sharded(node) {
  const connection = userDatabase()
  connection.exec('CREATE TABLE orders (id TEXT PRIMARY KEY)')
  return shards(node, 'orders', {
    databases: { a: sqlite(connection) },
    placement: byHash({ buckets: 1 }),
    tables: { orders: 'id' },
  })
}

oddValueTests({
  'run of a schedule': started(({ node, fail }) =>
    schedule(node, 'tick', { cron: '* * * * * *', timeZone: 'UTC', run: fail }),
  ),
  'load of a cache': ({ node, fail }) => cache(node, 'c', { freshMs, load: fail }).get('k'),
  async 'refresh of a cache'({ node, fail, wait }) {
    let load = one
    const rows = cache(node, 'c', { freshMs, staleMs: 60_000, load: () => load() })
    await rows.get('k')
    load = fail
    await wait(1_500)
    await rows.get('k')
  },
  'save of a cache': ({ node, fail }) =>
    cache(node, 'c', { freshMs, load: one, save: fail }).set('k', 1),
  'write-behind': started(({ node, fail }) =>
    cache(node, 'c', { freshMs, load: one, save: fail, saveEveryMs: 10 }).set('k', 1),
  ),
  'schema of a cache': ({ node, fail }) =>
    cache(node, 'c', { freshMs, load: one, schema: schemaOf(fail) }).get('k'),
  'codec of a cache': ({ node, fail }) =>
    cache(node, 'c', { freshMs, codec: { encode: fail, decode: fail } }).set('k', 1),
  async 'upgrade of a cache'({ node, another, fail }) {
    await using old = another()
    await cache(old, 'c', { freshMs }).set('k', 1)
    await cache(node, 'c', { freshMs, load: one, version: 2, upgrade: { 1: fail } }).get('k')
  },
  'decide of an aggregate': ({ node, fail }) => aggregate(node, 'a', counter).run('k', fail),
  'async decide': ({ node, fail }) => aggregate(node, 'a', counter).run('k', async () => fail()),
  'apply of an aggregate': ({ node, fail }) =>
    aggregate(node, 'a', { initial: 0, apply: fail }).run('k', () => [1]),
  'async apply of an aggregate': ({ node, fail }) =>
    aggregate(node, 'a', { initial: 0, apply: async () => fail() }).run('k', () => [1]),
  'apply of a projection': projected((fail) => ({ apply: fail })),
  'tables of a projection': projected((fail) => ({ tables: { sums: fail } })),
  'owner of a session': ({ node, fail }) => sessions(node, 's', { idleMs, owner: fail }).create(1),
  async 'async change of a session'({ node, fail }) {
    const visits = sessions(node, 's', { idleMs })
    await visits.update((await visits.create(1)).id, async () => fail())
  },
  'change of a store': ({ node, fail }) => store(node, 's').update('k', fail),
  'schema of a store': ({ node, fail }) => store(node, 's', { schema: schemaOf(fail) }).set('k', 1),
  'change of a keyspace': ({ node, fail }) => localKeyspace(node).update('k', fail),
  'schema of a hash table': ({ node, fail }) =>
    dht(node, 'd', { copies: 1, schema: schemaOf(fail) }).set('k', 1),
  'schema of a search index': ({ node, fail }) =>
    searchIndex(node, 'i', { fields: { title: 'text' }, schema: schemaOf(fail) }).set('k', {}),
  'transaction of a shard': ({ node, fail }) => sharded(node).shard('k').transaction(fail),
  map: job((map) => ({ map })),
  combine: job((combine) => ({ combine })),
  reduce: job((reduce) => ({ reduce })),
  'schema of a job': job((fail) => ({ schema: schemaOf(fail) })),
  'features of a training': learning('features'),
  'label of a training': learning('label'),
  'at of an aggregation': windows('at'),
  'key of an aggregation': windows('key'),
  'value of an aggregation': windows('value'),
  'read of a load': scaling((read) => customLoad('own', { read, perCopy: 1 })),
  'stats of a load': scaling((stats) => queueLoad({ stats }, { oldestMs: 1 })),
  'when of an alert': started(({ node, fail }) =>
    alert(node, 'a', { when: fail, above: 1, forMs: 60_000 }),
  ),
  'webhook of an alert': started(({ node, fail }) =>
    alert(node, 'a', {
      when: one,
      above: 0,
      forMs: 0,
      notify: { webhook: { send: fail }, to: 'ops' },
    }),
  ),
})
