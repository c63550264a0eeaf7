/** Unique indexes of every kind that lack the shard key. Each statement must end as it does in one database. */
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, it, onTestFinished, vi } from 'vitest'
import { shards } from '../../../../src/api/data.ts'
import { factsText, selectFacts } from '../../../../src/features/sharding/query/catalog-facts.ts'
import { logicalCatalog } from '../../../../src/features/sharding/query/logical-catalog.ts'
import { isCheckedByPool } from '../../../../src/features/sharding/routing/writes/unique/indexes.ts'
import { type PoolFixture, range, rowsOf } from './fixture.ts'

/** `ok` or `duplicate`, the SQL, and its values. `:a` and `:b` are tenants of the two databases. */
type Step = readonly [outcome: 'ok' | 'duplicate', text: string, values?: unknown[]]

let tableCount = 0

/** Creates a sharded table in the fixture's databases and in the twin. In SQL, `@t` is its name. */
async function createTable(
  fixture: PoolFixture,
  columns: string,
  more: string[] = [],
  options = {},
) {
  const { twin, real, node, definition, run } = fixture
  const name = `members${++tableCount}`
  const charset = fixture.engine === 'postgres' ? '' : 'CHARACTER SET utf8mb4'
  const ddl = [
    `CREATE TABLE @t (id int PRIMARY KEY, org int NOT NULL, ${columns}) ${charset}`,
    ...more,
  ]
  for (const database of [twin, real.a, real.b])
    for (const text of ddl) await database.query(text.replaceAll('@t', name))
  const shop = shards(node, name, {
    ...definition,
    tables: { [name]: 'org' },
    broadcast: [],
    ...JSON.parse(JSON.stringify(options).replaceAll('@t', name)),
  })
  const pool = shop.pool({ acrossShards: 'atomic' })
  const fill = (text: string) =>
    text
      .replaceAll('@t', name)
      .replace(/(?<!:):([ab])\b/g, (_, database) => fixture.usersIn[database][0])

  async function play(steps: readonly Step[]) {
    for (const [outcome, text, values] of steps) {
      const attempt = (client) =>
        run(client, fill(text), values).then(
          ({ count }) => ({ count }),
          ({ code, message, detail, constraint }) =>
            fixture.engine === 'postgres'
              ? { code, message, detail, constraint }
              : { code, message: code === 'ER_DUP_ENTRY' || message },
        )
      const expected = await attempt(twin)
      expect(expected.code ?? 'ok', `${text} ${expected.message}`).toMatch(
        outcome === 'ok' ? 'ok' : /23505|ER_DUP_ENTRY/,
      )
      expect(await attempt(pool), text).toEqual(expected)
    }
    const all = `SELECT * FROM ${name} ORDER BY id`
    expect(await rowsOf(pool, all)).toEqual(await rowsOf(twin, all))
  }
  return { name, pool, fill, play }
}

/** Collects the queries that ask the database `b` for unique values. */
function watchLookups({ real: { b } }: PoolFixture): { text: string; values: unknown[] }[] {
  const lookups = []
  function watch(connection) {
    const { query } = connection
    if (vi.isMockFunction(query)) return
    const spy = vi.spyOn(connection, 'query').mockImplementation((sql, ...rest) => {
      const text = String(sql.text ?? sql.sql ?? sql)
      if (text.includes('holdfast_kind')) lookups.push({ text, values: sql.values ?? rest[0] })
      return query.call(connection, sql, ...rest)
    })
    onTestFinished(() => spy.mockRestore())
  }
  b.on('acquire', watch)
  onTestFinished(() => void b.off('acquire', watch))
  return lookups
}

export function uniqueIndexCases(fixture: PoolFixture): void {
  const { engine } = fixture
  const isPostgres = engine === 'postgres'
  const onId = isPostgres ? 'ON CONFLICT (id) DO UPDATE SET' : 'ON DUPLICATE KEY UPDATE'
  const proposed = (column: string) => (isPostgres ? `excluded.${column}` : `VALUES(${column})`)
  const exact = isPostgres ? '' : 'COLLATE utf8mb4_bin'
  const insert = 'INSERT INTO @t (id, org, email) VALUES'

  it.runIf(engine !== 'mariadb')('checks an index on an expression', async () => {
    const { play } = await createTable(fixture, `email varchar(40) ${exact}, text int`, [
      'CREATE UNIQUE INDEX @t_email ON @t ((lower(email)))',
    ])
    await play([
      ['ok', `${insert} (1, :a, 'Ann@例子.cn'), (2, :b, NULL), (3, :a, NULL)`],
      ['duplicate', `${insert} (4, :b, ?)`, ['ANN@例子.cn']],
      ['duplicate', `${insert} (4, :a, concat('B', 'ob')), (5, :b, 'bob')`],
      ['duplicate', 'UPDATE @t SET email = ? WHERE id = 2', ['ann@例子.CN']],
      ['duplicate', "UPDATE @t SET email = 'same' WHERE email IS NULL"],
      ['ok', 'UPDATE @t SET email = upper(email)'],
      [
        'duplicate',
        `${insert} (2, :b, 'Ann') ${onId} email = concat(${proposed('email')}, '@例子.cn')`,
      ],
      ['ok', `${insert} (2, :b, 'Bob'), (6, :a, 'Cy') ${onId} email = ${proposed('email')}`],
      ['duplicate', `${insert} (7, :b, 'x'), (3, :a, 'y') ${onId} email = 'BOB'`],
    ])
  })

  it('checks an index on a generated column, with constant defaults', async () => {
    const live = `(CASE WHEN state = '在用?' THEN lower(email) END) STORED`
    const { play } = await createTable(
      fixture,
      `email varchar(40) ${exact}, state varchar(9) DEFAULT '在用?', realm int DEFAULT 7,
       live varchar(40) ${exact} GENERATED ALWAYS AS ${live}, UNIQUE (realm, live)`,
    )
    const gone = "INSERT INTO @t (id, org, email, state) VALUES (2, :b, 'ANN', '注销')"
    await play([
      ['ok', `${insert} (1, :a, 'ann')`],
      ['duplicate', `${insert} (2, :b, 'ANN')`],
      ['ok', gone],
      ['duplicate', 'UPDATE @t SET state = DEFAULT WHERE id = 2'],
      ['duplicate', `${insert} (2, :b, 'x') ${onId} state = ${proposed('state')}`],
      ['ok', 'UPDATE @t SET state = ?, realm = realm + 1 WHERE id = 2', ['在用?']],
      ['duplicate', 'UPDATE @t SET realm = 7.2 WHERE org = :b'],
    ])
  })

  it('checks values that an INSERT takes from queries', async () => {
    const { play } = await createTable(
      fixture,
      'email varchar(9), n int DEFAULT 1, UNIQUE (email, n)',
    )
    const select = 'INSERT INTO @t (id, org, email) SELECT'
    const read =
      "(SELECT * FROM (SELECT concat(email, '!') FROM @t WHERE org = :b AND id = ?) AS old)"
    const absent = `${isPostgres ? '' : 'FROM DUAL'} WHERE NOT EXISTS (SELECT 1 FROM @t WHERE org = :b AND id = ?)`
    await play([
      ['ok', `${insert} (1, :a, 'ann!'), (2, :b, 'ann'), (3, :b, 'bob')`],
      ['duplicate', `${select} id + 10, org, concat(email, '!') FROM @t WHERE org = :b`],
      ['duplicate', `${insert} (4, :b, ${read})`, [2]],
      ['ok', `${insert} (4, :b, ${read})`, [3]],
      ['duplicate', `${select} ?, :b, ? ${absent}`, [5, 'ann!', 5]],
      ['ok', `${select} ?, :b, ? ${absent}`, [4, 'ann!', 4]],
      ['ok', "INSERT INTO @t SELECT 7, :b, 'ann!', 7"],
    ])
  })

  it.runIf(isPostgres)('checks a partial index, also for a row that only enters it', async () => {
    const { play, pool, fill } = await createTable(fixture, 'email text, deleted_at date, n int', [
      'CREATE UNIQUE INDEX @t_email ON @t (email) WHERE deleted_at IS NULL',
      'CREATE UNIQUE INDEX @t_share ON @t ((100 / n)) WHERE n <> 0',
    ])
    const live = 'ON CONFLICT (email) WHERE deleted_at IS NULL DO'
    await play([
      ['ok', `${insert} (1, :a, 'ann')`],
      ['duplicate', `${insert} (2, :b, 'ann')`],
      ['ok', "INSERT INTO @t VALUES (2, :b, 'ann', '2024-01-01', 0)"],
      ['duplicate', 'UPDATE @t SET deleted_at = NULL WHERE id = 2'],
      ['duplicate', 'UPDATE @t SET (n, deleted_at) = ((1 + 1), ?) WHERE id = 2', [null]],
      ['duplicate', "UPDATE @t SET (email, deleted_at) = ROW('ann', DEFAULT) WHERE id = 2"],
      ['duplicate', `${insert} (2, :b, 'x') ${onId} (deleted_at, n) = (excluded.deleted_at, 3)`],
      ['ok', `${insert} (2, :b, 'x') ${onId} deleted_at = NULL WHERE @t.n > 0`],
      ['ok', `${insert} (3, :b, 'ann') ${live} UPDATE SET n = 51`],
      ['ok', `INSERT INTO @t VALUES (3, :b, 'ann', '2024-01-01') ${live} NOTHING`],
      ['duplicate', 'UPDATE @t SET n = (SELECT 60) WHERE id = 3'],
      ['ok', "UPDATE @t SET deleted_at = '2024-02-02' WHERE id = 1"],
      ['ok', 'UPDATE @t SET deleted_at = NULL WHERE id = 2'],
    ])
    await expect(
      pool.query(fill(`${insert} (8, :a, 'ann'), (9, :a, 'x') ${live} NOTHING`)),
    ).rejects.toThrow(/conflicts on email with a row that has another shard key/)
  })

  it.runIf(isPostgres)('checks NULLS NOT DISTINCT, and a collation of the index', async () => {
    const { play } = await createTable(fixture, 'email text, code char(3), flag boolean', [
      "CREATE COLLATION @t_ci (provider = icu, locale = 'und-u-ks-level2', deterministic = false)",
      'CREATE UNIQUE INDEX @t_email ON @t (email COLLATE @t_ci)',
      'CREATE UNIQUE INDEX @t_code ON @t (code, flag) NULLS NOT DISTINCT',
    ])
    await play([
      ['ok', `${insert} (1, :a, 'ann')`],
      ['duplicate', `${insert} (2, :b, 'bob')`],
      ['duplicate', "INSERT INTO @t VALUES (2, :b, 'ANN', 'abc')"],
      ['duplicate', "INSERT INTO @t VALUES (2, :a, 'b', NULL, true), (3, :b, 'c', NULL, true)"],
      ['ok', "INSERT INTO @t VALUES (2, :b, 'bob', 'abc')"],
      ['duplicate', 'UPDATE @t SET code = NULL WHERE id = 2'],
    ])
  })

  it.runIf(isPostgres)('checks the rows without a parent if their nulls are equal', async () => {
    const { play } = await createTable(
      fixture,
      'email text, parent int REFERENCES @t, UNIQUE NULLS NOT DISTINCT (parent, email)',
    )
    await play([
      ['ok', `${insert} (1, :a, 'ann'), (2, :b, 'bob')`],
      ['duplicate', `${insert} (3, :b, 'ann')`],
      ['ok', "INSERT INTO @t VALUES (3, :b, 'ann', 2)"],
      ['duplicate', 'UPDATE @t SET parent = NULL WHERE id = 3'],
    ])
  })

  it.runIf(isPostgres)('lets rows swap their values under a deferrable constraint', async () => {
    const { play, pool, fill } = await createTable(
      fixture,
      'email text UNIQUE DEFERRABLE INITIALLY DEFERRED',
      [],
      { accept: ['unique-index:@t.email'] },
    )
    await play([
      ['ok', `${insert} (1, :a, 'ann'), (2, :b, 'bob')`],
      ['duplicate', `${insert} (3, :b, 'ann')`],
      ['ok', "UPDATE @t SET email = CASE id WHEN 1 THEN 'bob' ELSE 'ann' END"],
    ])
    const rename = (id: number, email: string) =>
      fill(`UPDATE @t SET email = '${email}' WHERE id = ${id}`)
    await fixture.withConnection(pool, async (client) => {
      for (const text of ['BEGIN', rename(1, 'ann'), rename(2, 'bob'), 'COMMIT'])
        await client.query(text)
    })
    expect(await rowsOf(pool, fill('SELECT email FROM @t WHERE id = 1'))).toEqual([
      { email: 'ann' },
    ])
  })

  it.runIf(!isPostgres)('checks a prefix, bits, and what the collation finds equal', async () => {
    const { play } = await createTable(
      fixture,
      `email varchar(40), name varchar(9) CHARACTER SET gbk, deleted bit(1) DEFAULT b'0', token varbinary(9),
       UNIQUE (email(3)), UNIQUE (name, deleted), UNIQUE (token(2))`,
    )
    const named = 'INSERT INTO @t (id, org, name) VALUES'
    await play([
      ['ok', `${insert} (1, :a, '张_三丰'), (2, :b, '张小三'), (3, :a, 'é')`],
      ['duplicate', `${insert} (4, :b, '张_三')`],
      ['duplicate', `${insert} (4, :b, 'E')`],
      ['duplicate', `${insert} (4, :a, 'abcd'), (5, :b, 'ÁBCe')`],
      ['duplicate', "UPDATE @t SET email = '张小三十' WHERE id = 1"],
      ['ok', `${named} (6, :a, '李四')`],
      ['duplicate', `${named} (7, :b, ?)`, ['李四']],
      ['ok', "INSERT INTO @t (id, org, name, deleted) VALUES (7, :b, '李四', true)"],
      ['duplicate', 'UPDATE @t SET deleted = ? WHERE id = 7', [Buffer.from([0])]],
      ['ok', 'UPDATE @t SET token = ? WHERE id = 1', [Buffer.from([255, 0, 1])]],
      ['duplicate', 'UPDATE @t SET token = ? WHERE id = 2', [Buffer.from([255, 0, 2])]],
    ])
  })

  it.runIf(!isPostgres)(
    'checks prepared statements, and columns of several collations',
    async () => {
      const { pool, fill } = await createTable(
        fixture,
        `name varchar(9) COLLATE utf8mb4_general_ci, code varchar(9) CHARACTER SET ascii, n int, day date,
       label varchar(40) AS (concat(name, '?', code, n, day)) VIRTUAL, UNIQUE (label), UNIQUE (n, day)`,
      )
      const add = (org: string, ...values) =>
        pool.execute(
          fill(`INSERT INTO @t (id, org, name, code, n, day) VALUES (?, ${org}, ?, ?, ?, ?)`),
          values,
        )
      const duplicate = { code: 'ER_DUP_ENTRY' }
      await add(':a', 1, '王', 'x1', 1, '2024-01-01')
      await expect(add(':b', 2, '王', 'X', 11, '2024-01-01')).rejects.toMatchObject(duplicate)
      await expect(add(':b', 2, '李', 'x', 1, new Date(2024, 0, 1))).rejects.toMatchObject(
        duplicate,
      )
      await add(':b', 2, '李', 'x', 11, '2024-01-01')
      await expect(
        pool.execute(fill('UPDATE @t SET name = ? WHERE id = ?'), ['王', 2]),
      ).rejects.toMatchObject(duplicate)
    },
  )

  it.runIf(engine === 'mysql')(
    'checks functional indexes on JSON and on large numbers',
    async () => {
      const { play } = await createTable(fixture, 'doc json, n bigint', [
        'CREATE UNIQUE INDEX by_phone ON @t ((CAST(doc ->> \'$."电话"\' AS char(20)) COLLATE utf8mb4_bin))',
        'CREATE UNIQUE INDEX by_next ON @t ((n + 1))',
      ])
      const add = 'INSERT INTO @t VALUES (?, :b, ?, ?)'
      await play([
        ['ok', `INSERT INTO @t VALUES (1, :a, '{"电话": "110"}', 9007199254740992)`],
        ['duplicate', add, [2, '{"电话": "110", "x": 1}', null]],
        ['duplicate', add, [2, '{}', '9007199254740992']],
        ['ok', add, [2, '{}', '9007199254740991']],
        ['duplicate', `UPDATE @t SET doc = JSON_SET(doc, '$."电话"', '110') WHERE id = 2`],
        ['duplicate', `INSERT INTO @t VALUES (2, :b, '{}', 1) AS new ${onId} n = @t.n + new.n`],
      ])
    },
  )

  it('accepts equal defaults that a trigger replaces, and says that it cannot check them', async () => {
    const { play, name } = await createTable(
      fixture,
      "code varchar(9) DEFAULT '' UNIQUE, email varchar(9) UNIQUE",
      isPostgres
        ? [
            "CREATE FUNCTION @t_code() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.code := NEW.id; RETURN NEW; END'",
            'CREATE TRIGGER code BEFORE INSERT ON @t FOR EACH ROW EXECUTE FUNCTION @t_code()',
          ]
        : ['CREATE TRIGGER @t_code BEFORE INSERT ON @t FOR EACH ROW SET NEW.code = NEW.id'],
      { accept: ['unique-index:@t.code'] },
    )
    await play([['ok', 'INSERT INTO @t (id, org) VALUES (1, :a), (2, :b)']])
    const dialect = isPostgres ? 'postgres' : 'mysql'
    const facts = await rowsOf(
      fixture.real.a,
      selectFacts({ dialect: { name: dialect } }, [name]).text,
    )
    const definition = {
      logicalTables: new Map([[name, ['org']]]),
      tableShards: new Map(),
      broadcast: [],
    }
    const { uniqueIndexes } = logicalCatalog(definition, dialect, [JSON.parse(factsText(facts))])
    expect(
      uniqueIndexes
        .get(name)
        .filter(isCheckedByPool)
        .map(({ elements }) => elements[0].column),
    ).toEqual(['email'])
  })

  it('finds a duplicate among more rows than one query takes', async () => {
    const { play } = await createTable(
      fixture,
      'n int, twice int GENERATED ALWAYS AS (2 * n) STORED, UNIQUE (twice)',
    )
    const rows = (from: number, last: string) =>
      `INSERT INTO @t (id, org, n) VALUES ${range(600, from).map((id) => `(${id}, :a, ${id})`)}, ${last}`
    await play([
      ['duplicate', rows(1, '(0, :b, 1)')],
      ['ok', rows(1, '(0, :b, 1600)')],
      ['duplicate', 'UPDATE @t SET n = n + 1000 WHERE org = :a'],
      ['ok', 'UPDATE @t SET n = n + 2000 WHERE org = :a'],
    ])
  })

  const folded = isPostgres ? 'COLLATE folded' : 'COLLATE utf8mb4_unicode_ci'
  const createFolded = isPostgres
    ? [
        "CREATE COLLATION IF NOT EXISTS folded (provider = icu, locale = 'und-u-ks-level1', deterministic = false)",
        `ALTER TABLE @t ALTER email TYPE varchar(40) ${folded}`,
      ]
    : [`ALTER TABLE @t MODIFY email varchar(40) ${folded}`]
  const outcomeOf = (write: Promise<unknown>) =>
    write.then(
      () => 'ok',
      ({ code, message }) =>
        ({
          23505: 'duplicate',
          ER_DUP_ENTRY: 'duplicate',
          '40P01': 'deadlock',
          ER_LOCK_DEADLOCK: 'deadlock',
        })[code] ?? message,
    )

  it('locks a value until its transaction ends, as its collation compares it', async () => {
    const { pool, fill } = await createTable(fixture, 'email varchar(40) UNIQUE', createFolded)
    await pool.query(fill(`${insert} (1, :a, NULL), (2, :b, NULL)`))
    const bulk = `${insert} ${range(6_000, 100).map((id) => `(${id}, :a, 'user${id}')`)}`
    const inSnapshot = [
      'BEGIN',
      ...(isPostgres ? ['SET TRANSACTION ISOLATION LEVEL REPEATABLE READ'] : []),
      'SELECT id FROM @t WHERE org = :a',
    ]
    const races: [held: string, end: string, second: string[], expected: string][] = [
      [`${insert} (3, :a, 'Zoë')`, 'COMMIT', [`${insert} (4, :b, 'ZOE')`], 'duplicate'],
      [`${insert} (4, :a, 'bob')`, 'ROLLBACK', [`${insert} (5, :b, 'bob')`], 'ok'],
      [
        "UPDATE @t SET email = 'cy' WHERE id = 2",
        'COMMIT',
        ["UPDATE @t SET email = 'CY' WHERE id = 1"],
        'duplicate',
      ],
      [
        `${insert} (6, :a, 'di')`,
        'COMMIT',
        [...inSnapshot, `${insert} (7, :b, 'di')`],
        'duplicate',
      ],
      [`${insert} (7, :b, 'user6050')`, 'COMMIT', [bulk], 'duplicate'],
      ["UPDATE @t SET email = 'ed' WHERE id = 7", 'COMMIT', [], 'ok'],
      [bulk, 'COMMIT', [`${insert} (8, :b, 'USER6099')`], 'duplicate'],
    ]
    for (const [at, [held, end, second, expected]] of races.entries()) {
      await fixture.withConnection(pool, async (first) => {
        await first.query('BEGIN')
        await first.query(fill(held))
        if (held !== bulk) await pool.query(fill(`${insert} (${20 + at}, :b, 'other${at}')`))
        const waiting = fixture.withConnection(pool, async (other) => {
          for (const text of second) await other.query(fill(text))
        })
        const outcome = outcomeOf(waiting)
        // Without the lock, the second write ends in this time.
        await Promise.race([outcome, sleep(300)])
        await first.query(end)
        expect(await outcome, held.slice(0, 60)).toBe(expected)
      })
    }
  })

  it('stores a value once for more writers than connections, and ends their deadlocks', async () => {
    const { pool, fill } = await createTable(fixture, 'email varchar(40) UNIQUE')
    const add = (to, id: number, email: string) =>
      outcomeOf(to.query(fill(`${insert} (${id}, ${id % 2 ? ':a' : ':b'}, '${email}')`)))
    const outcomes = await Promise.all(range(40).map((id) => add(pool, id, `user${id % 5}`)))
    expect(outcomes.sort()).toEqual([...Array(35).fill('duplicate'), ...Array(5).fill('ok')])

    await fixture.withConnection(pool, (one) =>
      fixture.withConnection(pool, async (other) => {
        for (const connection of [one, other]) await connection.query('BEGIN')
        await add(one, 101, 'x')
        await add(other, 102, 'y')
        const crossed = [
          add(one, 103, 'y').finally(() => one.query('ROLLBACK')),
          add(other, 104, 'x').finally(() => other.query('ROLLBACK')),
        ]
        expect(await Promise.all(crossed)).toContain('deadlock')
      }),
    )
  })

  it('looks each value up in its index', async () => {
    const indexes = {
      postgres: ['(lower(email)) WHERE n > 0', '(email, n) NULLS NOT DISTINCT'],
      mysql: ['((lower(email)))', '((n + 1), (upper(email)))', '(email(6))'],
      mariadb: ['(email(6))'],
    }[engine].concat('(n)', '(email)')
    const { name, pool, fill } = await createTable(
      fixture,
      'email varchar(40), n bigint',
      indexes.map((index, at) => `CREATE UNIQUE INDEX @t_${at} ON @t ${index}`),
    )
    const { b } = fixture.real
    await b.query(
      fill(`INSERT INTO @t VALUES ${range(3_000).map((n) => `(${n}, :b, '${n}@x', ${n})`)}`),
    )
    await b.query(`ANALYZE ${isPostgres ? '' : 'TABLE'} ${name}`)
    const lookups = watchLookups(fixture)
    const rows = 'INSERT INTO @t VALUES (-1, :a, ?, ?), (-2, :a, ?, ?)'
    await fixture.run(pool, fill(rows), ['Ann@example.com', 5_000, 'B', '5001'])
    const sent = [...lookups]
    expect(sent.length).toBeGreaterThanOrEqual(indexes.length)
    for (const { text, values } of sent) {
      const plan = JSON.stringify(await rowsOf(b, `EXPLAIN ${text}`, values))
      expect(plan, text).not.toMatch(/Seq Scan|"type":"(ALL|index)"/)
    }
  })

  it('asks no other database for a generated id, or for a row that leaves an index', async () => {
    const { play } = await createTable(
      fixture,
      `token char(4), n int, email varchar(9), live varchar(9) GENERATED ALWAYS AS (CASE WHEN n > 0 THEN email END) STORED,
       UNIQUE (token, n), UNIQUE (live)`,
      [],
      { generatedIds: ['@t.id', '@t.token'] },
    )
    await play([['ok', "INSERT INTO @t (id, org, n, email) VALUES (9, :a, 1, 'ann')"]])
    const lookups = watchLookups(fixture)
    const add = 'INSERT INTO @t (id, org, token, n) VALUES'
    await play([
      ['ok', `${add} (1, :a, 'aaaa', 1)`],
      ['ok', `${add} (1, :a, 'bbbb', 1) ${onId} token = 'cccc'`],
      ['ok', "UPDATE @t SET token = 'dddd' WHERE org = :a AND id = 1"],
      ['ok', 'UPDATE @t SET n = 0 WHERE org = :a AND id = 9'],
    ])
    expect(lookups).toEqual([])
    await play([['ok', 'UPDATE @t SET n = 1 WHERE org = :a AND id = 9']])
    expect(lookups).not.toEqual([])
  })
}
