/** Read-write splitting: you read your own write, however far the replica lags. Needs Postgres, pg and mysql2. */
import { holdfast } from 'holdfast'
import { readWriteSplit } from 'holdfast/data'
import { primary, replica, rowsOf, stop } from './servers.mjs'

const node = holdfast({ namespace: 'examples' })
const options = { primary, replicas: [replica], lagMaxMs: 1_000 }
const catalogue = readWriteSplit(node, 'catalogue', options)

const addProduct = (tx) => tx.query("INSERT INTO products VALUES ('Kelp soap')")
const listProducts = (tx) => tx.query('SELECT name FROM products').then(rowsOf)

const { position } = await catalogue.write(addProduct) // text: keep it in the user's session
const [product] = await catalogue.read(listProducts, { atLeast: position })
console.log(product.name)
await node.stop()
await stop()
