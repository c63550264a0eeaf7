/** What holds on every engine. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { searchIndex } from '../../../src/api/data.ts'
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import { ChangeLog } from '../../../src/features/table-changes/change-log.ts'
import { createQueries } from '../../../src/features/table-changes/tables.ts'
import { checkServer } from '../../../src/tools/cli/doctor/server.ts'
import { checkTablesInFile } from '../../../src/tools/cli/doctor/tables.ts'
import { createTable, define, eventually, type Place, startPrices } from './fixture.ts'

export function commonCases(place: Place): void {
  it('removes the entries of rows that another program inserts, updates and deletes', async () => {
    const table = await createTable(place)
    const apps = await Promise.all([startPrices(place, table), startPrices(place, table)])
    const id = '9007199254740993'
    for (const [statement, cents] of [
      ['SELECT 1', null],
      [`INSERT INTO ${table} VALUES (${id}, 1)`, 1],
      [`UPDATE ${table} SET cents = 2`, 2],
      [`DELETE FROM ${table}`, null],
    ]) {
      await place.run(statement)
      for (const { prices } of apps) await eventually(() => prices.get(id)).toBe(cents)
    }
    expect(apps.flatMap(({ named }) => named('backgroundFailed'))).toEqual([])
  })

  it('gives a group the changes of a key in order, with quoted names and several columns', async () => {
    await createTable(place)
    const table = `"商品 It's?"`
    await place.run(`CREATE TABLE ${table} ("Order" BIGINT PRIMARY KEY, "编号" VARCHAR(20))`)
    const { node, changes, consume } = define(place, "商品 It's?", { key: ['Order', '编号'] })
    const seen = consume()
    await node.start()
    await place.run(`INSERT INTO ${table} VALUES (9223372036854775807, '皂🙂,a'), (1, NULL)`)
    await place.run(`UPDATE ${table} SET "编号" = '皂🙂,A' WHERE "Order" > 1`)
    await place.run(`DELETE FROM ${table}`)
    await changes.reset()
    await eventually(() => seen.length).toBe(5)
    expect(seen).toContainEqual({ kind: 'reset' })
    for (const text of ['皂🙂,a', '皂🙂,A']) {
      const key = ['9223372036854775807', text]
      expect(seen.filter((change) => change.key?.[1] === text)).toEqual([
        { kind: 'changed', key },
        { kind: 'deleted', key },
      ])
    }
  })

  it('fills a search index elsewhere from pages of keys, which it spells as the triggers do', async () => {
    const [bytes, literal] = {
      postgres: ['BYTEA', (hex) => `'\\x${hex}'`],
      sqlite: ['BLOB', (hex) => `x'${hex}'`],
    }[place.url.match(/^(postgres|mysql|mariadb)/)?.[1] ?? 'sqlite'] ?? [
      'VARBINARY(4)',
      (hex) => `x'${hex}'`,
    ]
    const table = await createTable(
      place,
      `n INT PRIMARY KEY, code ${bytes}, id BIGINT, name VARCHAR(9), UNIQUE (code, id, name)`,
    )
    const rowOf = (at: number) =>
      `(${at}, ${literal(at < 3 ? '0a' : 'f0')}, ${9007199254740992n + BigInt(at >> 1)}, '${'皂a'[at % 2]}')`
    const rows = Array.from({ length: 520 }, (_, at) => rowOf(at))
    await place.run(`INSERT INTO ${table} VALUES ${rows}, (-1, NULL, 1, 'a')`)
    const folder = mkdtempSync(join(tmpdir(), 'holdfast-search-'))
    onTestFinished(() => rmSync(folder, { recursive: true }))
    const engines = { ...place.engines, search: sqlite(join(folder, 'search.db')) }
    const { node, changes } = define(place, table, { key: ['code', 'id', 'name'] }, engines)
    let isFilled = false
    const load = (ids) => new Map(isFilled ? [] : ids.map((id) => [id, { name: 'soap' }]))
    const index = searchIndex(node, 'products', {
      fields: { name: 'text' },
      source: { changes, load },
    })
    await index.ready()
    expect((await index.find('soap')).total).toBe(520)
    isFilled = true
    await place.run(`DELETE FROM ${table} WHERE name = '皂'`)
    await index.ready()
    expect([(await index.find('soap')).total, (await index.status()).source.lagMs]).toEqual([
      260, 0,
    ])
  })

  it('serves nothing stale after a restart behind a backlog, and runs no DDL', async () => {
    const table = await createTable(place)
    await place.run(
      `INSERT INTO ${table} VALUES ${Array.from({ length: 2_501 }, (_, id) => `(${id}, 1)`)}`,
    )
    const first = await startPrices(place, table)
    await first.prices.getAll([0, 1, 1_001, 2_500])
    await first.node.stop()
    await place.run(`UPDATE ${table} SET cents = 2 WHERE id > 0`)
    const { prices, named } = await startPrices(place, table)
    expect(await prices.getAll([1, 1_001, 2_500])).toEqual([2, 2, 2])
    await eventually(async () => {
      await prices.get(2_500)
      return prices.stats().nearHits
    }).toBeGreaterThan(0)
    expect([await prices.get(2_500), named('migrationApplied')]).toEqual([2, []])
  })

  it('removes the entries of every spelling that finds the row', async () => {
    const { postgres, mysql, sqlite } = {
      postgres: ['CHAR(6)', 'soap', ['soap  ', 'soap ']],
      mysql: ['VARCHAR(6)', 'Soap', ['soap', 'SOAP', 'sOAP', 'söap']],
      sqlite: ['TEXT COLLATE NOCASE', 'Soap', ['soap', 'SOAP', 'sOAP']],
    }
    const isMysql = place.url.startsWith('mysql') || place.url.startsWith('mariadb')
    const text = isMysql ? mysql : place.connect ? postgres : sqlite
    const number = [isMysql ? 'INT(6) ZEROFILL' : 'INT', '42', ['0042', '+42', '42', ' 42']]
    for (const [type, own, others] of [text, number]) {
      const table = await createTable(place, `id ${type} PRIMARY KEY, cents INT`)
      await place.run(`INSERT INTO ${table} VALUES ('${own}', 1)`)
      const { prices } = await startPrices(place, table)
      const keys = [own, ...others]
      expect(await prices.getAll(keys)).toEqual(keys.map(() => 1))
      await place.run(`UPDATE ${table} SET cents = 2`)
      await eventually(() => prices.getAll(keys)).toEqual(keys.map(() => 2))
    }
  })

  it('gives a reset for a key that is too long for a message', async () => {
    const table = await createTable(place, 'n INT PRIMARY KEY, id TEXT')
    const { node, consume } = define(place, table)
    const seen = consume()
    await node.start()
    await place.run(`INSERT INTO ${table} VALUES (1, '${'a'.repeat(50_000)}'), (2, 'later')`)
    await eventually(() => seen.map(({ kind, key }) => key ?? kind).sort()).toEqual([
      'later',
      'reset',
    ])
  })

  it('names what is missing, and starts with the triggers of sql()', async () => {
    const table = await createTable(place)
    await expect(startPrices(place, 'absent')).rejects.toThrow(/no such table.*create it/)
    await expect(startPrices(place, table, { key: 'sku' })).rejects.toThrow('no column "sku"')
    await expect(startPrices(place, table, { migrate: false })).rejects.toThrow(
      'statements of sql()',
    )
    const statements = define(place, table).changes.sql()
    for (const statement of [...statements, ...statements]) await place.run(statement)
    const { prices } = await startPrices(place, table, { migrate: false })
    await prices.get(1)
    await place.run(`INSERT INTO ${table} VALUES (1, 1)`)
    await eventually(() => prices.get(1)).toBe(1)
  })

  it('clears the cache when a migration has replaced the table', async () => {
    const table = await createTable(place)
    const { prices } = await startPrices(place, table)
    await prices.get(1)
    await place.run(`ALTER TABLE ${table} RENAME TO ${table}_old`)
    await place.run(`CREATE TABLE ${table} (id BIGINT PRIMARY KEY, cents INT)`)
    await place.run(`INSERT INTO ${table} VALUES (1, 1)`)
    await define(place, table).node.start()
    await eventually(() => prices.get(1)).toBe(1)
  })

  it('lets doctor report a table that nobody follows, with SQL that removes its triggers', async () => {
    const table = await createTable(place)
    const { node } = await startPrices(place, table)
    const find = async () =>
      (
        await (place.connect
          ? checkServer(place.engines.otherwise, 'shop')
          : checkTablesInFile(place.url))
      ).find(({ found }) => found?.slice(1, -1) === table)
    expect(await find()).toBeUndefined()
    await node.stop()
    const [, removal] = (await find()).remedy.split('triggers: ')
    for (const statement of removal.split('; ')) await place.run(statement)
    expect(await find()).toBeUndefined()
    await expect(startPrices(place, table, { migrate: false })).rejects.toThrow(
      'trigger is missing',
    )
  })
}

export function serverCases(place: Place): void {
  it('neither waits for an open transaction nor skips its late commit', async () => {
    const table = await createTable(place)
    const { prices } = await startPrices(place, table)
    const tx = await place.connect()
    await tx.query('BEGIN')
    await tx.query(`INSERT INTO ${table} VALUES (1, 1)`)
    await prices.getAll([1, 2, 3, 100])
    for (const [id, count] of [
      [2, 1],
      [100, 300],
      [3, 1],
    ]) {
      await place.run(
        `INSERT INTO ${table} VALUES ${Array.from({ length: count }, (_, at) => `(${id + at}, 1)`)}`,
      )
      await eventually(() => prices.get(id)).toBe(1)
    }
    await tx.query('COMMIT')
    tx.release()
    await eventually(() => prices.get(1)).toBe(1)
  })

  it('keeps a late commit whose row lies between the rows of the last batch', async () => {
    const { node } = await startPrices(place, await createTable(place))
    const queries = createQueries(node.runtime, await node.port('database'))
    // No follower reads this feed, so the test decides when a batch is appended.
    const log = new ChangeLog(queries, 'late', () => 'batch')
    const keysAfter = async (head: number) =>
      (await log.append(head))?.changes.map(({ key }) => key[0])
    const table = node.databaseSchema
      ? `"${node.databaseSchema}".holdfast_change`
      : 'holdfast_change'
    const change = (key: number) =>
      `INSERT INTO ${table} (feed, new_key) VALUES ('late', '[${key}]')`
    const tx = await place.connect()
    onTestFinished(() => tx.release())
    await place.run(change(1))
    await tx.query('BEGIN')
    await tx.query(change(2))
    await place.run(change(3))
    const batch = await keysAfter(0)
    await tx.query('COMMIT')
    expect([batch, await keysAfter(1)]).toEqual([[1, 3], [2]])
  })

  it('lets writers go on after the key column is renamed, and resets for their rows', async () => {
    const table = await createTable(place)
    const { node, consume } = define(place, table)
    const seen = consume()
    await node.start()
    await place.run(`ALTER TABLE ${table} RENAME COLUMN id TO product`)
    await place.run(`INSERT INTO ${table} VALUES (1, 1)`)
    await place.run(`UPDATE ${table} SET cents = 2`)
    await place.run(`DELETE FROM ${table}`)
    await eventually(() => seen.slice(0, 3)).toEqual(Array(3).fill({ kind: 'reset' }))
  })

  it('lets writers through while its installation waits for a lock', async () => {
    const table = await createTable(place)
    const tx = await place.connect()
    await tx.query('BEGIN')
    await tx.query(`INSERT INTO ${table} VALUES (1, 1)`)
    const { node, named } = define(place, table)
    const starting = node.start()
    await eventually(() => named('migrationDelayed')).not.toEqual([])
    await place.run(`INSERT INTO ${table} VALUES (2, 1)`)
    await tx.query('COMMIT')
    tx.release()
    await starting
  })
}
