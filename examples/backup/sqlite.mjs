/** Point-in-time recovery on SQLite: all orders are deleted by mistake, and come back as they were just before. */
import { DatabaseSync } from 'node:sqlite'
import { holdfast } from 'holdfast'
import { backup } from 'holdfast/data'
import { files } from 'holdfast/drivers/files'
import { sqlite } from 'holdfast/drivers/sqlite'
import { otherwise, temporaryFolder } from '../engine.mjs'

const folder = temporaryFolder()
const own = new DatabaseSync(`${folder}/orders.db`)
own.exec('PRAGMA journal_mode = WAL; PRAGMA busy_timeout = 5000; CREATE TABLE orders (sku text)')

const node = holdfast({ namespace: 'examples', otherwise })
const timing = { everyMs: 86_400_000, retainMs: 30 * 86_400_000, logEveryMs: 100 }
const nightly = backup(node, 'order-db', { from: sqlite(own), to: files(folder), ...timing })
await node.start()
await nightly.wait() // the first base backup

own.exec(`INSERT INTO orders VALUES ('soap'), ('rope')`)
const at = await nightly.wait()
own.exec('DELETE FROM orders')
await nightly.wait()

await nightly.restore({ into: `${folder}/restored.db`, at })
const restored = new DatabaseSync(`${folder}/restored.db`)
const count = (db) => db.prepare('SELECT * FROM orders').all().length
console.log(
  `Orders after an accidental DELETE: ${count(own)}. Restored to the moment before it: ${count(restored)}.`,
)
await node.stop()
console.log(
  '\nNotice: a replica would have copied the DELETE. A base backup and its log can stop just before it.',
)
