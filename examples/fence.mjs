/** Fencing: your database refuses a holder that comes too late. Invoice numbers come from the same transaction, without gaps. */
import { holdfast } from 'holdfast'
import { fenceTables, gaplessSequence, lock } from 'holdfast/coordination'
import { sql } from 'kysely'
import { database, db, dialectName } from './database.mjs'
import { otherwise } from './engine.mjs'

const node = holdfast({ namespace: 'examples', database, otherwise })
const accountLock = lock(node, 'account', { ttlMs: 10_000 })
const invoiceNumbers = gaplessSequence(node, 'invoice')
for (const table of fenceTables[dialectName]) await sql.raw(table).execute(db)
await node.start()

const bill = (held) =>
  db.transaction().execute(async (tx) => {
    await held.fence(tx)
    console.log('invoice', await invoiceNumbers.next(tx))
  })

const first = await accountLock.acquireAll(['ada', 'shop']) // no two callers wait for each other
await bill(first)
await first.release() // as if it had stood still for longer than `ttlMs`

const second = await accountLock.acquire('ada')
await bill(second)
await bill(first).catch((error) => console.log('the late holder:', error.code))
await bill(second)

await node.stop()
await db.destroy()
