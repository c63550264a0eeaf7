/** The column types of generated schemas, with values that sort, compare or convert awkwardly. */
import type { Engine } from './fixture.ts'

export interface ColumnType {
  readonly sql: string
  /** SQL literals. */
  readonly values: readonly string[]
  /**
   * What queries may do with it. `number`: all of it, since its sums are exact. `ordered`: no arithmetic. `sortable`: no
   * `min` or `max` either. `opaque`: only select it.
   */
  readonly kind: 'number' | 'text' | 'ordered' | 'sortable' | 'opaque'
  /** Parameters to compare it with. Some have another type, as values from a URL do. */
  readonly probes: readonly unknown[]
}

const type = (
  sql: string,
  kind: ColumnType['kind'],
  values: string,
  ...probes: unknown[]
): ColumnType => ({ sql, kind, values: values.split(' | '), probes })

const small = '-7 | 0 | 1 | 2 | 3 | 10 | 100'
const integer = (sql: string, values = small) => type(sql, 'number', values, 2, '2', '10', 0)
const quarters = '-1.25 | 0 | 0.5 | 2 | 10.75 | 1024.25'
/** `Bern` and `BERN` are equal in some collations, and a database may then return either. */
const words = "'athens' | 'Bern' | 'BERN' | 'Évora' | 'l''Aquila?' | '10' | '9' | '' | '$1'"
const text = (sql: string, more = " | 'Zug 🏔'") =>
  type(sql, 'text', words + more, 'bern', 'Bern', 'evora', '10', ...(sql === 'TEXT' ? [10] : []))
const days = "'1999-12-31' | '2026-01-02' | '2026-01-10'"
const moments =
  "'2001-02-03 04:05:06' | '2026-01-02 10:00:00.000001' | '2026-01-02 10:00:00.000002'"
const uuids =
  "'f0000000-0000-1000-8000-000000000001' | '10000000-0000-1000-8000-00000000000f' | 'a0000000-0001-4000-8000-000000000002'"
const documents = `'{"n": 1}' | '{"n": 10}' | '{"n": 9}' | '[1, "é"]' | '"text"' | '7' | 'null'`
const large = '9007199254740993 | 9007199254740992 | -9007199254740993 | 5'

const mysql = [
  integer('INT'),
  integer('TINYINT(1)', '0 | 1'),
  integer('INT UNSIGNED', '0 | 2 | 10 | 4294967295'),
  integer('SMALLINT(4) ZEROFILL', '0 | 2 | 10'),
  integer('BIGINT', large),
  type('BIGINT UNSIGNED', 'ordered', '2 | 18446744073709551615 | 18446744073709551614', 2),
  integer('DECIMAL(12, 2)', quarters),
  integer('DECIMAL(30, 0)', large),
  integer('DOUBLE', quarters),
  integer('FLOAT', '-1.25 | 0 | 0.5 | 2'),
  type('FLOAT', 'ordered', '0.1 | 1.2345678 | 1.2345679 | 16777215 | 16777214', 0.1, 1.2345678),
  type('DOUBLE', 'ordered', '0.1 | 0.30000000000000004 | 0.3 | 1e300 | -1e-300', 0.3),
  type('YEAR', 'ordered', '1999 | 2025 | 2026', 2025, '2026'),
  // The servers send `min` and `max` of a BIT as decimal digits or as bits, depending on the plan.
  type('BIT(1)', 'sortable', '0 | 1', 1, 0),
  type('BIT(12)', 'sortable', '0 | 2 | 10 | 49 | 256 | 4095', 10, 2),
  type('DATE', 'ordered', days, '2026-01-02', '2026-1-3'),
  type('DATETIME(6)', 'ordered', moments, '2026-01-02 10:00:00.000001', '2026-01-02'),
  type('TIMESTAMP(3)', 'ordered', moments, '2026-01-02 10:00:00'),
  type('TIME(1)', 'ordered', "'-100:00:00.5' | '09:00:00' | '100:00:00' | '23:00:00'", '10:00:00'),
  type("ENUM('new', 'paid', 'done')", 'ordered', "'new' | 'paid' | 'done'", 'paid', 'NEW'),
  type("SET('z', 'a')", 'ordered', "'' | 'z' | 'a' | 'z,a'", 'a'),
  type('VARBINARY(9)', 'ordered', "x'' | x'00' | x'00ff27' | x'ff' | 'a' | 'A'", 'a'),
  type('BLOB', 'ordered', "x'00' | x'00ff27' | x'ff' | 'a'", 'a'),
  type('JSON', 'ordered', documents),
  type('POINT', 'opaque', 'POINT(1, 2) | POINT(0.5, -3)'),
  text('VARCHAR(40)'),
  text('VARCHAR(40) COLLATE utf8mb4_unicode_ci'),
  text('VARCHAR(40) COLLATE utf8mb4_bin'),
  text('CHAR(12) CHARSET latin1', ''),
  text('VARCHAR(12) CHARSET utf8mb3', ''),
  text('MEDIUMTEXT'),
]

export const columnTypes: Readonly<Record<Engine, readonly ColumnType[]>> = {
  sqlite: [
    integer('INT'),
    integer('BIGINT', '9007199254740 | -3 | 2 | 10'),
    integer('REAL', quarters),
    integer('DECIMAL(12, 2)', quarters),
    integer('BOOLEAN', '0 | 1'),
    type('REAL', 'ordered', '0.1 | 0.1 + 0.2 | 0.3 | 1e300 | 9e999 | -9e999', 0.3, '0.3'),
    type('', 'ordered', "2 | 2.5 | '2' | 'a' | x'32'", 2, '2'),
    type('INT', 'ordered', "2 | 10 | 'n/a'", '2', 'n/a', 0),
    type('DATE', 'ordered', days, '2026-01-02', 2026, '2026'),
    type('BLOB', 'ordered', "x'' | x'00' | x'00ff27' | x'ff'", 'a'),
    text('TEXT', " | 'a' || char(0) || 'b'"),
    text('TEXT COLLATE NOCASE'),
    text('VARCHAR(40) COLLATE RTRIM'),
  ],
  postgres: [
    integer('INT'),
    integer('SMALLINT'),
    integer('BIGINT', large),
    integer('NUMERIC(12, 2)', quarters),
    integer('NUMERIC', `${quarters} | 0.000000000000000000001`),
    integer('REAL', '-1.25 | 0 | 0.5 | 2'),
    integer('DOUBLE PRECISION', quarters),
    integer('cents'),
    type('REAL', 'ordered', "0.1 | 1.2345678 | 'NaN' | '-Infinity'", 0.1),
    type('DOUBLE PRECISION', 'ordered', "0.30000000000000004 | 0.3 | 1e300 | 'Infinity'", 0.3),
    type('MONEY', 'ordered', '1.5 | -2 | 1000', '1.50'),
    type('BOOLEAN', 'sortable', 'true | false', true, 'f'),
    type('DATE', 'ordered', `${days} | 'infinity' | '0044-03-15 BC'`, '2026-01-02'),
    type('TIMESTAMPTZ', 'ordered', moments, '2026-01-02 10:00:00.000001', new Date(0)),
    type('TIMESTAMP(3)', 'ordered', moments, '2026-01-02 10:00'),
    type('TIME', 'ordered', "'09:00' | '23:59:59.999999' | '24:00'", '10:00'),
    type('INTERVAL', 'ordered', "'1 month 2 us' | '-3 days' | '25 hours'", '1 day'),
    type('UUID', 'sortable', uuids, 'A0000000-0001-4000-8000-000000000002'),
    type('BYTEA', 'sortable', "'' | '\\x00' | '\\x00ff27' | '\\xff'", Buffer.of(0)),
    type('BIT(3)', 'sortable', "'101' | '001'", '101'),
    type('INET', 'ordered', "'10.0.0.9' | '10.0.0.10' | '::1'", '10.0.0.9'),
    type('status', 'ordered', "'new' | 'paid' | 'done'", 'paid'),
    type('INT[]', 'ordered', "'{}' | '{9}' | '{10,NULL}'", [9]),
    type('VARCHAR(9)[]', 'sortable', `'{}' | '{a,"b c"}' | '{NULL}'`, ['a', 'b c']),
    type('INT4RANGE', 'sortable', "'empty' | '[9,10)' | '[10,)'", '[9,9]'),
    type('JSONB', 'sortable', documents, '{"n":9}'),
    type('JSON', 'opaque', documents),
    type('POINT', 'opaque', "'(1,2)' | '(0.5,-3)'"),
    text('TEXT', " | 'back\\slash'"),
    text('TEXT COLLATE "en-x-icu"'),
    text('VARCHAR(40) COLLATE "C"'),
    text('TEXT COLLATE caseless'),
    text('CHAR(12)'),
  ],
  mariadb: [
    ...mysql,
    type('UUID', 'ordered', uuids, 'a0000000-0001-4000-8000-000000000002'),
    type('INET6', 'ordered', "'::9' | '::10' | 'ff::'", '::9'),
  ],
  mysql,
}

/** What the types above need in each database. */
export const preparations: Readonly<Partial<Record<Engine, readonly string[]>>> = {
  postgres: [
    "CREATE TYPE status AS ENUM ('new', 'paid', 'done')",
    'CREATE DOMAIN cents AS INT',
    "CREATE COLLATION caseless (provider = icu, locale = 'und-u-ks-level2', deterministic = false)",
  ],
}
