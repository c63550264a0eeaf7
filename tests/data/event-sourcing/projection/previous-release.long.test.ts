/** The real build of 0.5 shares a checkpoint with this one. */
import { pathToFileURL } from 'node:url'
import { describe, expect, onTestFinished } from 'vitest'
import { engineSuiteWith, postgresServer } from '../../../../src/testing/engines/index.ts'
import { builtRelease, releases } from '../../../golden/stores.mjs'
import { onServer } from './on-server.ts'
import { postgresPool } from './pools.ts'

async function startRelease(shop, version = 1) {
  const folder = builtRelease(releases[0.5])
  const load = (path) => import(pathToFileURL(`${folder}/dist/${path}index.js`).href)
  const [{ holdfast }, data, { postgres }] = await Promise.all(
    ['', 'data/', 'drivers/postgres/'].map(load),
  )
  const database = postgres(shop.database.underlyingClient())
  const events = []
  const observe = [{ event: (name) => events.push(name) }]
  const node = holdfast({ namespace: shop.line, otherwise: database, singleton: false, observe })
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
  return { node, lines, events }
}

engineSuiteWith(describe, { controlled: true })('postgres', 'projections beside 0.5', () =>
  onServer(postgresServer, postgresPool, {
    async 'the releases take turns, and a new version rebuilds beside 0.5'(shop) {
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
    async 'after a rollback to 0.5, a script restores the former version and nothing is sent twice'(
      shop,
    ) {
      const first = await startRelease(shop)
      await shop.define().show('ann')
      await first.node.stop()
      const next = await shop.start({ version: 2 })
      await next.show('bob')
      await next.node.stop()
      const old = await startRelease(shop)
      await shop.until(() => old.events.includes('projectionVersionDiffered'))
      const script = shop.define()
      await script.place('cy')
      await script.lines.rebuild()
      await script.node.stop()
      await shop.define().show('di')
      expect(await shop.hasVersion(1)).toBe(true)
      await shop.expectExact()
    },
    async '0.5 applies nothing while a parked key has waiting events'(shop) {
      const own = await shop.start()
      await own.lines.park('ann')
      await own.place('ann')
      await own.show('bob')
      await own.node.stop()
      const operator = shop.define()
      await operator.place('ann')
      const old = await startRelease(shop)
      await shop.until(() => old.events.includes('projectionVersionDiffered'))
      expect(await shop.labels()).toEqual(['bob 1'])
      await operator.lines.resume('ann')
      await operator.show('ann')
      expect(await shop.sent()).toEqual(['bob 1', 'ann 1', 'ann 2', 'ann 3'])
    },
  }),
)
