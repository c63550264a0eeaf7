/** Each ORM's own runner builds the shop from empty databases, with data statements between its DDL. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest'
import { engineSuiteWith } from '../../src/api/testing/engines.ts'
import { allOrders, emptyShop, schema } from '../features/sharding/migrate/empty-shop.ts'
import { rowsOf, startServer } from '../features/sharding/pool/fixture.ts'
import { installOrms } from './install.mjs'
import { requireIn } from './orms.mjs'

vi.setConfig({ testTimeout: 180_000, hookTimeout: 180_000 })
beforeAll(() => installOrms('postgres'), 900_000)

const backfill = 'UPDATE orders SET twice = 2 * cents'
async function createAll(run) {
  for (const text of schema.split(';')) await run(text)
}

const runners = {
  async drizzle({ isPostgres, pool }) {
    const path = `drizzle-orm/${isPostgres ? 'node-postgres' : 'mysql2'}`
    const folder = mkdtempSync(join(tmpdir(), 'holdfast-drizzle-'))
    onTestFinished(() => rmSync(folder, { recursive: true }))
    const entries = [schema, `ALTER TABLE orders ADD twice int; ${backfill}`].map((text, idx) => {
      writeFileSync(join(folder, `${idx}.sql`), text.replaceAll(';', ';--> statement-breakpoint'))
      return { idx, tag: String(idx), when: idx + 1, breakpoints: true }
    })
    mkdirSync(join(folder, 'meta'))
    writeFileSync(join(folder, 'meta/_journal.json'), JSON.stringify({ entries }))
    await requireIn()(`${path}/migrator`).migrate(requireIn()(path).drizzle(pool), {
      migrationsFolder: folder,
    })
  },
  async knex({ isPostgres, pool }) {
    const db = requireIn()('knex')({ client: isPostgres ? 'pg' : 'mysql2', connectionPool: pool })
    const steps = {
      first: (tx) => createAll((text) => tx.raw(text)),
      async second(tx) {
        await tx.schema.alterTable('orders', (table) =>
          table.integer('doubled').index().comment('x'),
        )
        expect([
          await tx.schema.hasTable('orders'),
          await tx.schema.hasColumn('orders', 'doubled'),
        ]).toEqual([true, true])
        await tx.schema.alterTable('orders', (table) => table.renameColumn('doubled', 'twice'))
        await tx.raw(backfill)
      },
    }
    const getMigration = async (name) => ({ up: steps[name], down() {} })
    await db.migrate.latest({
      migrationSource: {
        getMigrations: async () => Object.keys(steps),
        getMigrationName: String,
        getMigration,
      },
    })
  },
  async kysely({ isPostgres, pool }) {
    const { Kysely, PostgresDialect, MysqlDialect, sql } = await import('kysely')
    const { Migrator } = await import('kysely/migration')
    const db = new Kysely({
      dialect: isPostgres ? new PostgresDialect({ pool }) : new MysqlDialect({ pool: pool.pool }),
    })
    async function up(tx) {
      await tx.schema.alterTable('orders').addColumn('twice', 'integer').execute()
      await sql.raw(backfill).execute(tx)
    }
    const getMigrations = async () => ({
      first: { up: (tx) => createAll((text) => sql.raw(text).execute(tx)) },
      second: { up },
    })
    const { error } = await new Migrator({ db, provider: { getMigrations } }).migrateToLatest()
    if (error) throw error
  },
  async typeorm({ engine, pool, url }) {
    const { DataSource, TableColumn } = requireIn()('typeorm')
    class Shop1700000000000 {
      async up(runner) {
        await createAll((text) => runner.query(text))
        await runner.addColumn(
          'orders',
          new TableColumn({ name: 'twice', type: 'int', isNullable: true }),
        )
        await runner.dropIndex('orders', 'by_cents')
        await runner.dropForeignKey('orders', 'of_user')
        await runner.query(backfill)
      }
    }
    const db = await new DataSource({
      type: engine,
      url,
      driver: pool.driver,
      migrations: [Shop1700000000000],
    }).initialize()
    await db.runMigrations()
  },
  async sequelize({ pool, url }) {
    const { Sequelize, DataTypes } = requireIn()('sequelize')
    const db = new Sequelize(url, { dialectModule: pool.driver, logging: false })
    const history = await db.define('SequelizeMeta', { name: DataTypes.STRING }).sync()
    if (await history.count()) return
    const runner = db.getQueryInterface()
    await createAll((text) => db.query(text))
    await runner.addColumn('orders', 'state', DataTypes.ENUM('new', 'paid'))
    await runner.addColumn('orders', 'doubled', DataTypes.INTEGER)
    await runner.renameColumn('orders', 'doubled', 'twice')
    await runner.addIndex('orders', ['twice'])
    await runner.removeConstraint('orders', 'of_user')
    await runner.removeColumn('items', 'order_id')
    await db.query(backfill)
    await history.create({ name: 'first' })
  },
}

for (const engine of ['postgres', 'mysql', 'mariadb'] as const) {
  engineSuiteWith(describe)(engine, `migration runners on shards of ${engine}`, () => {
    let server: Awaited<ReturnType<typeof startServer>>
    beforeAll(async () => {
      server = await startServer(engine)
    })
    afterAll(() => server?.stop())
    it.each(Object.keys(runners))('%s runs its migrations once', async (name) => {
      const { shop, node, url, tablesWith } = await emptyShop(engine, server.url)
      const run = () =>
        runners[name]({
          engine,
          url,
          isPostgres: engine === 'postgres',
          pool: shop.pool({ forMigrations: true }),
        })
      await run()
      await node.start()
      await run()
      expect(await tablesWith('twice')).toEqual(allOrders)
      expect(
        await rowsOf(shop.pool(), 'SELECT id FROM orders WHERE twice = 2 * cents'),
      ).toHaveLength(8)
    })
  })
}
