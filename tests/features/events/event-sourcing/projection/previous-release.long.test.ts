/** The previous release shares a checkpoint with this one. */

import { describe, onTestFinished } from 'vitest'
import { engineSuiteWith, postgresServer } from '../../../../../src/api/testing/engines.ts'
import { importEntry } from '../../../../golden/entry-point.mjs'
import { builtRelease, previousRelease } from '../../../../golden/stores.mjs'
import { onServer } from './on-server.ts'
import { postgresPool } from './pools.ts'

async function startRelease(shop) {
  const version = 1
  const folder = builtRelease(previousRelease)
  const load = (path) => importEntry(folder, path)
  const [{ holdfast }, data, { postgres }] = await Promise.all(
    ['', 'data', 'drivers/postgres'].map(load),
  )
  const database = postgres(shop.database.underlyingClient())
  const node = holdfast({
    namespace: shop.line,
    otherwise: database,
    singleton: false,
    observe: [],
  })
  onTestFinished(() => node.stop({ drainMs: 0 }))
  const receipts = data.auditLog(node, 'receipts')
  const lines = data.projection(node, 'lines', {
    from: data.aggregate(node, 'order', { initial: 0, apply: (count) => count + 1 }),
    into: database,
    version,
    tables: { [shop.line]: (name) => `CREATE TABLE ${name} ${shop.columns}` },
    async apply(tx, label, key, tables) {
      await tx.query(`INSERT INTO ${tables[shop.line]} VALUES ($1, $2, $3)`, [label, key, version])
      await receipts.append(tx, { label })
    },
  })
  await node.start()
  return { node, lines }
}

engineSuiteWith(describe, { controlled: true })(
  'postgres',
  'projections beside the previous release',
  () =>
    onServer(postgresServer, postgresPool, {
      async 'the releases take turns, and a new version rebuilds beside the previous release'(
        shop,
      ) {
        const first = await startRelease(shop)
        const own = await shop.start()
        await own.show('ann')
        await first.node.stop()
        await own.show('ann')
        await own.lines.rebuild()
        await own.node.stop()
        await startRelease(shop)
        const next = shop.define({ version: 2 })
        await next.show('ann')
        await next.node.start()
        while (!(await shop.hasVersion(2))) await next.show('bob')
        await next.show('ann')
        await shop.expectExact()
      },
    }),
)
