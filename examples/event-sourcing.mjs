/** Event sourcing and CQRS: commands append events, and a projection keeps a table up to date with them. */
import { holdfast, refuse } from 'holdfast'
import { aggregate, projection } from 'holdfast/data'
import { database, db, dialectName } from './database.mjs'
import { otherwise } from './engine.mjs'

const node = holdfast({ namespace: 'examples', otherwise, database })
const accounts = aggregate(node, 'account', {
  initial: { cents: 0 },
  apply: (state, booking) => ({ cents: state.cents + booking.cents }),
})
const balances = projection(node, 'balances', {
  from: accounts,
  into: database,
  tables: { balance: (name) => `CREATE TABLE ${name} (owner TEXT PRIMARY KEY, cents INT)` },
  apply(tx, { cents }, owner, { balance }) {
    const text = `INSERT INTO ${balance} AS b VALUES ($1, $2)
      ON CONFLICT (owner) DO UPDATE SET cents = b.cents + $2`
    if (dialectName === 'sqlite') return tx.prepare(text).run({ $1: owner, $2: cents })
    return tx.query(text, [owner, cents])
  },
})
await node.start()

const balance = async () => (await db.selectFrom('balance').selectAll().executeTakeFirst()).cents
const pay = ({ cents }) => (cents < 499 ? refuse('no cover') : [{ cents: -499 }])
await accounts.run('ann', () => [{ cents: 700 }])
for (const id of ['order-1', 'order-1', 'order-2']) {
  const end = await accounts.run('ann', pay, { id })
  if (end.status === 'committed') await balances.wait(end.position)
  console.log(id, end.reason ?? end.status, await balance())
}

await db.updateTable('balance').set({ cents: 0 }).execute() // somebody's mistake
await balances.rebuild()
console.log('rebuilt', await balance())
await node.stop()
await db.destroy()
