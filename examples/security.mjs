/** Encryption at rest with a key rotation, and an audit log that finds a deleted entry. */
import { randomBytes } from 'node:crypto'
import { holdfast } from 'holdfast'
import { configuration } from 'holdfast/coordination'
import { auditLog } from 'holdfast/data'
import { database, db } from './database.mjs'
import { otherwise } from './engine.mjs'

const [older, newer] = [randomBytes(32).toString('hex'), randomBytes(32).toString('hex')]
const bankOf = (node) => configuration(node, 'bank', { initial: { iban: 'none' } })

const before = holdfast({ namespace: 'examples', otherwise, secrets: [older] })
await bankOf(before).update(() => ({ iban: 'DE02 1203' }))

const node = holdfast({ namespace: 'examples', otherwise, database, secrets: [newer, older] })
const bank = bankOf(node)
const refunds = auditLog(node, 'refunds')
await node.start()
console.log('after the rotation:', bank.current().iban)

for (const order of ['7', '8', '9']) {
  await db.transaction().execute((tx) => refunds.append(tx, { by: 'Ada Byron', order }))
}
const rows = await db.selectFrom('holdfast_audit').selectAll().execute()
console.log('the table shows who:', JSON.stringify(rows).includes('Ada Byron'))
console.log('sound entries:', (await refunds.verify()).entries)
await db.deleteFrom('holdfast_audit').where('number', '=', 2).execute()
console.log(await refunds.verify())

await Promise.all([before.stop(), node.stop()])
await db.destroy()
