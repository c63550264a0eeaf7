// A process that makes a backup until it is killed.
import { holdfast } from 'holdfast'
import { backup } from 'holdfast/data'
import { files } from 'holdfast/drivers/files'
import { postgres } from 'holdfast/drivers/postgres'
import { sqlite } from 'holdfast/drivers/sqlite'
import pg from 'pg'

const { address, folder, own, timing } = JSON.parse(process.argv[2])
const from = address.startsWith('postgres:')
  ? postgres(new pg.Pool({ connectionString: address }))
  : sqlite(address)
const node = holdfast({ namespace: 'bank', otherwise: sqlite(`${own}/node.db`), observe: [] })
backup(node, 'ledger', { from, to: files(folder), ...timing })
process.on('disconnect', () => process.exit())
await node.start()
