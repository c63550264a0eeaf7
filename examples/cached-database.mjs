/** Cache and database together: write-through, and invalidation in your own transaction. */
import { holdfast } from 'holdfast'
import { cache } from 'holdfast/data'
import { sql } from 'kysely'
import { database, db } from './database.mjs'
import { cacheDriver } from './engine.mjs'

await sql`CREATE TABLE product (sku varchar(40), name varchar(40))`.execute(db)
await sql`INSERT INTO product VALUES ('soap', 'Soap')`.execute(db)
const rename = (tx, sku, name) =>
  sql`UPDATE product SET name = ${name} WHERE sku = ${sku}`.execute(tx)

const node = holdfast({ namespace: 'examples', cache: cacheDriver(), database })
const products = cache(node, 'products', {
  freshMs: 3_600_000,
  timeoutMs: 60_000,
  load: (sku) => db.selectFrom('product').select('name').where('sku', '=', sku).executeTakeFirst(),
  save: (sku, { name }) => rename(db, sku, name),
})
await node.start()
await products.warm(['soap'], { count: 100, everyMs: 1_000 })

await products.set('soap', { name: 'Sea soap' }) // the database first, then all copies
console.log('written through:', await products.get('soap'))

await db.transaction().execute(async (tx) => {
  await rename(tx, 'soap', 'Kelp soap')
  await products.invalidate(tx, 'soap') // gone everywhere if and only if you commit
})
while ((await products.get('soap')).name === 'Sea soap') {
  await new Promise((resolve) => setTimeout(resolve, 10))
}
console.log('a moment after the commit:', await products.get('soap'))
await node.stop()
await db.destroy()
