/**
 * Writes the golden stores of release 0.1. Copy it into a built checkout of that release, and run it there with this folder
 * as its argument. It leaves work in flight, as a killed process does.
 */
import { execFileSync } from 'node:child_process'
import { mkdtempSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, relative } from 'node:path'
import { gzipSync } from 'node:zlib'
import { holdfast } from 'holdfast'
import { cluster, clusterMember, clusterOperator } from 'holdfast/drivers/cluster'
import { nodeRuntime } from 'holdfast/runtime/node'
import { effectOnceTables, participant, refuse } from 'holdfast/transactions'

const [target] = process.argv.slice(2)
const folder = mkdtempSync(join(tmpdir(), 'holdfast-golden-'))
const never = () => new Promise(() => {})
const namespace = 'shop 🐙'

async function until(holds) {
  while (!(await holds())) await new Promise((resolve) => setTimeout(resolve, 20))
}

async function writeRecords(node, stock) {
  let paying = false
  const place = node
    .saga('place', { version: 1 })
    .step('reserve', {
      async run(_, { key }) {
        await stock?.apply(key, [{ sql: 'UPDATE stock SET free = free - 1' }], 'shelf 7')
        return 'reserved on 0.1'
      },
      compensate({ parks }) {
        if (parks) throw new Error('cannot undo')
      },
      retry: { parkAfter: 1, baseMs: 1, capMs: 1 },
    })
    .step('pay', {
      run({ hangs, refuses }) {
        if (refuses) return refuse('too dear')
        paying = hangs
        return hangs ? never() : 'paid on 0.1'
      },
      timeoutMs: 3_600_000,
    })
  await node.start()
  await place.run({ text: 'Grüße 肥皂'.repeat(1_000) }, { id: 'ended' })
  await place.run({ refuses: true }, { id: 'refused' })
  await place.begin({ refuses: true, parks: true }, { id: 'parked' })
  await until(async () => (await node.inspectSaga('place', 'parked')).status === 'parked')
  await place.begin({ hangs: true }, { id: 'half/way' })
  await until(() => paying)

  const keys = node.idempotency({})
  const asked = { operation: 'charge', fingerprint: 'cents=5' }
  await keys.run('answered', asked, async () => ({ receipt: 7 }))
  await keys.run('answered', { ...asked, tenant: 'acme' }, async () => ({ receipt: 8 }))
  await new Promise((saved) => {
    keys.run('open', asked, (attempt) => attempt.save({ step: 2 }).then(saved).then(never))
  })

  const { records } = node.stores
  await records.put({ space: 'own', key: 'plain', value: 'text', expected: 'absent' })
  await records.increment('own', 'count', 2n ** 60n)
  await records.increment('own', 'plain', 3n)
  await (await node.lock('invoice/41', { ttlMs: 10_000 })).release()
  return (await node.lock('invoice/42', { ttlMs: 10_000 })).token
}

async function writeMessages(node) {
  const failing = node.queue('failing')
  await failing.send({ n: 0 }, { id: 'dead-1', headers: { tenant: 'acme' } })
  const fail = async () =>
    Promise.reject(Object.assign(new Error('declined'), { stack: 'declined' }))
  const consumer = await failing.consume(fail, { concurrency: 1, attemptsMax: 1 })
  await until(async () => (await failing.deadLetters()).length === 1)
  await consumer.stop()

  const orders = node.queue('orders')
  await orders.send('in flight', { key: 'customer-7', id: 'seen' })
  await new Promise((begun) => {
    orders.consume(() => Promise.resolve(begun()).then(never), { concurrency: 1 })
  })
  await orders.send('second Grüße 肥皂', { key: 'customer-7' })
  await orders.send('third, in an hour', { key: 'customer-7', delayMs: 3_600_000 })
  await orders.send('tomorrow', { delayMs: 86_400_000 })
  const ranked = node.queue('ranked')
  for (const priority of [9, 5, 0, 4]) await ranked.send(priority, { priority })
  await node.queue('versioned', { version: 2 }).send('of version 2')
}

/** By Python's SQLite, as one script. Shared memory and peers are not data. */
function dump(path) {
  const code = 'import sqlite3,sys; print("\\n".join(sqlite3.connect(sys.argv[1]).iterdump()))'
  return execFileSync('python3', ['-c', code, path], { encoding: 'utf8' })
    .replace(/^(BEGIN TRANSACTION|COMMIT);\n/gm, '')
    .replace(/^INSERT INTO "holdfast_peer".*\n/gm, '')
}

function filesOf(top) {
  const files = readdirSync(top, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => join(entry.parentPath, entry.name))
  return files.map((path) => [relative(top, path), readFileSync(path, 'base64')])
}

const runtime = nodeRuntime()
const identity = { ...runtime.identity, machine: 'golden' }
const common = { namespace, runtime: { ...runtime, identity } }

const local = await holdfast({ ...common, path: join(folder, 'shop.db') })
const migrations = [effectOnceTables, 'CREATE TABLE stock AS SELECT 10 AS free']
const own = await local.database({ path: join(folder, 'stock.db'), migrations })
const stock = participant(own, { scope: 'stock' })
await stock.apply('sold-out', [{ sql: 'UPDATE stock SET free = 0 WHERE free > 99', expect: 1 }])
await stock.undo('undone-early', [])
const tokens = { sqlite: String(await writeRecords(local, stock)) }
await writeMessages(local)
const [stores, notes] = ['shop.db', 'stock.db'].map((name) => dump(join(folder, name)))

const peers = { a: '127.0.0.1:24101', b: '127.0.0.1:24102', c: '127.0.0.1:24103' }
const members = Object.values(peers)
// One member has only its log. The others have a snapshot and a part of the log.
const snapshots = { a: 100_000, b: 10, c: 25 }
for (const [id, listen] of Object.entries(peers)) {
  const options = { id, listen, peers, snapshotEveryEntries: snapshots[id] }
  await clusterMember(runtime, { ...options, folder: join(folder, 'cluster', id) })
}
const driver = cluster({ members })
const path = join(folder, 'unused.db')
const node = await holdfast({ ...common, path, leases: driver, records: driver, registry: driver })
tokens.cluster = String(await writeRecords(node))
await clusterOperator(runtime, { members }).backup(join(folder, 'cluster', 'backup'))

const golden = { tokens, stores, notes, cluster: filesOf(join(folder, 'cluster')) }
writeFileSync(join(target, 'stores.json.gz'), gzipSync(JSON.stringify(golden)))
process.exit(0)
