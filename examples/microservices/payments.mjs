/** The payments service charges an account. A charge cannot be undone. */
import { refuse } from 'holdfast'
import { branch } from 'holdfast/transactions'
import { database, db, listen, node } from './service.mjs'

db.exec('CREATE TABLE IF NOT EXISTS accounts (customer PRIMARY KEY, cents)')
db.exec("INSERT OR IGNORE INTO accounts VALUES ('alice', 100)")

const charge = branch(node, 'charge', {
  database,
  run({ customer, cents }, { tx }) {
    const debit = tx.prepare(
      'UPDATE accounts SET cents = cents - ? WHERE customer = ? AND cents >= ?',
    )
    if (debit.run(cents, customer, cents).changes === 0) throw refuse('card declined')
  },
})

await listen((request, response) => {
  if (request.method === 'POST') charge.handle(request, response)
  else response.end(String(db.prepare('SELECT cents FROM accounts').get().cents))
})
