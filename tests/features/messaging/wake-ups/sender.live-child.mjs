// Sends `earlier` items and then one named "last". As soon as that is stored, it prints the time and sends itself `signal`.
import { writeSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { features, openNode } from './service.mjs'

const given = JSON.parse(process.argv[2])
const { feature, earlier = 0, client, openMs = 0, isPrepared, signal } = given
const node = await openNode(given)
const { send, sendIn } = features[feature](node)
const connectionString = given.databaseUrl ?? given.url

/** Each gives a function that runs work in a transaction. */
const clients = {
  async pg() {
    const tx = new (await import('pg')).default.Client(connectionString)
    await tx.connect()
    return async (work) => {
      await tx.query('begin')
      await work(tx)
      await tx.query(isPrepared ? `prepare transaction 'p${process.pid}'` : 'commit')
      if (isPrepared) await sleep(openMs).then(() => tx.query(`commit prepared 'p${process.pid}'`))
    }
  },
  async kysely() {
    const { Kysely, PostgresDialect } = await import('kysely')
    const pool = new (await import('pg')).default.Pool({ connectionString })
    const db = new Kysely({ dialect: new PostgresDialect({ pool }) })
    return (work) => db.transaction().execute(work)
  },
  async 'postgres.js'() {
    const sql = (await import('postgres')).default(connectionString)
    return (work) => sql.begin(work)
  },
  async sqlite() {
    const tx = new (await import('node:sqlite')).DatabaseSync(given.url)
    await node.start()
    return async (work) => {
      tx.exec('begin immediate')
      await work(tx)
      tx.exec('commit')
    }
  },
}

const inTransaction = await clients[client]?.()
const store = (text, waitMs) =>
  inTransaction?.(async (tx) => {
    await sendIn(tx, text)
    if (waitMs > 0) await sleep(waitMs)
  }) ?? send(text)

for (let count = 0; count < earlier; count++) await store('earlier', 0)
// The worker catches up, while the sender still counts as busy.
if (earlier > 0) await sleep(60).then(() => store('earlier', 0))
await store('last', openMs)
writeSync(1, String(Date.now()))
if (signal === 'exit') process.exit(0)
else if (signal !== undefined) process.kill(process.pid, signal)
