/** Table changes on MySQL and MariaDB. */

import { createPool } from 'mysql2/promise'
import { beforeAll, expect, it } from 'vitest'
import { mysql } from '../../../src/api/drivers/mysql.ts'
import type { mariadbServer } from '../../../src/api/testing/engines.ts'
import type { KeyCursor } from '../../../src/features/table-changes/keys.ts'
import { sourceOf } from '../../../src/features/table-changes/source.ts'
import { checkServer } from '../../../src/tools/cli/doctor/server.ts'
import { commonCases, serverCases } from './cases.ts'
import { createTable, define, eventually, type Place } from './fixture.ts'
import { invalidateCases } from './invalidate-cases.ts'

export function mysqlCases(startServer: typeof mariadbServer): void {
  const place = {} as Place
  beforeAll(async () => {
    const server = await startServer({
      settings: { 'log-bin': 'bin', 'server-id': '1', 'character-set-server': 'utf8mb4' },
    })
    // MariaDB gives every user all privileges on the database `test`.
    const admin = createPool({ uri: server.url })
    await admin.query('CREATE DATABASE shop').finally(() => admin.end())
    const url = new URL('/shop', server.url).href
    const pool = createPool({ uri: url })
    Object.assign(place, {
      url,
      engines: { otherwise: mysql(url) },
      run: async (text) => (await pool.query(text.replaceAll('"', '`')))[0],
      connect: () => pool.getConnection(),
    })
    return () => pool.end().then(server.stop)
  })
  commonCases(place)
  serverCases(place)
  invalidateCases(place)

  async function urlOfUser(name: string, ...grants: string[]): Promise<string> {
    await place.run(`CREATE USER ${name}@'127.0.0.1'`)
    for (const grant of grants) await place.run(`GRANT ${grant} TO ${name}@'127.0.0.1'`)
    return place.url.replace(/\/\/\w+/, `//${name}`)
  }

  it.each([
    ["ENUM('z', 'm', 'a')", ["'z'", "'m'", "'a'"]],
    ["SET('z', 'a')", ["'z'", "'a'", "'z,a'"]],
    ['BIT(16)', [1, 255, 300]],
    ['FLOAT', [0.1, 0.7, 1.1]],
  ])('lists each key once if it has a column of the type %s', async (type, values) => {
    const table = await createTable(place, `kind ${type}, id INT, PRIMARY KEY (kind, id)`)
    const rows = values.flatMap((value, at) => [1, 2, 3].map((id) => `(${value}, ${10 * at + id})`))
    await place.run(`INSERT INTO ${table} VALUES ${rows}`)
    const { node, changes } = define(place, table, { key: ['kind', 'id'] })
    await node.start()
    const reader = await sourceOf(changes).reader()
    const ids = []
    let after: KeyCursor | undefined
    do {
      const { keys, next } = await reader.keys(after, 2)
      ids.push(...keys.map(([, id]) => Number(id)))
      after = next
    } while (after && ids.length < 20)
    expect(ids).toEqual([1, 2, 3, 11, 12, 13, 21, 22, 23])
  })

  it('keeps the results of a writer with few privileges, and gives any key as text', async () => {
    const table = await createTable(
      place,
      'n INT AUTO_INCREMENT PRIMARY KEY, id BINARY(2), name VARCHAR(9) CHARACTER SET latin1, amount DECIMAL(30, 2)',
    )
    const { node, consume } = define(place, table, { key: ['id', 'name', 'amount'] })
    const seen = consume()
    await node.start()
    const clerk = createPool({ uri: await urlOfUser('clerk', `INSERT ON ${table}`) })
    const key = ['ff00', 'Zoë"', '12345678901234567890123.50']
    const [result] = await clerk.query(
      `INSERT INTO ${table} VALUES (NULL, x'ff00', ?, ?), (NULL, NULL, '', 0)`,
      key.slice(1),
    )
    await clerk.end()
    expect(result).toMatchObject({ insertId: 1, affectedRows: 2, warningStatus: 0 })
    await eventually(() => seen).toEqual([{ kind: 'changed', key }])
  })

  it('does not make a writer wait for the statement of another', async () => {
    const table = await createTable(place)
    await place.run(`INSERT INTO ${table} VALUES (1, 0), (2, 0)`)
    await define(place, table).node.start()
    const tx = await place.connect()
    await tx.query('BEGIN')
    await tx.query(`UPDATE ${table} SET cents = 1 WHERE id = 2`)
    const waiting = place.run(`UPDATE ${table} SET cents = 2`)
    await eventually(
      async () =>
        (await place.run("SHOW GLOBAL STATUS LIKE 'Innodb_row_lock_current_waits'"))[0].Value,
    ).not.toBe('0')
    await tx.query(`UPDATE ${table} SET cents = 3 WHERE id = 2`)
    await tx.query('COMMIT')
    tx.release()
    expect(await waiting).toMatchObject({ affectedRows: 2 })
  })

  it('refuses a table without transactions, and leaves no trigger on it', async () => {
    const table = await createTable(place)
    await place.run(`ALTER TABLE ${table} ENGINE=MyISAM`)
    await expect(define(place, table).node.start()).rejects.toThrow('its engine is MyISAM')
    expect(await place.run(`SHOW TRIGGERS LIKE '${table}'`)).toEqual([])
  })

  it('notices a TRUNCATE', async () => {
    await createTable(place)
    const table = '商品-list'
    await place.run(`CREATE TABLE "${table}" (id INT PRIMARY KEY)`)
    const { node, consume } = define(place, table)
    const seen = consume()
    await node.start()
    await place.run(`TRUNCATE "${table}"`)
    // A start checks at once.
    await define(place, table).node.start()
    await eventually(() => seen[0]).toEqual({ kind: 'reset' })
  })

  it('keeps one trigger for each event after a tool has copied them under other names', async () => {
    const table = await createTable(place)
    await define(place, table).node.start()
    const triggers = () => place.run(`SHOW TRIGGERS LIKE '${table}'`)
    for (const { Trigger, Event, Statement } of await triggers()) {
      await place.run(
        `CREATE TRIGGER ${Trigger}_v2 AFTER ${Event} ON ${table} FOR EACH ROW ${Statement}`,
      )
      if (Event !== 'DELETE') await place.run(`DROP TRIGGER ${Trigger}`)
    }
    await define(place, table).node.start()
    const names = (await triggers()).map(({ Trigger }) =>
      Trigger.replace(/^holdfast_change_\w{16}_/, ''),
    )
    expect(names.sort()).toEqual(['delete', 'insert_v2', 'update_v2'])
  })

  it('replaces the triggers of sql() without a reset, so that a key column can be renamed', async () => {
    const table = await createTable(place)
    const first = define(place, table, { migrate: false })
    for (const statement of first.changes.sql()) await place.run(statement)
    await first.node.start()
    await first.node.stop()
    const triggers = async () =>
      (await place.run(`SHOW TRIGGERS LIKE '${table}'`)).map(({ Trigger }) => Trigger).sort()
    const names = await triggers()
    const remedies = async () =>
      (await checkServer(mysql(place.url), 'shop'))
        .filter(({ text }) => text.includes(`\`${table}\` fail`))
        .map(({ remedy }) => remedy)
    expect(await remedies()).toEqual([
      expect.stringContaining(`DROP TRIGGER IF EXISTS \`${names[0]}`),
    ])

    const { node, named } = define(place, table)
    await node.start()
    expect(await triggers()).toEqual(names)
    expect(named('tableChangesReset')).toEqual([])
    expect(await remedies()).toEqual([])
    await place.run(`ALTER TABLE ${table} RENAME COLUMN id TO product`)
    await place.run(`INSERT INTO ${table} VALUES (1, 1)`)
    await place.run(`UPDATE ${table} SET cents = 2`)
    await place.run(`DELETE FROM ${table}`)
  })

  it('loses no reset after a restore that has set the counter of changes back', async () => {
    const table = await createTable(place)
    const before = define(place, table)
    const seenBefore = before.consume()
    await before.node.start()
    await place.run('TRUNCATE holdfast_change')
    await place.run(`INSERT INTO ${table} VALUES (1, 1)`)
    await eventually(() => seenBefore).toHaveLength(1)
    await before.node.stop()
    await place.run('TRUNCATE holdfast_change')
    await place.run(`DROP TABLE ${table}`)
    await place.run(`CREATE TABLE ${table} (id BIGINT PRIMARY KEY)`)

    const after = define(place, table)
    const seen = after.consume()
    await after.node.start()
    await eventually(() => seen).toContainEqual({ kind: 'reset' })
  })

  it('refuses a cascade unless it is accepted by name', async () => {
    const parent = await createTable(place)
    const table = await createTable(
      place,
      `id BIGINT PRIMARY KEY, CONSTRAINT "of parent" FOREIGN KEY (id) REFERENCES ${parent} (id) ON DELETE CASCADE`,
    )
    await expect(define(place, table).node.start()).rejects.toThrow('acceptCascades: ["of parent"]')
    await define(place, table, { acceptCascades: ['of parent'] }).node.start()
  })

  it('names the setting or privilege that triggers need', async () => {
    const table = await createTable(place)
    const startAs = (url: string) =>
      define(place, table, {}, { otherwise: mysql(url) }).node.start()
    await expect(startAs(await urlOfUser('app', 'ALL ON *'))).rejects.toThrow(
      'set log_bin_trust_function_creators = 1',
    )
    await place.run('SET GLOBAL log_bin_trust_function_creators = 1')
    await expect(startAs(await urlOfUser('writer', 'SELECT, INSERT, CREATE ON *'))).rejects.toThrow(
      'grant TRIGGER',
    )
  })
}
