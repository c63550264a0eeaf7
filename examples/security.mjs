/** Encryption at rest with a key rotation, and an audit log that finds a deleted entry. */
import { randomBytes } from 'node:crypto'
import { holdfast } from 'holdfast'
import { configuration } from 'holdfast/coordination'
import { auditLog } from 'holdfast/data'
import { closeDatabase, database, sql, transaction } from './database.mjs'
import { otherwise } from './engine.mjs'

const [older, newer] = [randomBytes(32).toString('hex'), randomBytes(32).toString('hex')]
const bankOf = (node) => configuration(node, 'bank', { initial: { iban: 'none' } })

const before = holdfast({ namespace: 'examples', otherwise, secrets: [older] })
await bankOf(before).update(() => ({ iban: 'DE02 1203' }))

const node = holdfast({
  namespace: 'examples',
  otherwise,
  database,
  secrets: [newer, older],
  observe: [],
})
const bank = bankOf(node)
const refunds = auditLog(node, 'refunds')
await node.start()
console.log('A value encrypted under the old key, read after a key rotation:', bank.current().iban)

for (const order of ['7', '8', '9']) {
  await transaction((tx) => refunds.append(tx, { by: 'Ada Byron', order }))
}
const rows = await sql('SELECT * FROM holdfast_audit')
console.log(
  'Ada Byron makes three refunds. Her name is readable in the audit table:',
  JSON.stringify(rows).includes('Ada Byron'),
)
console.log('Entries that verify:', (await refunds.verify()).entries)
await sql('DELETE FROM holdfast_audit WHERE number = 2')
console.log(
  'An administrator deletes one. The chain breaks at entry',
  (await refunds.verify()).brokenAt,
)

await Promise.all([before.stop(), node.stop()])
await closeDatabase()
console.log(
  '\nNotice: access to the database is not enough to read the entries, or to change them unnoticed.',
)
