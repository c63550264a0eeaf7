/** The stock service takes units, and gives them back if the order fails. */
import { refuse } from 'holdfast'
import { branch } from 'holdfast/transactions'
import { database, db, listen, node } from './service.mjs'

db.exec('CREATE TABLE IF NOT EXISTS stock (sku PRIMARY KEY, units)')
db.exec("INSERT OR IGNORE INTO stock VALUES ('soap', 10)")

const reserve = branch(node, 'reserve', {
  database,
  run({ sku, units }, { tx }) {
    const take = tx.prepare('UPDATE stock SET units = units - ? WHERE sku = ? AND units >= ?')
    if (take.run(units, sku, units).changes === 0) throw refuse('sold out')
  },
  compensate({ sku, units }, { tx }) {
    tx.prepare('UPDATE stock SET units = units + ? WHERE sku = ?').run(units, sku)
  },
})

await listen((request, response) => {
  if (request.method === 'POST') reserve.handle(request, response)
  else response.end(String(db.prepare('SELECT units FROM stock').get().units))
})
