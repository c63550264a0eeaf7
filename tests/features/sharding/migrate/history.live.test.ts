/** An application's old migrations build empty shards, and later ones are checked by their result. */
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest'
import { engineSuiteWith } from '../../../../src/api/testing/engines.ts'
import { range, rowsOf, startServer } from '../pool/fixture.ts'
import { emptyShop, intercepted } from './empty-shop.ts'
import { historyOptions, oldHistory } from './old-history.ts'
import { resultCases } from './result-cases.ts'

vi.setConfig({ testTimeout: 600_000, hookTimeout: 180_000 })

const ways = {
  migrate: (shop, text, id) => shop.migrate(text, { id }),
  async pool(shop, text, id, engine) {
    const pool = shop.pool({ forMigrations: true })
    // A runner writes its own table between the files.
    await pool.query('CREATE TABLE IF NOT EXISTS applied (name int PRIMARY KEY)')
    for (const part of engine === 'postgres' ? [text] : text.split(';')) await pool.query(part)
    await pool.query(`INSERT INTO applied VALUES (${id})`)
  },
}

async function expectResult({ shop, tablesWith }, databases: string[]) {
  const pool = shop.pool()
  for (const id of range(8)) {
    const text = `SELECT teams.name, note, first_seen, plans.name AS plan FROM teams JOIN events ON team_id = teams.id
      JOIN plans ON plans.id = plan_id WHERE teams.id = ${id} AND team_id = ${id}`
    expect(await rowsOf(pool, text)).toEqual([
      { name: `团队${id}`, note: '8', first_seen: id % 2 ? 10 : 20, plan: 'free' },
    ])
  }
  expect(await rowsOf(pool, 'SELECT id FROM events')).toHaveLength(8)
  expect(await rowsOf(pool, 'SELECT id FROM tasks WHERE team_id = 8')).toHaveLength(1)
  expect(await rowsOf(pool, 'SELECT * FROM account_names')).toEqual([{ name: '管理员' }])
  const plans = await shop.each((tx) => rowsOf(tx, 'SELECT * FROM plans ORDER BY name'))
  expect(plans.a).toHaveLength(2)
  for (const name of databases) expect(plans[name]).toEqual(plans.a)
  const named = (await tablesWith('name')).filter((table) => table.includes('.account'))
  expect(named.sort()).toEqual(['a.account_names', 'a.accounts'])
}

function historyCases(engine, openEmpty) {
  it.each([
    ['migrate', undefined],
    ['pool', { count: 2, by: 'modulo' }],
  ])('runs through %s, and builds a database that is added later', async (way, tableShards) => {
    const { open, tablesWith } = await openEmpty(['a', 'b', 'c'])
    const options = historyOptions(tableShards)
    const first = way === 'pool' ? ['a', 'b'] : ['a']
    const { shop, node } = open(first, undefined, options)
    for (const [at, text] of oldHistory(engine).entries())
      await ways[way](shop, text, String(at), engine)
    await node.start()
    await expectResult({ shop, tablesWith }, first)
    await expect(shop.migrate('ALTER TABLE tasks DROP COLUMN team_id')).rejects.toThrow(/placed by/)
    await node.stop()

    const grown = open(['a', 'b', 'c'], undefined, options)
    await grown.node.start()
    const result = await grown.shop.resharding.run({ databases: ['a', 'b', 'c'] })
    expect(result).toEqual({ status: 'committed' })
    await expectResult({ shop: grown.shop, tablesWith }, ['b', 'c'])
  })

  it('builds a new database beside one that Holdfast has not migrated', async () => {
    const { open, real, tablesWith } = await openEmpty()
    const options = historyOptions()
    for (const text of oldHistory(engine))
      for (const part of engine === 'postgres' ? [text] : text.split(';')) await real.a.query(part)
    const first = open(['a'], undefined, options).node
    await first.start().then(() => first.stop())
    const { shop, node } = open(['a', 'b'], undefined, options)
    for (const text of oldHistory(engine)) await shop.migrate(text, { database: 'b' })
    await node.start()
    expect(await shop.resharding.run({ databases: ['a', 'b'] })).toEqual({ status: 'committed' })
    await expectResult({ shop, tablesWith }, ['b'])
  })

  const users = 'CREATE TABLE users (id int PRIMARY KEY, friend int)'
  const eight = `INSERT INTO users (id) VALUES ${range(8).map((id) => `(${id})`)}`
  const onlyUsers = { tables: { users: 'id' }, broadcast: [] }

  it('refuses a start whose result would be wrong, until another migration repairs it', async () => {
    const { open } = await openEmpty()
    const start = () => open(undefined, undefined, onlyUsers).node.start()
    const { shop } = open(undefined, undefined, onlyUsers)
    const drop = `ALTER TABLE users DROP ${engine === 'postgres' ? 'CONSTRAINT' : 'FOREIGN KEY'}`
    await shop.migrate(`${users}; CREATE TABLE notes (id int PRIMARY KEY); ${eight};
      ALTER TABLE users ADD CONSTRAINT noted FOREIGN KEY (friend) REFERENCES notes (id)`)
    await expect(start()).rejects.toThrow(/users to the unsharded table notes would cross/)
    await shop.migrate(`${drop} noted; UPDATE users SET friend = 1;
      ALTER TABLE users ADD CONSTRAINT liked FOREIGN KEY (friend) REFERENCES users (id) ON DELETE SET NULL`)
    await expect(start()).rejects.toThrow(/cannot be moved to their shards.*another migration/s)
    await shop.migrate(`${drop} liked`)
    await start()
    expect(await rowsOf(shop.pool(), 'SELECT id FROM users WHERE friend = 1')).toHaveLength(8)
  })

  it('leaves tables alone that it has not created, and ends when rows are loaded', async () => {
    const { open, real, tablesWith } = await openEmpty()
    const { shop } = open(undefined, undefined, onlyUsers)
    for (const name of ['a', 'b'])
      await real[name].query('CREATE TABLE legacy (old int PRIMARY KEY)')
    await shop.migrate(`${users}; DROP TABLE legacy`)
    expect(await tablesWith('old')).toEqual(['b.legacy'])
    await real.b.query('INSERT INTO users (id) VALUES (1)')
    await shop.migrate('UPDATE users SET friend = 5')
    expect(await rowsOf(real.b, 'SELECT friend FROM users')).toEqual([{ friend: 5 }])
  })

  it('skips an applied id at a cost that does not grow with its statements', async () => {
    const { open } = await openEmpty()
    let sent = 0
    const counted = intercepted((_name, _text, send) => {
      sent += 1
      return send()
    })
    const { shop } = open(undefined, counted, onlyUsers)
    const costs: number[] = []
    for (const text of [users, `${eight}; COMMIT; UPDATE users SET friend = 1`]) {
      await shop.migrate(text, { id: text })
      const before = sent
      await shop.migrate(text, { id: text })
      costs.push(sent - before)
    }
    expect(costs[0]).toBeGreaterThan(0)
    expect(costs[1]).toBe(costs[0])
  })

  it('moves the rows once if the first start loses a commit', async () => {
    const { open } = await openEmpty()
    const { shop } = open(undefined, undefined, onlyUsers)
    await shop.migrate(`${users}; ${eight}`)
    let hasMoved = false
    const lossy = intercepted((name, text, send) => {
      hasMoved ||= /INSERT INTO .users/.test(text)
      return hasMoved && name === 'b' && text === 'COMMIT'
        ? Promise.reject(new Error('lost'))
        : send()
    })
    await expect(open(undefined, lossy, onlyUsers).node.start()).rejects.toThrow(/lost|map/)
    expect(await rowsOf(shop.pool(), 'SELECT id FROM users')).toHaveLength(8)
  })
}

for (const engine of ['postgres', 'mysql', 'mariadb'] as const) {
  engineSuiteWith(describe)(engine, `old migrations on empty shards of ${engine}`, () => {
    let server: Awaited<ReturnType<typeof startServer>>
    beforeAll(async () => {
      server = await startServer(engine)
    })
    afterAll(() => server?.stop())
    const openEmpty = (names?: string[]) => emptyShop(engine, server.url, names)
    historyCases(engine, openEmpty)
    resultCases(engine, openEmpty)
  })
}
