import { tableChanges } from '../../../../src/api/data.ts'
import { query } from '../../harness/servers.ts'
import { probe } from '../../probe.ts'
import { databaseOf } from './support.ts'

const inOnePartition =
  'Groups read a topic, so a change that hangs or is retried delays the other keys of its partition.'

export const probes = [
  probe({
    name: 'table changes',
    covers: ['tableChanges'],
    engines: ['postgres', 'mysql'],
    ownDatabase: true,
    callback: 'worker',
    hasBackgroundWork: true,
    async define(setup) {
      const { node, scene, version, callback } = setup
      await scene.once('table', () =>
        query(scene.url, 'CREATE TABLE products (sku VARCHAR(100) PRIMARY KEY)'),
      )
      const changes = tableChanges(node, 'products', {
        table: 'products',
        key: 'sku',
        everyMs: 40 * version,
      })
      const group = changes.group('export')
      group.consume(({ key }, { signal }) => callback(key, signal), {
        concurrency: 16,
        ttlMs: 60_000,
      })
      return { group, database: databaseOf(setup) }
    },
    run: ({ database }, { id }) =>
      database.transaction((tx) => tx.query(`INSERT INTO products VALUES ('${id}')`)),
    reads: { stats: ({ group }) => group.stats() },
    exempt: { 'isolation/failing key': inOnePartition, 'isolation/hanging key': inOnePartition },
  }),
]
