import { expect, it } from 'vitest'
import { translateDuckdbError } from '../../../../src/features/batch/duckdb/duckdb.ts'
import { classifyEffects } from '../../../../src/features/batch/sql/effects.ts'
import {
  createRowBuilder,
  formatDate,
  formatDecimal,
  formatTime,
  toTimestamp,
} from '../../../../src/features/batch/sql/result-values.ts'
import { decodeValue, encodeValue } from '../../../../src/features/batch/sql/stored-value.ts'

it.each([
  ['none', 'SELECT 1;'],
  ['none', '-- insert\n/* a /* nested */ delete */ (select \'delete; it\', "update" from t)'],
  ['none', 'with t as (select last_update from u) from t'],
  ['none', "select 'it''s' where kind = 'insert'"],
  ['write', 'with t as (select 1) INSERT into u select * from t'],
  ['write', 'from t insert overwrite u select *'],
  ['write', 'explain analyze create table t as select 1'],
  ['write', "select nextval('ids')"],
  ['write', "/* select */ copy t to 'out.csv'"],
  ['write', 'call compact()'],
  ['write', "with t as (select 'C:\\') delete from u where a = 'x'"],
  ['write', "with t as (select 'it\\'s') insert into u select 'x'"],
  ['write', "with t as (select $$'$$) delete from u"],
  ['write', "with t as (select 1 as `'`) insert into u select 1"],
  ['script', 'begin insert into t values (1); select 1; end'],
])('SQL-4: the effects are "%s" for %s', (effects, sql) => {
  expect(classifyEffects(sql)).toBe(effects)
})

it.each([
  ['Binder Error: no column', 'select a', 'preparing', 'invalid'],
  ['IO Error: No files found', "from 'a.csv'", 'preparing', 'invalid'],
  ['HTTP Error: GET failed (HTTP 503)', "from 's3://a/b'", 'running', 'not-applied'],
  ['Constraint Error: duplicate key', 'insert into t values (1)', 'running', 'invalid'],
  ['TransactionContext Error: conflict', 'update t set a = 1', 'running', 'not-applied'],
  ['IO Error: could not fsync', 'update t set a = 1', 'running', 'unknown'],
  ['Conversion Error: bad', "copy t to 'out.csv'", 'running', 'unknown'],
  ['Conversion Error: bad', 'delete from t returning a', 'finished', 'unknown'],
] as const)('SQL-3: DuckDB: "%s" for "%s" while %s is %s', (message, sql, phase, outcome) => {
  expect(translateDuckdbError(new Error(message), sql, phase)).toMatchObject({ outcome })
})

it('SQL-1: a stored row comes back unchanged', () => {
  const values = [
    null,
    true,
    -0,
    Number.NaN,
    Number.POSITIVE_INFINITY,
    2n ** 100n,
    'a\n\ud800',
    new Date(-1),
    Uint8Array.of(0, 200, 10),
    ['bigint', '1'],
    new Map([[[1n], { at: new Date(0) }]]),
  ]
  const row = createRowBuilder(['__proto__', 'values'])(() => values)
  const restored = decodeValue(JSON.parse(JSON.stringify(encodeValue(row))))
  expect(Object.entries(restored as object)).toStrictEqual([
    ['__proto__', values],
    ['values', values],
  ])
})

it('SQL-1: long binary values are stored whole', () => {
  const bytes = Uint8Array.from({ length: 20_000 }, (_, at) => at % 251)
  expect(Buffer.compare(decodeValue(encodeValue(bytes)) as Uint8Array, bytes)).toBe(0)
})

it('SQL-1: decimals, dates and times are exact', () => {
  expect([formatDecimal(-5n, 2), formatDecimal(1_250n, 2), formatDecimal(0n, 0)]).toEqual([
    '-0.05',
    '12.50',
    '0',
  ])
  expect([formatTime(0n), formatTime(36_010_500_000_000n)]).toEqual(['00:00:00', '10:00:10.5'])
  expect(formatDate('a', -1)).toBe('1969-12-31')
  expect(toTimestamp('a', -1n, 1_000_000n)).toEqual(new Date(-1))
  expect(() => toTimestamp('at', 2n ** 63n - 1n, 1_000_000n)).toThrow('the column "at"')
})
