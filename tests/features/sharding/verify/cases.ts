/** `verify()` on data that was damaged past Holdfast. */
import { expect, it, vi } from 'vitest'
import { byHash, byList } from '../../../../src/api/data.ts'
import { dialects } from '../../../../src/features/sharding/database/dialects.ts'
import { connect, sql } from '../connect.mjs'
import type { Fixture } from '../fixture.ts'

const range = (count: number, from = 1) => Array.from({ length: count }, (_, at) => at + from)
const brief = (findings) =>
  findings.map(({ kind, table, databases, count, examples }) => [
    kind,
    table,
    String(databases),
    count,
    examples.toSorted(),
  ])

export function verifyCases(fixture: Fixture): void {
  const { engine } = fixture
  const isMysql = engine === 'mysql' || engine === 'mariadb'
  const placement = byList({ a: ['1', '3'], b: ['2', '4'] })

  async function open(schema: string[], options) {
    const databases = await fixture.databases(['a', 'b'], ...schema)
    const definition = { databases, placement, guard: false, ...options }
    const shop = fixture.open(definition)
    expect(await shop.verify()).toEqual([])
    return { ...databases, shop, definition }
  }
  const visits = 'CREATE TABLE visits (id int PRIMARY KEY, org int)'
  const plans = 'CREATE TABLE plans (id int, name varchar(9), price int, PRIMARY KEY (name, id))'

  it('finds misplaced rows and repeated ids on any page, and changes nothing', async () => {
    const { a, b, shop } = await open(
      [0, 1].map((at) => `CREATE TABLE visits_${at} (id int PRIMARY KEY, org int, day int)`),
      { tables: { visits: { key: 'org', tableShards: { count: 2, key: 'day', by: 'modulo' } } } },
    )
    await a.ask(`INSERT INTO visits_0 VALUES ${range(1_500).map((id) => `(${id}, 1, 0)`)}`)
    await b.ask(`INSERT INTO visits_1 VALUES ${range(400, 2_001).map((id) => `(${id}, 2, 1)`)}`)
    expect(await shop.verify()).toEqual([])

    await a.ask('INSERT INTO visits_0 VALUES (3001, 2, 0), (3002, 2, 0), (3003, 3, 7)')
    await a.ask('INSERT INTO visits_1 VALUES (64, 3, 1), (2400, 3, 1)')
    await b.ask(
      'INSERT INTO visits_0 VALUES (64, 4, 0), (1500, 4, 0), (3004, NULL, 0), (3005, 9, 0)',
    )
    const expected = [
      ['wrong-database', 'visits', 'a', 2, ['2']],
      ['wrong-table', 'visits', 'a', 1, ['7']],
      ['invalid-key', 'visits', 'b', 2, ['9', 'NULL']],
      ['duplicate', 'visits', 'a,b', 4, ['1500', '2400', '64']],
    ]
    expect(brief(await shop.verify())).toEqual(expected)
    expect(await a.ask('SELECT id FROM visits_0')).toHaveLength(1_503)
  })

  it('compares unique values as their indexes do', async () => {
    const exact = isMysql ? 'COLLATE utf8mb4_bin' : ''
    const indexes = {
      postgres: [
        '(lower(email)) WHERE gone IS NULL',
        '(org, nick)',
        '(nick, team) NULLS NOT DISTINCT WHERE team > 0',
      ],
      sqlite: [
        '(lower(email) /* ) */ DESC) WHERE (gone IS NULL)',
        '(org, nick)',
        '(nick COLLATE NOCASE, team)',
      ],
      mysql: ['((IF(gone IS NULL, lower(email), NULL)))', '(org, nick)', '(nick(2), team)'],
      mariadb: ['(live)', '(org, nick)', '(nick(2), team)'],
    }[engine]
    const { a, b, shop } = await open(
      [
        `CREATE TABLE users (id int PRIMARY KEY, org int, email varchar(40) ${exact}, gone int, nick varchar(9), team int
          ${engine === 'mariadb' ? ', live varchar(40) AS (IF(gone IS NULL, lower(email), NULL))' : ''})`,
        ...indexes.map((index, at) => `CREATE UNIQUE INDEX users_${at} ON users ${index}`),
      ],
      { tables: { users: 'org' } },
    )
    const insert = 'INSERT INTO users (id, org, email, gone, nick, team) VALUES'
    const [one, other] = { postgres: ['NULL', 'NULL'], sqlite: ["'ab'", "'AB'"] }[engine] ?? [
      "'ab1'",
      "'AB2'",
    ]
    await a.ask(
      `${insert} (1, 1, 'Ann''s@例子.cn', NULL, ${one}, 5), (2, 1, 'bob', 1, NULL, NULL), (3, 1, NULL, NULL, 'x', 1)`,
    )
    await b.ask(
      `${insert} (4, 2, 'ann''S@例子.cn', NULL, ${other}, 5), (5, 2, 'bob', NULL, NULL, NULL), (6, 2, NULL, NULL, 'x', 2)`,
    )
    expect(brief(await shop.verify()).sort()).toEqual(
      [
        ['duplicate', 'users', 'a,b', 1, ["ann's@例子.cn"]],
        ['duplicate', 'users', 'a,b', 1, [engine === 'postgres' ? 'NULL, 5' : 'ab, 5']],
      ].sort(),
    )
  })

  it('finds changed, missing and added rows of a broadcast table', async () => {
    const { b, shop } = await open([visits, plans], {
      tables: { visits: 'org' },
      broadcast: ['plans'],
    })
    await shop.broadcast((tx) =>
      sql(tx, `INSERT INTO plans VALUES ${range(300).map((id) => `(${id}, '基础', 1)`)}`),
    )
    expect(await shop.verify()).toEqual([])
    await b.ask('UPDATE plans SET price = NULL WHERE id = 64')
    await b.ask('DELETE FROM plans WHERE id = 300')
    await b.ask("INSERT INTO plans VALUES (0, 'free', 0)")
    expect(brief(await shop.verify())).toEqual([
      ['unequal-copies', 'plans', 'a,b', 3, ['free, 0', '基础, 300', '基础, 64']],
    ])
  })

  it.runIf(engine === 'sqlite')('reports a copy that stays behind its source', async () => {
    const { a, shop } = await open([visits, plans], {
      tables: { visits: 'org' },
      broadcast: ['plans'],
    })
    // As after a crash between the commits of a broadcast.
    await a.ask("INSERT INTO plans VALUES (1, 'basic', 0)")
    await a.ask("UPDATE holdfast_shard SET version = version + 1 WHERE scope LIKE '% broadcast'")
    expect(await shop.verify()).toMatchObject([
      { kind: 'unequal-copies', count: 1, problem: expect.stringMatching(/"b" lacks broadcasts/) },
    ])
  })

  /** Runs the work once, before the first statement of `b` that matches. */
  function interrupting(definition, pattern: RegExp, work: () => Promise<unknown>) {
    const { b } = definition.databases
    let isDue = false
    let hasRun = false
    // A page is chosen in one session, and read in the next.
    const session = async () => {
      if (isDue && !hasRun) {
        hasRun = true
        await work()
      }
      return b.session()
    }
    const dialect = dialects[b.dialect]
    const { run } = dialect
    const spy = vi.spyOn(dialect, 'run').mockImplementation((tx, statement) => {
      isDue ||= pattern.test(statement.text)
      return run(tx, statement)
    })
    fixture.defer(() => spy.mockRestore())
    const shop = fixture.open({
      ...definition,
      databases: { ...definition.databases, b: { ...b, session } },
    })
    return { shop, hasRun: () => hasRun }
  }

  it('reports no value that moves to another shard while it reads', async () => {
    const { a, b, definition } = await open([visits], { tables: { visits: 'org' } })
    await a.ask('INSERT INTO visits VALUES (1, 1)')
    const { shop, hasRun } = interrupting(definition, /holdfast_label/, async () => {
      await a.ask('DELETE FROM visits')
      await b.ask('INSERT INTO visits VALUES (1, 2)')
    })
    expect(await shop.verify()).toEqual([])
    expect(hasRun()).toBe(true)
  })

  it('reports no copy that a broadcast is just changing', async () => {
    const { shop } = await open([visits, plans], {
      tables: { visits: 'org' },
      broadcast: ['plans'],
    })
    await shop.broadcast((tx) => sql(tx, "INSERT INTO plans VALUES (1, 'basic', 0)"))
    let isDone = false
    const writing = (async () => {
      while (!isDone) {
        await shop.broadcast((tx) => sql(tx, 'UPDATE plans SET price = price + 1'))
        await new Promise(setImmediate)
      }
    })()
    try {
      for (const _ of range(4)) expect(await shop.verify()).toEqual([])
    } finally {
      isDone = true
      await writing
    }
  })

  it('fails for a database that is down, on its signal, and if rows move', async () => {
    const { a, b, definition, shop } = await open([visits], { tables: { visits: 'org' } })
    await a.ask('INSERT INTO visits VALUES (1, 1)')
    const down = { ...b, session: () => Promise.reject(new Error('no route')) }
    await expect(
      fixture.open({ ...definition, moverDatabases: { a, b: down } }).verify(),
    ).rejects.toMatchObject({
      code: 'unavailable',
      message: expect.stringMatching(/"b" is unavailable/),
    })
    const controller = new AbortController()
    const aborted = interrupting(definition, /holdfast_key/, async () => controller.abort())
    await expect(aborted.shop.verify({ signal: controller.signal })).rejects.toMatchObject({
      code: 'cancelled',
    })
    await b.ask('UPDATE holdfast_shard SET moving = 1')
    await expect(shop.verify()).rejects.toMatchObject({ code: 'busy' })
  })

  it.runIf(engine === 'sqlite')(
    'refuses during a resharding, also one that begins later',
    async () => {
      const { definition, shop } = await open([visits], {
        tables: { visits: 'org' },
        placement: byHash({ buckets: 4 }),
      })
      for (const org of range(8))
        await shop
          .shard(org)
          .transaction((tx) => sql(tx, `INSERT INTO visits VALUES (${org}, ${org})`))
      await shop.node.start()
      const late = interrupting(definition, /holdfast_key/, async () => {
        expect(await shop.resharding.run({ databases: ['b'] })).toMatchObject({
          status: 'committed',
        })
      })
      await expect(late.shop.verify()).rejects.toMatchObject({ code: 'busy' })
      expect(await shop.verify()).toEqual([])
    },
  )

  it.runIf(engine === 'postgres')('refuses to call rows clean that a policy hides', async () => {
    const { a, b, definition } = await open([visits], { tables: { visits: 'org' } })
    await a.ask("CREATE ROLE verifier LOGIN PASSWORD 'verifier' IN ROLE pg_read_all_data")
    await b.ask('INSERT INTO visits VALUES (1, 1)')
    await b.ask('ALTER TABLE visits ENABLE ROW LEVEL SECURITY')
    const bound = await connect(
      Object.assign(new URL(b.url), { username: 'verifier', password: 'verifier' }).href,
    )
    fixture.defer(bound.close)
    const databases = { a, b: bound }
    await expect(fixture.open({ ...definition, databases }).verify()).rejects.toThrow(
      /cannot read all rows of "b".*BYPASSRLS/,
    )
    expect(
      brief(await fixture.open({ ...definition, databases, moverDatabases: { a, b } }).verify()),
    ).toEqual([['wrong-database', 'visits', 'b', 1, ['1']]])
  })
}
