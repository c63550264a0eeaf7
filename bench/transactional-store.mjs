/**
 * Transfers between accounts, 16 at once, fully synced: the store under each control, beside `transaction()` and
 * beside bare SQLite transactions as the peer. The floor is one write of a record. `node bench/transactional-store.mjs`
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { DatabaseSync } from 'node:sqlite'
import { holdfast } from 'holdfast'
import { sqlite } from 'holdfast/drivers/sqlite'
import {
  mvcc,
  optimistic,
  timestampOrdering,
  transaction,
  transactionalStore,
  twoPhaseLocking,
} from 'holdfast/transactions'

const folder = mkdtempSync(`${tmpdir()}/holdfast-bench-`)
const node = holdfast({ namespace: 'bench', otherwise: sqlite(`${folder}/records.db`) })
const records = await node.port('records')
const db = new DatabaseSync(`${folder}/own.db`)
db.exec('PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL')
db.exec('CREATE TABLE account (id TEXT PRIMARY KEY, cents INTEGER)')
const add = db.prepare(
  'INSERT INTO account VALUES (?, ?) ON CONFLICT DO UPDATE SET cents = cents + excluded.cents',
)
const runner = transaction(node, 'move', { database: sqlite(db), isolation: 'serializable' })
const move = (from, to) => [add.run(from, -1), add.run(to, 1)]
let written = 0

const contestants = {
  'floor: one record': () =>
    records.put({ space: 'floor', key: `${++written}`, expected: 'absent', value: '1' }),
  'peer: SQLite': (from, to) => [db.exec('BEGIN IMMEDIATE'), move(from, to), db.exec('COMMIT')],
  'transaction()': (from, to) => runner.run(() => move(from, to)),
}
for (const control of [twoPhaseLocking(), timestampOrdering(), optimistic(), mvcc()]) {
  const store = transactionalStore(node, control.control, { control })
  contestants[control.control] = (from, to) =>
    store.run(async (tx) => {
      await tx.set(from, ((await tx.get(from)) ?? 0) - 1)
      await tx.set(to, ((await tx.get(to)) ?? 0) + 1)
    })
}

async function perSecond(transfer, accounts) {
  const account = () => `${Math.floor(Math.random() * accounts)}`
  const startMs = performance.now()
  let count = 0
  async function client() {
    for (; performance.now() - startMs < 300; count += 1) await transfer(account(), account())
  }
  await Promise.all(Array.from({ length: 16 }, client))
  return Math.round((count * 1_000) / (performance.now() - startMs))
}

for (const accounts of [10, 10_000]) {
  const all = Object.entries(contestants).map(([name, transfer]) => ({ name, transfer, rates: [] }))
  for (let round = 0; round < 3; round += 1) {
    for (const { transfer, rates } of all) rates.push(await perSecond(transfer, accounts))
  }
  console.log(`${accounts} accounts, median transfers a second`)
  for (const { name, rates } of all) console.log(`  ${name}: ${rates.sort((a, b) => a - b)[1]}`)
}
await node.stop()
db.close()
rmSync(folder, { recursive: true })
