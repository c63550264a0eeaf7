// A relay by logical decoding, for the tests to kill and to pause. It prints the names of its events.
import { writeSync } from 'node:fs'
import pg from 'pg'
import { logicalDecoding, postgres } from '../../../../dist/api/drivers/postgres.js'
import { sqlite } from '../../../../dist/api/drivers/sqlite.js'
import { outbox, queue } from '../../../../dist/api/messaging.js'
import { holdfast } from '../../../../dist/index.js'

const [connectionString, leases] = process.argv.slice(2)
const pool = new pg.Pool({ connectionString }).on('error', () => {})
const say = (name) => writeSync(1, `${name}\n`)
const observe = [{ event: say, count: say }]
const node = holdfast({
  namespace: 'shop',
  otherwise: postgres(pool),
  leases: sqlite(leases),
  observe,
})
queue(node, 'orders')
outbox(node, 'mail', { from: logicalDecoding(pool) })
await node.start()
