/** Table changes on SQLite and Postgres. */

import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import pg from 'pg'
import { beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { postgres } from '../../../src/api/drivers/postgres.ts'
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import { engineSuiteWith, postgresServer } from '../../../src/api/testing/engines.ts'
import { commonCases, serverCases } from './cases.ts'
import { createTable, define, eventually, type Place, startPrices } from './fixture.ts'
import { invalidateCases } from './invalidate-cases.ts'

describe('on SQLite', () => {
  const place = {} as Place
  let other: DatabaseSync
  beforeAll(() => {
    const folder = mkdtempSync(join(tmpdir(), 'holdfast-changes-'))
    const url = join(folder, 'shop.db')
    const own = new DatabaseSync(url)
    other = new DatabaseSync(url)
    Object.assign(place, {
      url,
      engines: { database: sqlite(own), otherwise: sqlite(join(folder, 'node.db')) },
      run: async (text) => other.prepare(text).all(),
    })
    return () => {
      own.close()
      other.close()
      rmSync(folder, { recursive: true })
    }
  })
  commonCases(place)
  invalidateCases(place, () => new DatabaseSync(place.url))

  it('sees the rows that REPLACE deletes, and keeps the results of statements', async () => {
    const table = await createTable(
      place,
      'n INTEGER PRIMARY KEY, id TEXT UNIQUE, code TEXT COLLATE NOCASE UNIQUE',
    )
    await place.run(`INSERT INTO ${table} VALUES (1, 'a', 'a'), (2, 'b', 'b'), (70, 'kept', 'c')`)
    const { node, consume } = define(place, table)
    const seen = consume()
    await node.start()
    await place.run(`INSERT OR IGNORE INTO ${table} VALUES (NULL, 'ignored', 'c')`)
    const result = other.prepare(`REPLACE INTO ${table} VALUES (NULL, 'new', 'A')`).run()
    expect(result).toMatchObject({ changes: 1, lastInsertRowid: 71 })
    await place.run(`UPDATE OR REPLACE ${table} SET n = 2 WHERE id = 'new'`)
    await eventually(() => seen.map(({ kind, key }) => `${kind} ${key}`).sort()).toEqual([
      'changed new',
      'changed new',
      'deleted a',
      'deleted b',
    ])
  })
})

engineSuiteWith(describe, { controlled: true })('postgres', 'on Postgres', () => {
  const place = {} as Place
  beforeAll(async () => {
    const { url, stop } = await postgresServer()
    const pool = new pg.Pool({ connectionString: url }).on('error', () => {})
    Object.assign(place, {
      url,
      engines: { otherwise: postgres(url, { schema: 'Own' }) },
      run: async (text) => (await pool.query(text)).rows,
      connect: () => pool.connect(),
    })
    return () => pool.end().then(stop)
  })
  commonCases(place)
  serverCases(place)
  invalidateCases(place)

  it('sees writers with few privileges and other settings, and TRUNCATE', async () => {
    await createTable(place)
    const table = '"Sales"."Days"'
    await place.run(`CREATE SCHEMA "Sales"; CREATE TABLE ${table} (id date); CREATE ROLE clerk LOGIN;
      GRANT USAGE ON SCHEMA "Sales" TO clerk; GRANT INSERT ON ${table} TO clerk; GRANT CREATE ON SCHEMA public TO clerk`)
    const asClerk = { otherwise: postgres(place.url.replace(/\/\/\w+/, '//clerk')) }
    await expect(define(place, 'Sales.Days', {}, asClerk).node.start()).rejects.toThrow(
      'as the owner of the table',
    )
    const { node, consume } = define(place, 'Sales.Days', {}, { otherwise: postgres(place.url) })
    const seen = consume()
    await node.start()
    await place.run(`BEGIN; SET LOCAL session_replication_role = replica; SET LOCAL ROLE clerk; SET LOCAL search_path = '';
      SET LOCAL DateStyle = German; INSERT INTO ${table} VALUES ('2024-03-01'); COMMIT`)
    await eventually(() => seen).toEqual([{ kind: 'changed', key: '2024-03-01' }])
    await place.run(`TRUNCATE ${table}`)
    await eventually(() => seen[1]).toEqual({ kind: 'reset' })
  })

  it.each([false, true])(
    'lets open sessions write after the key is widened (restored: %s)',
    async (isRestored) => {
      const table = await createTable(place, 'id INT PRIMARY KEY, cents INT')
      const { prices } = await startPrices(place, table)
      if (isRestored) {
        // A restore keeps the text of the function, and gives the table another oid.
        const [{ text }] = await place.run(
          `SELECT replace(pg_get_functiondef(tgfoid), quote_literal(tgrelid), '''1''') AS text FROM pg_trigger WHERE tgrelid = '${table}'::regclass`,
        )
        await place.run(text)
        await startPrices(place, table)
      }
      const writer = await place.connect()
      onTestFinished(() => writer.release())
      await writer.query(`INSERT INTO ${table} VALUES (1, 1)`)
      await prices.get(1)
      await place.run(`ALTER TABLE ${table} ALTER id TYPE BIGINT`)
      await writer.query(`UPDATE ${table} SET cents = 2`)
      await eventually(() => prices.get(1)).toBe(2)
    },
  )

  it('lets a new owner add partitions, and refuses an unlogged table', async () => {
    const table = await createTable(place)
    await place.run(`ALTER TABLE ${table} SET UNLOGGED`)
    await expect(startPrices(place, table)).rejects.toThrow('SET LOGGED')
    await place.run('CREATE TABLE owned (id int, cents int) PARTITION BY RANGE (id)')
    await startPrices(place, 'owned')
    await place.run(
      'CREATE ROLE heir; GRANT CREATE ON SCHEMA public TO heir; ALTER TABLE owned OWNER TO heir',
    )
    await startPrices(place, 'owned')
    await place.run(
      'BEGIN; SET LOCAL ROLE heir; CREATE TABLE rest PARTITION OF owned DEFAULT; COMMIT',
    )
    expect(await place.run('SELECT * FROM rest')).toEqual([])
  })

  it('follows partitions, and notices afterwards what fired no trigger', async () => {
    await createTable(place)
    await place.run(
      'CREATE TABLE parted (id int, cents int) PARTITION BY RANGE (id); CREATE TABLE part PARTITION OF parted DEFAULT',
    )
    const { prices } = await startPrices(place, 'parted')
    await prices.get(1)
    await place.run('INSERT INTO part VALUES (1, 1)')
    await eventually(() => prices.get(1)).toBe(1)
    for (const [statement, cents] of [
      ['TRUNCATE part', null],
      [
        'ALTER TABLE part DISABLE TRIGGER ALL; INSERT INTO part VALUES (1, 2); ALTER TABLE part ENABLE TRIGGER ALL',
        2,
      ],
      ['DROP TABLE part', null],
    ]) {
      await place.run(statement)
      // A start checks at once.
      await define(place, 'parted', { migrate: false }).node.start()
      await eventually(() => prices.get(1)).toBe(cents)
    }
  })
})
