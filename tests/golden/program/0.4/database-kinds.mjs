/** Table shards and transactional messages. See `../store-kinds.mjs` for the form. */
import { byHash, shards } from 'holdfast/data'
import { queue, transactionalMessage } from 'holdfast/messaging'
import { gate, until } from '../waiting.mjs'

export const kinds = {
  'table shards and broadcast tables': {
    needs: ['database'],
    expected: { table: 'app_item_1', items: ['read', 'write'], regions: ['read', 'write'] },
    define({ node, own, mode }) {
      const { shard, broadcast, query } = shards(node, 'items', {
        databases: { a: own.database },
        placement: byHash({ buckets: 4 }),
        tables: { app_item: { key: 'user_id', tableShards: { count: 2, by: 'modulo' } } },
        broadcast: ['app_region'],
      })
      const run = (text) => (tx) => {
        const done = own.run(tx, text)
        return done instanceof Promise ? done.then(() => {}) : undefined
      }
      const ids = async (table) =>
        (await query((all) => all.selectFrom(table).select('id').orderBy('id').limit(9))).map(
          ({ id }) => id,
        )
      async function write() {
        const table = shard(7).table('app_item')
        await shard(7).transaction(run(`INSERT INTO ${table} VALUES ('${mode}', 7)`))
        await broadcast(run(`INSERT INTO app_region VALUES ('${mode}')`))
        return { table }
      }
      return {
        write,
        read: async () => ({
          ...(await write()),
          items: await ids('app_item'),
          regions: await ids('app_region'),
        }),
      }
    },
  },
  'half messages with a check-back function': {
    needs: ['records', 'queues'],
    not: ['cluster'],
    expected: ['refunded'],
    define({ newNode, mode }) {
      const node = newNode({ namespace: 'refunds' })
      const [refunds, sender] = [queue(node, 'refunds'), gate(mode)]
      const checkBack = ({ id }) => (id === 'order-1' ? 'commit' : 'rollback')
      const sent = transactionalMessage(node, 'sent', { to: refunds, timeoutMs: 5_000, checkBack })
      return {
        async write() {
          await Promise.race([
            sent.send('refunded', sender.pass, { id: 'order-1' }),
            sender.reached(),
          ])
        },
        async read() {
          const received = []
          refunds.consume((payload) => void received.push(payload), { concurrency: 1 })
          await until(() => received.length > 0)
          return received
        },
      }
    },
  },
}
