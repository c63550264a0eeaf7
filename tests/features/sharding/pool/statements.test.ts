/** What a session concludes from a text or an error, before and after routing. */
import { describe, expect, it } from 'vitest'
import { UnavailableError } from '../../../../src/core/errors/errors.ts'
import { isConnectionLost, toLogicalError } from '../../../../src/features/sharding/pool/errors.ts'
import { factsOf, findOwnTable } from '../../../../src/features/sharding/pool/statement-facts.ts'
import { watchTables } from '../../../../src/features/sharding/routing/stored-tables.ts'
import { loadParser } from '../../../../src/features/sharding/sql/syntax/parser.ts'
import { createRouter } from '../plans/planner.ts'
import { failure, manualNode } from '../plans/scripted.ts'

const parse = { postgres: await loadParser('postgres'), mysql: await loadParser('mysql') }
/** A copy, because the facts of a statement are cached. */
const facts = (sql: string, dialect = 'postgres') => factsOf({ ...parse[dialect](sql)[0] })
const { set } = createRouter('postgres', {}).router

describe('the facts of a statement', () => {
  it.each(
    Object.entries({
      'session lock': `pg_advisory_lock pg_try_advisory_lock pg_advisory_unlock pg_advisory_lock_shared pg_advisory_unlock_all
        get_lock release_lock release_all_locks is_free_lock is_used_lock`,
      'transaction lock': 'pg_advisory_xact_lock pg_try_advisory_xact_lock_shared',
      'last value': 'currval lastval last_insert_id',
      'next value': 'nextval',
      setting: 'set_config',
      notification: 'pg_notify',
    }),
  )('knows the functions with the effect %s by their whole names', (effect, names) => {
    for (const name of names.split(/\s+/)) {
      expect(facts(`SELECT ${name}(1)`), name).toMatchObject({ effect, isOnlyOutput: true })
      expect(facts(`SELECT my_${name}(1), ${name}_2(1)`).effect, name).toBeUndefined()
    }
  })

  it.each(
    'found_rows row_count setval setseed pg_export_snapshot pg_cancel_backend pg_terminate_backend'.split(
      ' ',
    ),
  )('refuses %s', (name) => {
    expect(() => facts(`SELECT ${name}(1)`)).toThrow(`${name}() applies to one real connection`)
    expect(facts(`SELECT my_${name}(1), ${name}_2(1)`).effect).toBeUndefined()
  })

  it.each([
    ['SELECT 1 FROM a JOIN b ON true', { tables: ['a', 'b'], isWrite: false, valueCount: 0 }],
    ['WITH t AS (SELECT 1), u AS (SELECT 1) SELECT 1 FROM t, a', { tables: ['a'] }],
    ['WITH t AS (SELECT 1 FROM t) SELECT 1 FROM t, s.t', { tables: ['t', 't'] }],
    ['SELECT $3, $1 FROM a FOR SHARE', { isWrite: true, valueCount: 3 }],
    ['WITH t AS (DELETE FROM a) SELECT 1', { tables: ['a'], isWrite: true }],
    ["SELECT nextval('s'), pg_notify('a', 'b') FROM a", { effect: undefined }],
    ['SELECT lastval() FROM a', { effect: 'last value' }],
    ['SELECT get_lock(1), 1', { effect: 'session lock', isOnlyOutput: false }],
    ["SELECT set_config('lock_timeout', '1', true)", { effect: 'setting' }],
    [
      "SELECT set_config('lock_timeout', '1', true), pg_advisory_xact_lock(1)",
      { effect: 'transaction lock' },
    ],
  ])('describes %s', (sql, expected) => expect(facts(sql)).toMatchObject(expected))

  it.each([
    "SELECT set_config('lock_timeout', '1', false), pg_advisory_lock(1)",
    "SELECT set_config('role', '1', true), pg_advisory_lock(1)",
    "SELECT pg_notify('lock_timeout', '1', true), pg_advisory_lock(1)",
    "SELECT set_config('lock_timeout', '1', true), nextval('s')",
    'SELECT get_lock(1) FROM a',
  ])('refuses %s', (sql) => expect(() => facts(sql)).toThrow(/\w\(\) depends on its connection/))

  it('tells an assignment to a variable from its use', () => {
    for (const sql of ['SELECT @n:=1', 'SELECT @n  := 1', 'SELECT 1 INTO @n'])
      expect(() => facts(sql, 'mysql'), sql).toThrow('would stay in one database')
    expect(facts("SELECT @n, ':=' FROM a GROUP BY 1 WITH ROLLUP", 'mysql').isWrite).toBe(false)
  })
})

describe("Holdfast's own statements", () => {
  it.each(
    Object.entries({
      ' SELECT 1 FROM  holdfast_job': 'holdfast_job',
      'SELECT 1 FROM app.holdfast_job WHERE users = 1': 'holdfast_job',
      'WITH t AS (SELECT 1) SELECT orders FROM "my app".holdfast_job': 'holdfast_job',
      "SELECT 1 FROM holdfast_job /* update */ WHERE a = 'it\\'s; update' -- update":
        'holdfast_job',
      'SELECT 1 FROM holdfast_job FOR SHARE': 'holdfast_job writes',
      'SELECT holdfast_add(1)': 'holdfast_add writes',
      'SELECT 1 FROM holdfast_job WHERE holdfast_add(1)': 'holdfast_job writes',
      'CALL holdfast_add (1)': 'holdfast_add writes',
      'UPDATE holdfast_answer SET users = 1': 'holdfast_answer writes follows',
      'DELETE FROM holdfast_effects': 'holdfast_effects writes follows',
      'INSERT INTO holdfast_inbox (users) VALUES (1)': 'holdfast_inbox writes follows',
      'INSERT INTO holdfast_inbox_old VALUES (users)': 'holdfast_inbox_old writes',
      'DO $holdfast$ BEGIN END $holdfast$': 'schema writes',
      "DO 'DECLARE saved text; BEGIN END'": 'lock follows',
      "SELECT 1 AS locked WHERE current_setting('holdfast.row') = ''": 'lock follows',
      'SELECT pg_terminate_backend(pid) AS ended FROM pg_locks': 'lock follows',
      "SELECT 1; DO 'DECLARE saved text'": '',
      "SELECT 'from holdfast_job' /* from holdfast_job */ -- from holdfast_job": '',
      'SELECT 1 FROM holdfast_app.notes': '',
      'SELECT 1 FROM holdfast_job; SELECT 2': '',
      'EXPLAIN SELECT 1 FROM holdfast_job': '',
      'SELECT 1 FROM holdfast_job, Users': '',
      'SELECT 1 FROM holdfast_job\nJOIN events_1 ON true': '',
      'DELETE FROM holdfast_job WHERE id IN (SELECT id FROM products)': '',
    }),
  )('%s', (text, expected) => {
    const { name, isWrite, followsKey } = findOwnTable(set, text) ?? {}
    expect([name, isWrite && 'writes', followsKey && 'follows'].filter(Boolean).join(' ')).toBe(
      expected,
    )
  })
})

describe('errors', () => {
  const ofPostgres = (code: string, severity = 'ERROR') => failure({ code, severity })
  const ofMysql = (errno: number, fatal?: boolean) =>
    failure({ code: 'ER', errno, sqlState: 'HY000', fatal })

  it('takes only those that can leave a statement unanswered for a lost connection', () => {
    const lost = [
      new Error('Connection terminated'),
      Object.assign(new RangeError(), { code: 'ECONNRESET' }),
      ...['08006', '57P01', '25P03', '25P04'].map((code) => ofPostgres(code)),
      ...['FATAL', 'PANIC'].map((severity) => ofPostgres('XX000', severity)),
      ...[1053, 1927, 4031].map((errno) => ofMysql(errno)),
      ofMysql(1, true),
    ]
    const answered = [
      new TypeError('not a function'),
      new UnavailableError('ours'),
      ...['08P01', '25P02', '57014', 'X0800'].map((code) => ofPostgres(code)),
      ofMysql(1062),
      ofMysql(1062, false),
    ]
    expect(lost.filter((error) => !isConnectionLost(error))).toEqual([])
    expect(answered.filter(isConnectionLost)).toEqual([])
  })

  it.each([
    'constraint "events#_pkey" of "events#"',
    'Key (id)=("events_1") is in "events#"',
    'Failing row contains (1, "events_1").',
    "Duplicate entry 'events_1' for key 'events#.PRIMARY'",
    "Incorrect value: 'events_1' for column `shop`.`events#`",
    'invalid input for "events#": "events_1"',
    'events_1 without quotes',
  ])('gives logical names, and leaves values alone, in %s', (pattern) => {
    const fields = (suffix: string, sql: string) => {
      const text = pattern.replaceAll('#', suffix)
      const [table, constraint] = [`events${suffix}`, `events${suffix}_pkey`]
      return { message: text, sqlMessage: text, detail: text, hint: text, table, constraint, sql }
    }
    const given = fields('_1', 'sent')
    const error = failure(given, given.message)
    const expected = fields('', 'written')
    expect(toLogicalError({ set }, error, 'written')).toBe(error)
    expect({ ...error, message: error.message }).toEqual(expected)
    expect(error.stack.split('\n')[0]).toBe(`Error: ${expected.message}`)
  })

  it("leaves Holdfast's own errors and other values as they are", () => {
    expect(toLogicalError({ set }, new UnavailableError('"events_1"'), '').message).toBe(
      '"events_1"',
    )
    expect(toLogicalError({ set }, 'events_1', '')).toBe('events_1')
  })
})

describe('the tables of the stored map', () => {
  const map = {
    format: 1,
    owners: ['a'],
    tables: [
      ['users', ['id']],
      ['products', []],
    ],
    tableShards: ['logs', 'events'].map((table) => ({ table, names: [`${table}_0`] })),
    pendingTables: ['pages', 'tags'],
  }

  function watch(get: () => Promise<unknown>) {
    const events: string[] = []
    const { node, advance } = manualNode((line) => events.push(line))
    const reads = { count: 0 }
    const port = async () => ({
      get() {
        reads.count += 1
        return get()
      },
    })
    return {
      ...watchTables({ name: 'shop', node: { ...node, port } }, map),
      advance,
      reads,
      events,
    }
  }

  it('lists the physical tables of those that are sharded, or are being added', () => {
    const { storedTables, isStoredOwner } = watch(async () => undefined)
    const found = ['users', 'events', 'pages', 'products', 'notes'].map(storedTables)
    expect(found).toEqual([['users'], ['events_0'], ['pages'], [], []])
    expect(['a', 'b'].map(isStoredOwner)).toEqual([true, false])
  })

  it('renews its lease in the background, and waits only if it has run out', async () => {
    const value = JSON.stringify({ format: 1, owners: ['b'], tables: [] })
    const { refreshTables, isStoredOwner, storedTables, advance, reads } = watch(async () => ({
      value,
    }))
    await Promise.all([refreshTables(), refreshTables()])
    expect([isStoredOwner('b'), storedTables('users'), reads.count]).toEqual([true, [], 1])
    for (const [ms, waits, count] of [
      [499, false, 1],
      [1, false, 2],
      [1_000, true, 3],
    ]) {
      await advance(ms)
      expect(refreshTables() !== undefined).toBe(waits)
      await advance(0)
      expect(reads.count).toBe(count)
    }
  })

  it('keeps the last map without waiting while the store is down, and reports that', async () => {
    let isDown = true
    const { refreshTables, isStoredOwner, advance, events } = watch(async () => {
      if (isDown) throw new Error('down')
    })
    await refreshTables()
    await advance(1_000)
    isDown = false
    expect(refreshTables()).toBeUndefined()
    await advance(1_000)
    expect(refreshTables()).toBeDefined()
    expect(isStoredOwner('a')).toBe(true)
    expect(events).toEqual([
      expect.stringMatching(/backgroundFailed.*refresh of the map of the shards "shop"/),
      expect.stringContaining('backgroundRecovered'),
    ])
  })
})
