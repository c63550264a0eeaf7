/** The wholesale ledger: the boxes of each order, sharded by customer over two SQLite files. */
import { DatabaseSync } from 'node:sqlite'
import { holdfast } from 'holdfast'
import type { ServiceContext } from 'holdfast/cli'
import { byHash, shards } from 'holdfast/data'
import { sqlite } from 'holdfast/drivers/sqlite'
import type { WholesaleOrder } from './orders.ts'

export type Ledger = (id: string, order: WholesaleOrder) => Promise<unknown>

const table = `CREATE TABLE IF NOT EXISTS ledger (
  customer TEXT NOT NULL, order_id TEXT NOT NULL, boxes INTEGER NOT NULL, PRIMARY KEY (customer, order_id))`

export async function openLedger({
  dataFolder,
  observer,
  onStop,
}: Pick<ServiceContext, 'dataFolder' | 'observer' | 'onStop'>): Promise<Ledger> {
  // A node of its own, because the map of the shards must not be on an engine that can forget it.
  const records = sqlite(`${dataFolder}/wholesale-map.db`)
  const node = holdfast({ namespace: 'wholesale', records, observe: [observer] })
  onStop(() => node.stop())

  function open(name: string) {
    const file = new DatabaseSync(`${dataFolder}/wholesale-${name}.db`, { timeout: 5_000 })
    file.exec(table)
    return sqlite(file)
  }

  const { shard } = shards(node, 'wholesale-ledger', {
    databases: { a: open('a'), b: open('b') },
    placement: byHash({ buckets: 64 }),
    tables: { ledger: 'customer' },
  })
  await node.start()
  const insert = 'INSERT INTO ledger VALUES (?, ?, ?) ON CONFLICT DO NOTHING'
  return (id, { customer, boxes }) =>
    shard(customer).transaction((tx) => tx.prepare(insert).run(customer, id, boxes))
}
