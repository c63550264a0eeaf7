/** Event sourcing and CQRS: commands append events, and a projection builds the table that queries read. */
import { holdfast, refuse } from 'holdfast'
import { aggregate, projection } from 'holdfast/data'
import { closeDatabase, database, dialectName, sql } from './database.mjs'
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

const balance = async () => (await sql('SELECT cents FROM balance'))[0].cents
const pay = ({ cents }) => (cents < 499 ? refuse('insufficient funds') : [{ cents: -499 }])
await accounts.run('ann', () => [{ cents: 700 }])
console.log('Ann deposits 700. Each order costs 499, and order-1 is sent twice.')
for (const id of ['order-1', 'order-1', 'order-2']) {
  const end = await accounts.run('ann', pay, { id })
  if (end.status === 'committed') await balances.wait(end.position)
  console.log(`${id}: ${end.reason ?? end.status}. The read model shows ${await balance()}.`)
}

await sql('UPDATE balance SET cents = 0')
console.log(`A bug overwrites the read model: ${await balance()}`)
await balances.rebuild()
console.log('Rebuilt from the events:', await balance())
await node.stop()
await closeDatabase()
console.log(
  '\nNotice: the events are the source of truth. The table follows them with a short delay, and can be thrown away.',
)
