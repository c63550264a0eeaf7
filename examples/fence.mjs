/** Fencing tokens: a paused lock holder overwrites its successor's work, unless the database checks the token. */
import { holdfast } from 'holdfast'
import { fenceTables, lock } from 'holdfast/coordination'
import { closeDatabase, database, dialectName, sql, sqlIn, transaction } from './database.mjs'
import { otherwise } from './engine.mjs'

const node = holdfast({ namespace: 'examples', database, otherwise, observe: [] })
const accountLock = lock(node, 'account', { ttlMs: 10_000 })
for (const table of fenceTables[dialectName]) await sql(table)
await sql('CREATE TABLE IF NOT EXISTS account (cents INT)')
await node.start()
const balance = async () => (await sql('SELECT cents FROM account'))[0].cents

for (const isFenced of [false, true]) {
  console.log(isFenced ? '\nWith fencing:' : 'Without fencing:')
  await sql('DELETE FROM account')
  await sql('INSERT INTO account VALUES (100)')
  const write = (held, cents) =>
    transaction(async (tx) => {
      if (isFenced) await held.fence(tx) // throws if a later holder has written
      await sqlIn(tx, 'UPDATE account SET cents = ?', cents)
    })

  const first = await accountLock.acquire('ada')
  const readByFirst = await balance()
  console.log(
    `  A takes the lock, reads ${readByFirst} to add 10, and pauses until its lock is gone.`,
  )
  await first.release() // stands for the expiry of the lease during the pause

  await accountLock.run('ada', async (second) => {
    await write(second, (await balance()) + 50)
    console.log(`  B takes the lock and adds 50. The balance is ${await balance()}.`)
    console.log(`  B's token is larger than A's: ${second.token > first.token}`)
  })

  const late = await write(first, readByFirst + 10).then(
    () => 'accepted',
    (error) => `rejected (${error.code})`,
  )
  console.log(`  A wakes up, and its write is ${late}. The balance is ${await balance()}.`)
}
console.log("\nNotice: the lock alone lost B's deposit. Only the resource can stop a late holder.")
await node.stop()
await closeDatabase()
