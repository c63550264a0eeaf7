/** Migrations on SQLite: Holdfast's own file, the user's database, and the command's arguments. */
import { existsSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { expect, onTestFinished, test } from 'vitest'
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import { outbox, queue } from '../../../src/api/messaging.ts'
import { migrate, migrationSql, pendingMigrations } from '../../../src/api/migrations.ts'
import { holdfast } from '../../../src/index.ts'
import { becomeLaterRelease } from './sample.ts'
import { holdfastCommand } from './servers.ts'

function newPath() {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-migrations-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  return join(folder, 'shop.db')
}

function query(path, text) {
  const database = new DatabaseSync(path)
  const rows = database.prepare(text).all()
  database.close()
  return rows.flatMap((row) => Object.values(row))
}

async function serve(path, database?) {
  const node = holdfast({
    namespace: 'shop',
    otherwise: sqlite(path),
    ...(database && { database }),
  })
  try {
    outbox(node, 'mail')
    await node.start()
    await queue(node, 'orders').send(1)
  } finally {
    await node.stop()
  }
}

test('processes migrate the file together, after a crash, and its version stays', async () => {
  const path = newPath()
  await serve(path)
  const revert = becomeLaterRelease()
  // A crash after the statement and before its record.
  query(path, 'ALTER TABLE holdfast_queue_message ADD COLUMN sample INTEGER')
  // The tables of jobs are made at their first use.
  const pending = async (tables) =>
    (await pendingMigrations(sqlite(path), { tables })).filter((name) => !name.startsWith('jobs/'))
  expect(await pending([])).toHaveLength(2)
  await Promise.all([serve(path), serve(path), serve(path)])
  expect(await pending(['outbox'])).toEqual([])
  expect(query(path, 'PRAGMA user_version')).toEqual([2])
  revert()
  await serve(path)
  expect(query(path, 'SELECT count(*) FROM holdfast_queue_message WHERE sample IS NULL')).toEqual([
    5,
  ])
})

test('the printed SQL gives a database that migrate: false accepts', async () => {
  becomeLaterRelease()
  const connection = new DatabaseSync(':memory:')
  const database = sqlite(connection, { migrate: false })
  await expect(serve(newPath(), database)).rejects.toThrow('npx holdfast migrate sqlite:FILE')
  connection.exec(await migrationSql('sqlite'))
  await serve(newPath(), database)
  expect(await migrate(database)).toEqual([])
})

test("the command adds only joined tables to a user's file, and keeps its version", () => {
  const path = newPath()
  query(path, 'PRAGMA user_version = 41')
  expect(holdfastCommand(['migrate', `sqlite:${path}`, '--check']).status).toBe(1)
  expect(holdfastCommand(['migrate', `sqlite:${path}`]).stdout).toContain('applied inbox/baseline')
  expect(holdfastCommand(['migrate', `sqlite:${path}`, '--check']).status).toBe(0)
  expect(query(path, 'PRAGMA user_version')).toEqual([41])
  expect(query(path, "SELECT name FROM sqlite_master WHERE name = 'holdfast_lease'")).toEqual([])
})

test('the command creates a file for Holdfast, but not with --check', () => {
  const path = newPath()
  expect(holdfastCommand(['migrate', `sqlite:${path}`, '--check']).stderr).toContain(
    'does not exist',
  )
  expect(existsSync(path)).toBe(false)
  expect(holdfastCommand(['migrate', `sqlite:${path}`, '--tables', 'none']).status).toBe(0)
  expect(query(path, 'PRAGMA user_version')).toEqual([2])
})

test('a table that two features share does not hide the missing ones', async () => {
  const connection = new DatabaseSync(':memory:')
  const database = sqlite(connection)
  await migrate(database, { tables: ['transactional-message'] })
  await serve(newPath(), database)
  expect(connection.prepare('SELECT * FROM holdfast_outbox').all()).toEqual([])
})

test('--check reports a file of release 0.1, and leaves it as it is', () => {
  const path = newPath()
  query(path, 'CREATE TABLE holdfast_lease (name TEXT)')
  const { status, stdout } = holdfastCommand(['migrate', `sqlite:${path}`, '--check'])
  expect({ status, stdout }).toEqual({
    status: 1,
    stdout: expect.stringContaining('from release 0.1'),
  })
  expect(query(path, 'SELECT name FROM sqlite_master')).toEqual(['holdfast_lease'])
})

test.each([
  [['postgres'], 'not a known URL'],
  [['user:hunter2@localhost/shop'], 'not a known URL'],
  [['postgres', '--print', '--check'], 'expected one of them'],
  [['postgres', '--print', '--tables', 'outbocks'], 'expected one of fence, outbox'],
  [['postgres', '--print', '--grant', 'a"; DROP'], 'expected the name of a role'],
  [['sqlite', '--print', '--grant', 'shop'], 'has no roles'],
])('holdfast migrate %j is refused', (args, reason) => {
  const { status, stdout, stderr } = holdfastCommand(['migrate', ...args])
  expect({ status, stdout, stderr }).toEqual({
    status: 2,
    stdout: '',
    stderr: expect.stringContaining(reason),
  })
  expect(stderr).not.toContain('hunter2')
})
