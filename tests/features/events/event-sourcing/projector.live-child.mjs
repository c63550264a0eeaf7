// A process that projects and rebuilds, and sends itself a signal in the middle of a transaction.
import { writeSync } from 'node:fs'
import { DatabaseSync } from 'node:sqlite'
import pg from 'pg'
import { aggregate, projection } from '../../../../dist/api/data.js'
import { postgres } from '../../../../dist/api/drivers/postgres.js'
import { sqlite } from '../../../../dist/api/drivers/sqlite.js'
import { holdfast } from '../../../../dist/index.js'

const [url, signal, during] = process.argv.slice(2)
const isPostgres = url.startsWith('postgres:')
const database = isPostgres
  ? postgres(new pg.Pool({ connectionString: url }).on('error', () => {}))
  : sqlite(new DatabaseSync(url, { timeout: 60_000 }))
const otherwise = isPostgres ? database : sqlite(`${url}.leases`)
const event = (name) => writeSync(1, `${name}\n`)
const node = holdfast({ namespace: 'bank', database, otherwise, observe: [{ event }] })

let left = 20
const balances = projection(node, 'balances', {
  from: aggregate(node, 'account', { initial: 0, apply: (state) => state }),
  into: database,
  ttlMs: 1_000,
  tables: {
    balance: (name) =>
      `CREATE TABLE ${name} (key TEXT PRIMARY KEY, cents INT, number INT, wrong INT)`,
  },
  apply(tx, { cents, number }, key, { balance }) {
    if (--left === 0) {
      event('struck')
      process.kill(process.pid, signal)
    }
    const text = `INSERT INTO ${balance} AS b VALUES ('${key}', ${cents}, ${number}, ${number - 1})
      ON CONFLICT (key) DO UPDATE SET cents = b.cents + ${cents}, number = ${number},
      wrong = b.wrong + abs(${number} - b.number - 1)`
    return isPostgres ? tx.query(text) : tx.exec(text)
  },
})
const begin = during === 'rebuild' ? balances.rebuild : node.start
// On a busy machine a transaction can outlast the short ttlMs.
await begin()
  .catch(() => begin())
  .catch(() => begin())
