/** What both SQL engines must do alike. */
import { expect, it } from 'vitest'
import {
  linearRegression,
  type SqlEngine,
  type SqlParameter,
  type SqlQueryOptions,
  type SqlStatement,
  sqlJob,
  training,
} from '../../../../src/api/compute.ts'
import { files } from '../../../../src/api/drivers/files.ts'
import { listed } from '../../../scenarios/map-reduce/fixture.sim.ts'
import { startedNode } from '../map-reduce/fixture.ts'

export type Dialect = 'duckdb' | 'spark'

export async function rowsOf(
  engine: SqlEngine,
  sql: string,
  parameters: SqlStatement['parameters'] = [],
  options: SqlQueryOptions = {},
) {
  return (await listed(engine.query({ sql, parameters }, options))).flat()
}

/** A table of the numbers from 0, in a column `id`. */
export const range = (count: number): string => `range(${count}) as numbers(id)`
/** Takes hours. */
export const endless = `select max(hash(id)) as top from ${range(4_000_000_000_000)}`

/** The value, its expression on DuckDB, and that on Spark if it differs. */
const values: readonly (readonly [unknown, string, string?])[] = [
  [null, 'null'],
  [null, 'cast(null as bigint)'],
  [true, 'true'],
  [-128, 'cast(-128 as tinyint)'],
  [2_147_483_647, '2147483647'],
  [9_007_199_254_740_993n, 'cast(9007199254740993 as bigint)'],
  [-(2n ** 63n), "cast('-9223372036854775808' as bigint)"],
  [0.1, 'cast(0.1 as double)'],
  [1.5, 'cast(1.5 as float)'],
  [Number.NaN, "cast('NaN' as double)"],
  [Number.NEGATIVE_INFINITY, "cast('-Infinity' as double)"],
  ['-0.05', 'cast(-0.05 as decimal(5, 2))'],
  ['12.50', 'cast(12.5 as decimal(10, 2))'],
  [
    '-1234567890123456789012345678.0123456789',
    "cast('-1234567890123456789012345678.0123456789' as decimal(38, 10))",
  ],
  ['7', 'cast(7 as decimal(10, 0))'],
  ['', "''"],
  ['茶🍵', "'茶🍵'"],
  ['2024-02-29', "date '2024-02-29'"],
  ['0001-01-01', "date '0001-01-01'"],
  [new Date('2024-03-31T01:30:00.123Z'), "timestamp '2024-03-31 01:30:00.123999'"],
  [new Date('1969-12-31T23:59:59.999Z'), "timestamp '1969-12-31 23:59:59.999999'"],
  [
    new Date('2024-01-01T10:00:00Z'),
    "timestamptz '2024-01-01 12:00:00+02'",
    "timestamp '2024-01-01 12:00:00+02'",
  ],
  [
    new Date('2024-01-01T12:00:00Z'),
    "timestamp '2024-01-01 12:00:00'",
    "timestamp_ntz '2024-01-01 12:00:00'",
  ],
  [{ months: 14, days: 0, microseconds: 0 }, "interval '14' month"],
  [{ months: 0, days: 1, microseconds: 3_600e6 }, "interval '25' hour"],
  [
    { months: 1, days: 2, microseconds: 3e6 },
    "interval '1 month 2 days 3 seconds'",
    'make_interval(0, 1, 0, 2, 0, 0, 3)',
  ],
  [Uint8Array.of(0, 255, 10), "unhex('00ff0a')"],
  [[], '[]::int[]', 'cast(array() as array<int>)'],
  [
    [[1n, null], null, []],
    '[[1::bigint, null], null, []]',
    'array(array(1L, null), null, array())',
  ],
  [
    { at: ['2024-01-01'], price: { amount: '1.50' }, none: null },
    "{ 'at': [date '2024-01-01'], price: { amount: 1.50 }, 'none': null::int }",
    "named_struct('at', array(date '2024-01-01'), 'price', named_struct('amount', 1.50), 'none', cast(null as int))",
  ],
  [
    new Map([
      [1n, 'a'],
      [2n, null],
    ]),
    "map { 1::bigint: 'a', 2: null }",
    "map(1L, 'a', 2L, null)",
  ],
]

const parameters: readonly SqlParameter[] = [
  null,
  false,
  -1,
  0.1,
  1e300,
  Number.NaN,
  -(2n ** 63n),
  '',
  "'; drop table sales; -- \\ ? $a :a",
  'tab\t, line\n, \0 and 🍵',
  ['$', '{env:HOME}'].join(''),
  new Date('1950-06-01T01:02:03.004Z'),
  Uint8Array.of(0, 200),
  ['a', null, "'"],
  [1, null, 2.5],
  [null, 1],
  [null, 1n],
  [true, null],
  [],
]

export function engineCases(dialect: Dialect, engine: () => SqlEngine): void {
  const query = (sql: string, given?: SqlStatement['parameters'], options?: SqlQueryOptions) =>
    rowsOf(engine(), sql, given, options)
  const marker = (name: string) => (dialect === 'duckdb' ? '$' : ':') + name
  async function startedJob() {
    const { node, folder } = await startedNode()
    return sqlJob(node, 'reports', { engine: engine(), shuffle: files(folder) })
  }

  it('SQL-1: each type gives the same value, from the engine and from the stored result', async () => {
    const columns = values.map(
      ([, duck, spark = duck], at) => `${{ duckdb: duck, spark }[dialect]} as c${at}`,
    )
    const sql = `select ${columns.join(', ')}`
    const expected = [Object.fromEntries(values.map(([value], at) => [`c${at}`, value]))]
    expect(await query(sql)).toStrictEqual(expected)
    expect(await listed(await (await startedJob()).run(sql))).toStrictEqual(expected)
  })

  it('SQL-2: parameters are bound by position or by name, and come back unchanged', async () => {
    const jobs = await startedJob()
    const named = Object.fromEntries(parameters.map((value, at) => [`c${at}`, value]))
    const names = Object.keys(named)
    const byPosition = `select ${names.map((name) => `? as ${name}`)}`
    const byName = `select ${names.map((name) => `${marker(name)} as ${name}`)}`
    expect(await listed(await jobs.run({ sql: byPosition, parameters }))).toStrictEqual([named])
    expect(await listed(await jobs.run({ sql: byName, parameters: named }))).toStrictEqual([named])
    const wide = 'select cast(? as string) as a, ? as b, ? as c, len(cast(? as string)) > 30 as d'
    expect(await query(wide, [10n ** 30n, 2 ** 40, [1, 2 ** 40], [1n, null, 10n ** 30n]])).toEqual([
      { a: `${10n ** 30n}`, b: 2n ** 40n, c: [1n, 2n ** 40n], d: true },
    ])
  })

  it('SQL-2: a Date equals the timestamp that it reads as, in any time zone of the machine', async () => {
    const sql =
      "select ? = timestamp '2024-07-01 12:00:00' as same, current_setting('TimeZone') as zone"
    const own =
      dialect === 'spark' ? sql.replace(/current_setting\(.*\)/, 'current_timezone()') : sql
    expect(await query(own, [new Date('2024-07-01T12:00Z')])).toEqual([{ same: true, zone: 'UTC' }])
  })

  it.each([
    ['a syntax error', 'selec 1', /selec/],
    ['an unknown table', 'select * from absent', /absent/],
    ['a bad cast', `select cast(concat('x', id) as int) from ${range(1)}`, /x0/],
    ['a missing parameter', 'select ? as a', /parameter/i],
    ['two columns of one name', 'select 1 as a, 2 as a', /two columns .* "a"/],
    ['a write to an unknown table', 'insert into absent values (1)', /absent/],
  ])('SQL-3: %s is invalid, and fails the job at once', async (_, sql, message) => {
    const jobs = await startedJob()
    await expect(jobs.run(sql, { id: 'bad' })).rejects.toMatchObject({
      outcome: 'invalid',
      message: expect.stringMatching(message),
    })
  })

  it('SQL-3: an error after many rows is not taken for the end of the result', async () => {
    const sql = `select cast(case when id = 299999 then 'late' else '1' end as int) as n from ${range(300_000)}`
    await expect(query(sql)).rejects.toMatchObject({ outcome: 'invalid' })
  })

  it('SQL-1: a large result comes in small batches, in order, and can be read twice', async () => {
    const sql = `select id, repeat('x', 50) as text from ${range(200_000)} order by id`
    for await (const rows of engine().query({ sql })) expect(rows.length).toBeLessThanOrEqual(2_048)
    const jobs = await startedJob()
    const results = await jobs.run(sql, { id: 'large' })
    expect(results.records).toBe(200_000)
    for (const rows of [results, await jobs.wait('large')]) {
      let next = 0n
      for await (const { id } of rows) if (id !== next++) expect.fail(`${id} is out of order`)
      expect(next).toBe(200_000n)
    }
    expect(await listed(await jobs.run(`select id from ${range(3)} where id < 0`))).toEqual([])
  })

  it('SQL-4: a write is applied once, also when its job is run again', async () => {
    const jobs = await startedJob()
    const table = `once_${Date.now()}`
    await jobs.run(`create table ${table} (n int)${dialect === 'spark' ? ' using parquet' : ''}`)
    const insert = { sql: `insert into ${table} values (?)`, parameters: [7] }
    await jobs.run(insert, { id: 'insert' })
    await jobs.run(insert, { id: 'insert' })
    expect(await query(`select n from ${table}`)).toEqual([{ n: 7 }])
    const failing = `insert into ${table} select cast(concat('x', id) as int) from ${range(3)}`
    // Only DuckDB rolls a failed statement back.
    const outcome = dialect === 'duckdb' ? 'invalid' : 'unknown'
    await expect(jobs.run(failing)).rejects.toMatchObject({ outcome })
  })

  it('SQL-5: a running job shows its progress, and cancelling it frees the engine', async () => {
    const jobs = await startedJob()
    const { id } = await jobs.begin(endless)
    await expect
      .poll(async () => (await jobs.find(id))?.steps[0]?.status, { timeout: 120_000 })
      .toMatch(/^\d+% done/)
    expect(await jobs.cancel(id, 'enough')).toBe(true)
    await expect(jobs.wait(id)).rejects.toMatchObject({ code: 'cancelled', outcome: 'not-applied' })
    // It needs the job's only slot, and the cores that the cancelled statement had.
    const next = await jobs.run(`select count(*) as n from ${range(10)} where hash(id) is not null`)
    expect(await listed(next)).toEqual([{ n: 10n }])
  })

  it('SQL-5: a signal interrupts a statement, before it starts or while it is read', async () => {
    const cancelled = { code: 'cancelled', outcome: 'not-applied' }
    await expect(query(endless, [], { signal: AbortSignal.abort() })).rejects.toMatchObject(
      cancelled,
    )
    const stop = new AbortController()
    async function read() {
      const sql = `select id from ${range(300_000)}`
      for await (const _ of engine().query({ sql }, { signal: stop.signal })) stop.abort()
    }
    await expect(read()).rejects.toMatchObject(cancelled)
  })

  it('SQL-7: a training takes its rows from a query, and counts the bad ones', async () => {
    const { node, folder } = await startedNode()
    const line = training(node, 'line', {
      engine: engine(),
      shuffle: files(folder),
      learner: linearRegression(),
      features: (row: { x: bigint; y: number }) => [Number(row.x)],
      label: (row) => row.y,
    })
    const sql = `select id as x, repeat('x', 400) as padding,
      case when id = 45000 then null else cast(3 * id + ? as double) end as y from ${range(50_000)} order by id`
    const model = await line.run({ sql, parameters: [5], skipMax: 1 })
    expect(model).toMatchObject({ records: 49_999, badRecords: [{ file: 'query', line: 45_001 }] })
    expect(model.predict({ x: 10n, y: 0 })).toBeCloseTo(35, 3)
  })
}
