/** The guard against misplaced writes, and the checks at the start. */
import { expect, it, vi } from 'vitest'
import { byHash, byList, type ShardsOptions, shards } from '../../../../src/api/data.ts'
import { connect } from '../connect.mjs'
import type { Fixture } from '../fixture.ts'
import { countIn, inTurn, isMysql, numbers } from '../resharding/moving.ts'

const refused = (text: string) => ({ outcome: 'invalid', message: expect.stringContaining(text) })
const users = 'CREATE TABLE users (id INT PRIMARY KEY, age INT)'

function prepare(
  { open }: Fixture,
  options: Omit<ShardsOptions<unknown>, 'placement'> & Partial<ShardsOptions<unknown>>,
) {
  const shop = open({ placement: byHash({ buckets: 2 }), ...options })
  const events = vi.spyOn(shop.node.observer, 'event')
  return {
    ...shop,
    write: (key: number | string | string[], ...texts: string[]) =>
      shop.shard(key).transaction((tx) => inTurn(tx, texts)),
    warnings: () =>
      events.mock.calls
        .filter(([name]) => name.startsWith('shard') && name !== 'shardSchemaFlagged')
        .map((call) => JSON.stringify(call)),
  }
}

export function guardCases(fixture: Fixture): void {
  const { engine, databases } = fixture

  it('refuses writes to other keys and to broadcast tables, and leaves other callers alone', async () => {
    const { a } = await databases(
      ['a'],
      users,
      'CREATE TABLE plans (id INT PRIMARY KEY)',
      'CREATE TABLE posts (id INT PRIMARY KEY, user_id INT, parent INT, CONSTRAINT reply FOREIGN KEY (parent) REFERENCES posts (id))',
    )
    const options = {
      databases: { a },
      tables: { users: 'id', posts: 'user_id' },
      broadcast: ['plans'],
    }
    const { write, broadcast } = prepare(fixture, options)
    for (const id of [1, 11])
      await write(
        id,
        `INSERT INTO users VALUES (${id}, 0)`,
        `INSERT INTO posts VALUES (${id}, ${id}, NULL)`,
      )
    for (const [text = '', reason = 'a row of another shard key'] of [
      ['INSERT INTO users VALUES (2, 0)'],
      ['INSERT INTO posts VALUES (2, NULL, NULL)'],
      ['UPDATE users SET age = 1'],
      ['DELETE FROM users WHERE id = 1'],
      ['UPDATE users SET id = 3 WHERE id = 11', 'a changed shard key in users'],
      ['INSERT INTO plans VALUES (1)', 'only in broadcast()'],
      [
        engine === 'postgres'
          ? 'TRUNCATE users'
          : `INSERT ${engine === 'sqlite' ? 'OR' : ''} IGNORE INTO users VALUES (2, 0)`,
      ],
    ])
      await expect(write(11, text), text).rejects.toMatchObject(refused(reason))
    await expect(
      broadcast((tx) => inTurn(tx, ['INSERT INTO users VALUES (2, 0)'])),
    ).rejects.toMatchObject(refused('an insert by broadcast()'))
    await a.ask('INSERT INTO users VALUES (4, 0)')
    await write(1, 'INSERT INTO posts VALUES (2, 1, 1)')
    await a.ask('INSERT INTO users VALUES (5, 0)')
    await broadcast((tx) => inTurn(tx, ['INSERT INTO plans VALUES (1)']))
    await prepare(fixture, { ...options, guard: false }).write(1, 'INSERT INTO users VALUES (6, 0)')
    expect(await countIn(a, 'users WHERE age = 0')).toBe(5)
    if (engine === 'sqlite') return

    const reply = 'INSERT INTO posts VALUES (3, 1, 11)'
    await expect(write(1, reply)).rejects.toMatchObject(refused('a reference to another shard key'))
    await a.ask(`ALTER TABLE posts DROP ${isMysql(engine) ? 'FOREIGN KEY' : 'CONSTRAINT'} reply`)
    if (engine === 'postgres') await write(1, reply)
    await a.ask(
      `ALTER TABLE posts DROP COLUMN parent, ${isMysql(engine) ? 'MODIFY user_id' : 'ALTER user_id TYPE'} BIGINT`,
    )
    await write(1, 'INSERT INTO posts VALUES (4, 1)', 'UPDATE posts SET id = 5 WHERE id = 4')
    await a.ask('INSERT INTO posts VALUES (6, 2)')
    await expect(write(1, 'DELETE FROM posts')).rejects.toMatchObject(refused('another shard key'))
  })

  it('refuses a row in the wrong table shard, under each rule', async () => {
    const rules = {
      modulo: { key: 'id', by: 'modulo' },
      hashed: { key: 'id' },
      custom: { key: 'id', by: (id: number) => Number(id < 0) },
      implied: {},
    } as const
    const names = Object.keys(rules)
    const { a } = await databases(
      ['a'],
      ...names.flatMap((name) =>
        [0, 1].map((at) => `CREATE TABLE ${name}_${at} (id INT, user_id INT)`),
      ),
    )
    const tables = Object.fromEntries(
      Object.entries(rules).map(([name, rule]) => [
        name,
        { key: 'user_id', tableShards: { count: 2, ...rule } },
      ]),
    )
    const { write, shard, node } = prepare(fixture, { databases: { a }, tables })
    await node.start()
    const misplaced = refused('a row of another table shard')
    for (const name of names) {
      const right = shard(-7).table(name, -7)
      const wrong = `${name}_${right.endsWith('0') ? 1 : 0}`
      await expect(write(-7, `INSERT INTO ${wrong} VALUES (-7, -7)`), name).rejects.toMatchObject(
        misplaced,
      )
      await write(-7, `INSERT INTO ${right} VALUES (-7, -7)`)
      expect(await countIn(a, wrong)).toBe(0)
    }
    await expect(write(-7, 'UPDATE custom_1 SET id = 7')).rejects.toMatchObject(misplaced)
    const [stray, bulk] = [
      'INSERT INTO custom_0 VALUES (-1, 1)',
      `INSERT INTO custom_0 SELECT n, 1 FROM ${numbers(1_300)}`,
    ]
    await expect(write(1, stray, bulk)).rejects.toMatchObject(misplaced)
    await write(1, 'SAVEPOINT mine', stray, 'ROLLBACK TO SAVEPOINT mine')
  })

  it('tells of ids that repeat, of unique indexes, and of a database that was reset', async () => {
    const id = isMysql(engine)
      ? 'INT PRIMARY KEY AUTO_INCREMENT'
      : engine === 'sqlite'
        ? 'INTEGER PRIMARY KEY AUTOINCREMENT'
        : 'SERIAL PRIMARY KEY'
    const { a, b } = await databases(
      ['a', 'b'],
      `CREATE TABLE posts (id ${id}, user_id INT, slug INT UNIQUE, UNIQUE (user_id, id))`,
    )
    const options = { databases: { a, b }, tables: { posts: 'user_id' } }
    const repeats = /posts.id in .* generate the same ids/
    await expect(prepare(fixture, options).node.start()).rejects.toThrow(repeats)
    const { node, warnings, resharding, write } = prepare(fixture, { ...options, guard: false })
    await node.start()
    expect(warnings()).toEqual([expect.stringMatching(repeats)])
    expect(await resharding.run({ databases: ['a', 'b'] })).toEqual({
      status: 'rolled-back',
      reason: expect.stringMatching(repeats),
    })
    for (const { ask } of [a, b]) await ask('DROP TABLE holdfast_shard_bucket')
    await expect(write(1)).rejects.toMatchObject(refused('give the shards a new name'))
    await expect(prepare(fixture, options).node.start()).rejects.toThrow(
      'give the shards a new name',
    )
  })
}

export function guardInstallCases(fixture: Fixture): void {
  const { engine, databases, defer } = fixture
  const stray = 'INSERT INTO users VALUES (2, 0)'

  it('compares keys of text and dates exactly, also in partitions and after concurrent starts', async () => {
    const { a } = await databases(
      ['a'],
      `CREATE TABLE visits (name VARCHAR(20) ${isMysql(engine) ? 'COLLATE latin1_bin' : ''}, day DATE) ${engine === 'postgres' ? 'PARTITION BY RANGE (day)' : ''}`,
    )
    const [first, second] = [0, 1].map(() =>
      prepare(fixture, { databases: { a }, tables: { visits: ['name', 'day'] } }),
    )
    await Promise.all([first?.node.start(), second?.node.start()])
    expect([first?.warnings(), second?.warnings()]).toEqual([[], []])
    if (engine === 'postgres') await a.ask('CREATE TABLE later PARTITION OF visits DEFAULT')
    const insert = (name: string) =>
      first?.write(
        ["é'? returning $1", '2024-02-03'],
        `INSERT INTO visits VALUES ('${name}''? returning $1', '2024-02-03')`,
      )
    await insert('é')
    await expect(insert('É')).rejects.toMatchObject(refused('another shard key'))
  })

  it('lets a broadcast cascade, and warns of a copy that was written directly', async () => {
    const { a, b } = await databases(
      ['a', 'b'],
      'CREATE TABLE plans (id INT PRIMARY KEY, at TIMESTAMP DEFAULT CURRENT_TIMESTAMP)',
      'CREATE TABLE users (id INT, plan INT, FOREIGN KEY (plan) REFERENCES plans (id) ON DELETE SET NULL)',
    )
    const { write, broadcast, warnings } = prepare(fixture, {
      databases: { a, b },
      tables: { users: 'id' },
      broadcast: ['plans'],
      placement: byList({ a: ['1'], b: ['2'] }),
    })
    await broadcast((tx) => inTurn(tx, ['INSERT INTO plans (id) VALUES (1)']))
    await write(1, 'INSERT INTO users VALUES (1, 1)')
    await broadcast((tx) => inTurn(tx, ['DELETE FROM plans']))
    expect(warnings()).toEqual([])
    await b.ask('INSERT INTO plans (id) VALUES (2)')
    await broadcast(() => {})
    expect(warnings()).toEqual([expect.stringContaining('shardCopyDiffered')])
  })

  it('keeps two sets of shards in one database apart', async () => {
    const { a } = await databases(['a'], users, 'CREATE TABLE teams (id INT)')
    const { node, write } = prepare(fixture, { databases: { a }, tables: { users: 'id' } })
    const teams = shards(node, 'teams', {
      databases: { a },
      tables: { teams: 'id' },
      placement: byHash({ buckets: 1 }),
    })
    await node.start()
    await write(1, 'INSERT INTO teams VALUES (2)')
    await expect(write(1, stray)).rejects.toMatchObject(refused('in users'))
    await expect(
      teams.shard(1).transaction((tx) => inTurn(tx, ['DELETE FROM teams'])),
    ).rejects.toMatchObject(refused('in teams'))
  })

  if (engine === 'sqlite') return

  it('warns without the right to install, and installs later behind a lock', async () => {
    const { a } = await databases(['a'], users)
    const options = { databases: { a }, tables: { users: 'id' }, placement: byList({ a: ['1'] }) }
    await prepare(fixture, { ...options, guard: false }).node.start()
    async function warningsOf(database: typeof a): Promise<string> {
      const { node, warnings } = prepare(fixture, { ...options, databases: { a: database } })
      await node.start()
      return warnings().join()
    }
    expect(await warningsOf({ ...a, migrate: false })).toContain('migrate: false')
    const url = new URL(a.url)
    url.username = 'clerk'
    if (engine === 'postgres')
      await a.ask('CREATE ROLE clerk LOGIN IN ROLE pg_read_all_data, pg_write_all_data')
    else
      for (const text of ['CREATE USER', 'GRANT SELECT, INSERT, UPDATE, DELETE ON * TO'])
        await a.ask(`${text} clerk@'127.0.0.1'`)
    const clerk = await connect(url.href)
    defer(clerk.close)
    expect(await warningsOf(clerk)).toMatch(/the owner|grant TRIGGER|log_bin_trust/)
    const behindLock = () =>
      a.transaction(async (tx) => {
        await inTurn(tx, ['DELETE FROM users'])
        return warningsOf(a)
      })
    expect(await behindLock()).toContain('keeps trying')
    await expect
      .poll(() => warningsOf({ ...a, migrate: false }), { timeout: 60_000, interval: 500 })
      .toBe('')
    expect(await behindLock()).toBe('')
    await expect(
      prepare(fixture, { ...options, databases: { a: clerk } }).write(1, stray),
    ).rejects.toMatchObject(refused('another shard key'))
  })
}
