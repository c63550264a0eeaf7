/**
 * Table changes and caches. See `../store-kinds.mjs` for the form. Loading a dump into a server creates the triggers anew, so
 * followers there also get a `reset`.
 */
import { cache, tableChanges } from 'holdfast/data'
import { until } from '../waiting.mjs'
import { createTable } from './shared.mjs'

const freshMs = 20 * 86_400_000

export const kinds = {
  'table changes that wait for a group': {
    needs: ['database', 'logs'],
    isWrittenFirst: true,
    expected: [
      'changed eu/comb',
      'changed eu/towel',
      'changed us/soap',
      'deleted eu/brush',
      'deleted eu/soap',
    ],
    async define(context) {
      const { newNode, own, mode } = context
      const insert = (sku) => own.query(`INSERT INTO app_price VALUES ('eu', '${sku}')`)
      // Before the start, so the reader's row fires the writer's trigger.
      if (mode === 'read') await insert('comb')
      else
        await createTable(
          context,
          'app_price (region VARCHAR(9), sku VARCHAR(9), PRIMARY KEY (region, sku))',
        )
      const node = newNode({ namespace: 'prices' })
      const received = new Set()
      tableChanges(node, 'prices', { table: 'app_price', key: ['region', 'sku'] })
        .group('export', { start: 'oldest' })
        .consume(({ kind, key }) => void (key && received.add(`${kind} ${key.join('/')}`)))
      return {
        async write() {
          for (const sku of ['soap', 'brush']) await insert(sku)
          await until(() => received.size === 2)
          await node.stop()
          await insert('towel')
          await own.query("UPDATE app_price SET region = 'us' WHERE sku = 'soap'")
          await own.query("DELETE FROM app_price WHERE sku = 'brush'")
        },
        read: () => until(() => received.size >= 5).then(() => [...received].sort()),
      }
    },
  },
  // A reset clears the cache, and so does a follower that has lost its position.
  'caches that follow a table': {
    needs: ['database', 'cache'],
    not: ['postgres', 'mariadb'],
    expected: ['read', 'write'],
    async define(context) {
      const { newNode, own, mode } = context
      if (mode === 'write') await createTable(context, 'app_brand (id INT PRIMARY KEY)')
      const node = newNode({ namespace: 'brands' })
      const follows = [tableChanges(node, 'brands', { table: 'app_brand', key: 'id' })]
      const brands = cache(node, 'brands', { freshMs, follows, load: () => mode })
      return {
        async write() {
          // Once a change has arrived, the first clearing is over.
          await brands.set(3, 'stale')
          await own.query('INSERT INTO app_brand VALUES (3)')
          await until(async () => (await brands.get(3)) === mode)
          for (const id of [1, 2]) await brands.set(id, mode)
          await node.stop()
          await own.query('INSERT INTO app_brand VALUES (1)')
        },
        async read() {
          await until(async () => (await brands.get(1)) === mode)
          return brands.getAll([1, 2])
        },
      }
    },
  },
  'cache entries with two versions and a TTL of their own': {
    needs: ['cache'],
    expected: { stored: ['write 1', 'write 2'], afterDeleteTag: ['read 1', 'read 2'] },
    define({ newNode, mode }) {
      const versions = [1, 2].map((version) =>
        cache(newNode({ namespace: 'tokens' }), 'tokens', {
          freshMs: 1_000,
          version,
          load(_, { setFreshMs, addTags }) {
            setFreshMs(freshMs)
            addTags(['tenant:7'])
            return `${mode} ${version}`
          },
        }),
      )
      const getBoth = async () => [await versions[0].get(7), await versions[1].get(7)]
      return {
        write: async () => void (await getBoth()),
        async read() {
          const stored = await getBoth()
          await versions[1].deleteTag('tenant:7')
          return { stored, afterDeleteTag: await getBoth() }
        },
      }
    },
  },
}
