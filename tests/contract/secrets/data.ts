/** The cases of stored data, and of computations over it. */

import { writeFileSync } from 'node:fs'
import { DatabaseSync } from 'node:sqlite'
import {
  agent,
  aggregation,
  csv,
  jsonLines,
  linearRegression,
  mapReduce,
  sqlJob,
  sum,
  training,
  tumbling,
  workload,
} from '../../../src/api/compute.ts'
import {
  aggregate,
  auditLog,
  backup,
  byHash,
  cache,
  dht,
  gossip,
  keyspace,
  lwwMap,
  projection,
  readWriteSplit,
  searchIndex,
  sessions,
  shards,
  store,
  tableChanges,
} from '../../../src/api/data.ts'
import { files } from '../../../src/api/drivers/files.ts'
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import { topic } from '../../../src/api/messaging.ts'
import { logs } from '../../../src/api/observability.ts'
import { errorReport } from '../../../src/core/errors/describe-error.ts'
import { holdfast } from '../../../src/index.ts'
import { eventually } from '../harness/checks.ts'
import { drivers, newDatabase, query } from '../harness/servers.ts'
import { pathOf } from '../probes/compute/shared.ts'
import { databaseOf } from '../probes/transactions/application.ts'
import { data, fail, mismatch, type SecretsCase, schema, secret } from './audit.ts'

function fileOf(scene, name: string, text: string): string {
  const path = pathOf(scene, name)
  writeFileSync(path, `${text}\n`)
  return path
}

const createCards = 'CREATE TABLE cards (id text PRIMARY KEY, card text)'

async function followCards({ node, scene }) {
  await query(scene.url, createCards)
  return tableChanges(node, 'cards', { table: 'cards', key: 'id' })
}
const insertCard = `INSERT INTO cards VALUES ('a', '${secret}')`

const caches =
  (options = {}): SecretsCase =>
  async ({ node, fails }) => {
    const load = async (key) => ({ good: data, mismatch })[key] ?? JSON.parse(secret).card
    const cards = cache(node, 'cards', { freshMs: 60_000, outbox: false, schema, load, ...options })
    await node.start()
    await cards.get('good')
    await fails(() => cards.get('mismatch'))
    // The caller gets the error of its own function, and the log does not.
    await Promise.allSettled([cards.get('unparsed')])
  }

export const dataCases: Record<string, SecretsCase> = {
  caches: caches(),
  'cache coherence': caches({ coherence: 'mesi' }),

  async 'key-value stores and their adapters'({ node, scene, fails }) {
    const cards = store(node, 'cards', { schema })
    await node.start()
    await cards.set('a', data)
    await fails(() => cards.update('a', () => mismatch))
    await store((await scene.start()).node, 'cards').set('b', mismatch)
    await fails(() => cards.get('b'))
  },

  async sessions({ node, fails }) {
    const logins = sessions(node, 'logins', { idleMs: 600_000, schema })
    await node.start()
    const { id } = await logins.create(data)
    await logins.get(secret.repeat(8))
    await fails(() => logins.update(id, () => mismatch))
  },

  async search(audit) {
    const { node, scene, fails } = audit
    const fields = { card: 'text', cents: 'number', paidAt: 'date' }
    const rows = { a: mismatch, b: { paidAt: secret } }
    const load = async (ids) => new Map(ids.map((id) => [id, rows[id]]))
    const source = { changes: await followCards(audit), load }
    await query(scene.url, "INSERT INTO cards VALUES ('a'), ('b')")
    const followed = searchIndex(node, 'followed', { fields, source })
    const cards = searchIndex(node, 'cards', { fields })
    await node.start()
    await cards.set('a', data)
    await cards.find(secret)
    for (const row of Object.values(rows)) await fails(() => cards.set('b', row))
    await audit.until('searchRowRejected')
    await Promise.allSettled([followed.ready()])
  },

  async 'event sourcing'(audit) {
    const { node, fails } = audit
    const options = { initial: data, snapshotVersion: 1, apply: (_, event) => event, schema }
    const accounts = aggregate(node, 'account', options)
    const tables = { cents: (name) => `CREATE TABLE ${name} (cents int)` }
    projection(node, 'cents', {
      from: accounts,
      into: databaseOf(audit),
      onFailure: 'park',
      tables,
      // The engine quotes the value.
      apply: (tx, { card }, _, { cents }) => tx.query(`INSERT INTO ${cents} VALUES ($1)`, [card]),
    })
    await node.start()
    await accounts.run('ann', () => [data], { metadata: data })
    await fails(() => accounts.run('ann', () => [mismatch]))
    await fails(() => accounts.run('ann', () => secret))
    await audit.until('projectionKeyParked')
  },

  async 'audit log'(audit) {
    const log = auditLog(audit.node, 'refunds')
    const append = (entry) => databaseOf(audit).transaction((tx) => log.append(tx, entry))
    await audit.node.start()
    await append(data)
    await audit.fails(() => append(secret))
    await log.verify()
  },

  async 'table changes'(audit) {
    const changes = await followCards(audit)
    changes.group('export').consume(fail, { concurrency: 1 })
    await audit.node.start()
    await query(audit.scene.url, insertCard)
    await audit.until('messageFailed')
  },

  async sharding(audit) {
    await query(audit.scene.url, createCards)
    const shop = shards(audit.node, 'shop', {
      databases: { a: databaseOf(audit) },
      placement: byHash({ buckets: 1 }),
      tables: { cards: 'id' },
    })
    await audit.node.start()
    await shop.shard('a').transaction((tx) => tx.query(insertCard))
    await shop.query((tables) => tables.selectFrom('cards').selectAll().where('card', '=', secret))
    const pool = shop.pool()
    await pool.query(`SELECT * FROM cards WHERE card = '${secret}'`)
    await audit.fails(() => pool.query(`INSERT INTO cards (card) VALUES ('${secret}')`))
    // The caller gets the engine's own message, as from its client. A log gets the report.
    for (const sql of [
      `SELECT * FROM cards WHERE card = = '${secret}'`,
      `SELECT * FROM cards WHERE card = 'a' '${secret}' '${secret}`,
      `SELECT '${secret}' '${secret}' FROM cards`,
      `ALTER ROLE shop PASSWORD '${secret}' '`,
    ])
      audit.record(await pool.query(sql).catch(errorReport))
    await audit.fails(() => pool.query(`UPDATE cards SET id = 'b', card = '${secret}'`))
  },

  async resharding(audit) {
    const urls = { a: audit.scene.url, b: await newDatabase('postgres') }
    for (const url of Object.values(urls)) await query(url, createCards)
    await query(urls.a, insertCard)
    // The engine's refusal has the row.
    await query(urls.b, "ALTER TABLE cards ADD CHECK (card = '')")
    const define = (node, names) =>
      shards(node, 'shop', {
        databases: Object.fromEntries(
          names.map((name) => [name, databaseOf({ ...audit, url: urls[name] })]),
        ),
        placement: byHash({ buckets: 1 }),
        tables: { cards: 'id' },
      })
    const earlier = (await audit.scene.define()).node
    define(earlier, ['a'])
    await earlier.start()
    await earlier.stop()
    const shop = define(audit.node, ['a', 'b'])
    await audit.node.start()
    audit.record(await Promise.allSettled([shop.resharding.run({ databases: ['b'] })]))
  },

  async backups({ node, scene }) {
    const file = pathOf(scene, 'shop.db')
    const database = new DatabaseSync(file)
    scene.defer(() => database.close())
    database.exec(`PRAGMA journal_mode = WAL; ${createCards}; ${insertCard}`)
    const [from, to] = [sqlite(file), files(pathOf(scene, ''))]
    const nightly = backup(node, 'cards', { from, to, everyMs: 86_400_000, retainMs: 86_400_000 })
    await node.start()
    await nightly.wait()
  },

  async encryption({ node, scene, fails }) {
    const { namespace, url } = scene
    const otherwise = drivers.postgres(url)
    const writer = holdfast({ namespace, otherwise, secrets: [secret.repeat(4)], singleton: false })
    scene.defer(() => writer.stop())
    await store(writer, 'cards').set('a', data)
    await node.start()
    await fails(() => store(node, 'cards').get('a'))
    await fails(() => holdfast({ namespace, otherwise, secrets: [secret], singleton: false }))
  },

  async workloads({ node }) {
    const command = ['sh', '-c', 'exec sleep 600', secret]
    agent(node, 'machine', { allow: [command] })
    const web = workload(node, 'web', { command, copies: 1 })
    await node.start()
    await eventually(async () => (await web.status()).copies.length > 0, 'it was not placed')
  },

  async 'read-write splitting'(audit) {
    const database = databaseOf(audit)
    const split = readWriteSplit(audit.node, 'shop', { primary: database, replicas: [database] })
    await audit.node.start()
    for (const side of ['read', 'write']) {
      await split[side](() => data)
      await Promise.allSettled([split[side]((tx) => tx.query('SELECT $1::int', [secret]))])
    }
  },

  async gossip({ node }) {
    const { state } = gossip(node, 'tills', { state: lwwMap() })
    await node.start()
    state.set('a', data)
  },

  async 'hash table'({ node }) {
    const table = dht(node, 'thumbnails', { copies: 1 })
    await node.start()
    await table.set('a', data)
  },

  async keyspaces({ node, scene, fails }) {
    const folder = pathOf(scene, 'carts')
    const options = { members: ['p0'], copies: 1, folder, consistency: 'causal', schema }
    const carts = keyspace(node, 'carts', { ...options, merge: (cart) => cart })
    await node.start()
    await carts.update('a', () => data)
    await fails(() => carts.update('a', () => mismatch))
  },

  async MapReduce({ node, scene, fails }) {
    const shuffle = files(pathOf(scene, ''))
    const cards = mapReduce(node, 'cards', {
      shuffle,
      map: (row) => [['a', row]],
      reduce: () => data,
    })
    await node.start()
    const lines = fileOf(scene, 'a.jsonl', `${JSON.stringify(data)}\n{"card":${secret}}`)
    await cards.run(jsonLines(lines, { skipMax: 1 }))
    await fails(() => cards.run(jsonLines(lines)))
    const table = fileOf(scene, 'a.csv', `id,cents\n1,${secret}`)
    await fails(() => cards.run(csv(table, { types: { cents: 'number' } })))
  },

  async learning({ node, scene, fails }) {
    const options = { learner: linearRegression(), features: ({ card }) => [card], label: () => 1 }
    const price = training(node, 'price', options)
    await node.start()
    await fails(() => price.run(jsonLines(fileOf(scene, 'a.jsonl', JSON.stringify(data)))))
  },

  async 'SQL jobs'({ node, scene, look }) {
    const engine = {
      async *query() {
        await look()
        yield [data]
      },
    }
    const reports = sqlJob(node, 'reports', { engine, shuffle: files(pathOf(scene, '')) })
    await node.start()
    await reports.run({ sql: `select ?, '${secret}'`, parameters: [secret] })
  },

  async windows({ node }) {
    const from = topic(node, 'sales', { partitions: 1 })
    const totals = aggregation(node, 'revenue', {
      from,
      at: () => 60_000,
      key: () => 'all',
      value: ({ card }) => card,
      summary: sum(),
      lateMaxMs: 0,
      window: tumbling({ sizeMs: 60_000 }),
    })
    const rejected = []
    totals.rejected.consume((event) => void rejected.push(event), { concurrency: 1 })
    await node.start()
    await from.send(data)
    await eventually(() => rejected.length > 0, 'the event was not rejected')
  },

  async logs({ node, scene }) {
    const collected = logs(node, 'shop', {
      files: [fileOf(scene, 'a.log', secret)],
      retainMs: 86_400_000,
    })
    await node.start()
    await collected.flush()
  },
}
