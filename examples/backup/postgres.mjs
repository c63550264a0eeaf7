/** Point-in-time recovery on Postgres: deleted orders come back in another database. Needs Postgres and pg. */
// It starts a server of its own. With `--leases s3:http://KEY:SECRET@HOST/BUCKET` the backup goes to that bucket.
import { holdfast } from 'holdfast'
import { backup } from 'holdfast/data'
import { files } from 'holdfast/drivers/files'
import { postgres } from 'holdfast/drivers/postgres'
import { postgresServer } from 'holdfast/testing/engines'
import pg from 'pg'
import { named, otherwise, temporaryFolder } from '../engine.mjs'

const { host, port } = await postgresServer()
const poolOf = (database) => new pg.Pool({ host, port, user: 'postgres', database })
const [own, restored] = ['postgres', 'restored'].map(poolOf)
await own.query('CREATE TABLE orders (sku text)')

const node = holdfast({ namespace: 'examples', otherwise })
const to = named.name === 's3' ? named : files(temporaryFolder())
const timing = { everyMs: 86_400_000, retainMs: 30 * 86_400_000, logEveryMs: 100 }
const nightly = backup(node, 'order-db', { from: postgres(own), to, ...timing })
await node.start()
await nightly.wait() // the first base backup

await own.query(`INSERT INTO orders VALUES ('soap'), ('rope')`)
const at = await nightly.wait()
await own.query('DELETE FROM orders')

await own.query('CREATE DATABASE restored')
await nightly.restore({ into: postgres(restored), at })
const count = async (db) => (await db.query('SELECT * FROM orders')).rowCount
console.log(
  `Orders after an accidental DELETE: ${await count(own)}. Restored to the moment before it: ${await count(restored)}.`,
)
await node.stop()
await Promise.all([own.end(), restored.end()])
