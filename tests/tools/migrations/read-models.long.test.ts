/** `holdfast migrate` and `holdfast doctor` for followed tables, search indexes and events, with a role without DDL rights. */

import { describe, expect, test } from 'vitest'
import { election } from '../../../src/api/coordination.ts'
import { afterRestore, aggregate, searchIndex, tableChanges } from '../../../src/api/data.ts'
import { topic } from '../../../src/api/messaging.ts'
import { engineSuiteWith } from '../../../src/api/testing/engines.ts'
import { procedureName } from '../../../src/drivers/mysql-family/schema.ts'
import { holdfast } from '../../../src/index.ts'
import { report } from '../../drivers/doctor.ts'
import { defineShop, patience, productsTable } from '../move/shop.ts'
import { databasesOn, driverAt, holdfastCommand, sqlEngines } from './servers.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })

for (const engine of sqlEngines) {
  engineSuite(engine, `read models on ${engine}`, () => {
    const newDatabase = databasesOn(engine)
    const isPostgres = engine === 'postgres'
    const nodeAt = (url) =>
      holdfast({
        namespace: 'shop',
        otherwise: driverAt(engine, url, { migrate: false }),
        observe: [],
      })

    async function migratedDatabase() {
      const database = await newDatabase()
      const grantee = database.role.replace(/@(.*)/, "@'$1'")
      database.script(
        holdfastCommand(['migrate', engine, '--print', '--grant', database.role]).stdout,
      )
      await database.sql(`${productsTable}; GRANT SELECT, TRIGGER ON products TO ${grantee}`)
      await using node = nodeAt(database.url)
      const changes = tableChanges(node, 'products', { table: 'products', key: 'sku' })
      for (const statement of changes.sql()) await database.sql(statement)
      return { ...database, grantee }
    }

    test('they work after the printed SQL, and so does afterRestore', async () => {
      const { sql, service } = await migratedDatabase()
      await using node = nodeAt(service.url)
      const { names, seen, indexed } = defineShop(node, { hasIndex: isPostgres })
      const orders = aggregate(node, 'order', { initial: 0, apply: (total) => total + 1 })
      const published = topic(node, 'orders')
      orders.publish(published)
      published.group('all').consume(({ key }) => void seen.push(key))
      election(node, 'leader').lead(async ({ signal }) => {
        seen.push('elected')
        await new Promise((resolve) => signal.addEventListener('abort', resolve))
      })
      await node.start()
      await sql("INSERT INTO products VALUES ('1', 'soap')")
      await orders.run('ann', () => [{}])
      await orders.erase('ann')
      await expect.poll(() => names.get('1'), patience).toBe('soap')
      await expect.poll(() => [...new Set(seen)].sort(), patience).toEqual(['1', 'ann', 'elected'])
      if (isPostgres) {
        expect(await indexed()).toEqual(['soap'])
        const prices = searchIndex(node, 'prices', { fields: { cents: 'number' } })
        await prices.set('1', { cents: 5 })
        expect((await prices.find('', { where: { cents: { max: 9 } } })).hits).toHaveLength(1)
        await prices.drop()
        await sql(`GRANT UPDATE ON ALL SEQUENCES IN SCHEMA public TO PUBLIC`)
      }
      await afterRestore(node)
      await expect.poll(() => seen, patience).toContain('reset')
    })

    test('doctor lists what an upgrade from 0.5 needs, until the printed SQL has run', async () => {
      const { sql, script, url, role, service } = await migratedDatabase()
      const pending = [
        ...(isPostgres ? ['search/numbers'] : []),
        'outbox/target-index (optional)',
        'shards/row-log (optional)',
        'event-store/publishers (optional)',
        'projection/sources-and-parking',
      ]
      const names = pending
        .map((name) => name.split(/[/ ]/)[1])
        .flatMap((name) => [`'${name}'`, `'${name}-tables'`])
      await sql(
        `DELETE FROM holdfast_migration WHERE name IN (${names}); DROP TABLE holdfast_inbox`,
      )
      expect((await report([service.url])).of('migrations')).toMatchObject({
        verdict: 'doubtful',
        found: `pending: ${pending.join(', ')}`,
      })
      script(holdfastCommand(['migrate', url, '--print', '--grant', role]).stdout)
      const { findings } = await report([service.url])
      expect(findings.filter(({ text }) => /pending|granted:/.test(text))).toEqual([])
    })

    test('doctor finds triggers that are missing or hidden', async () => {
      const { sql, service, grantee } = await migratedDatabase()
      await using node = nodeAt(service.url)
      defineShop(node, { hasIndex: false })
      await node.start()
      // The printed triggers of MySQL name the key columns.
      expect((await report([service.url])).of('table changes')?.text).toEqual(
        isPostgres ? undefined : expect.stringContaining('if a key column is renamed'),
      )
      await sql(
        isPostgres
          ? 'ALTER TABLE products DISABLE TRIGGER USER'
          : `REVOKE TRIGGER ON products FROM ${grantee}`,
      )
      const { of } = await report([service.url])
      expect(of('table changes')).toMatchObject({ verdict: 'bad' })
      if (isPostgres) return
      expect(of('table changes').remedy).toContain('TRIGGER')
      expect(of('TRIGGER privilege').found).toMatch(/^none/)
    })

    if (isPostgres) return
    test('doctor finds a migration that was applied without --grant', async () => {
      const { sql, service, grantee } = await migratedDatabase()
      await sql(`REVOKE EXECUTE ON PROCEDURE ${procedureName('holdfast_cache_write')} FROM ${grantee};
        REVOKE ALL ON holdfast_shard_row FROM ${grantee}`)
      const { of } = await report([service.url])
      expect(of('privileges').found).toBe('missing for shards/row-log')
      expect(of('migrations')).toMatchObject({
        found: 'pending: cache/routines',
        remedy: expect.stringContaining('--grant'),
      })
      expect(of('TRIGGER privilege').found).toContain('`products`')
    })
  })
}
