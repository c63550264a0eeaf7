/** Read-write splitting: you read your own write, however far the replica lags. Needs Postgres, pg and mysql2. */
import { holdfast } from 'holdfast'
import { readWriteSplit } from 'holdfast/data'
import { primary, replica, rowsOf, stop } from './servers.mjs'

const node = holdfast({ namespace: 'examples' })
const catalogue = readWriteSplit(node, 'catalogue', { primary, replicas: [replica] })

const addProduct = (tx) => tx.query("INSERT INTO products VALUES ('Kelp soap')")
const listProducts = (tx) => tx.query('SELECT name FROM products').then(rowsOf)

await catalogue.write(addProduct)
const [product] = await catalogue.read(listProducts)
console.log(product.name)
await node.stop()
await stop()
