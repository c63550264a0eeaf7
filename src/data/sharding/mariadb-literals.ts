/**
 * Rows of MariaDB or MySQL as SQL literals, made from the bytes and column types that the server sends. Texts are written in
 * hexadecimal, so nothing needs escaping.
 */
import { ConfigurationError } from '../../errors.ts'

export interface Mysql2Client {
  query(options: object): Promise<readonly [unknown, readonly Field[]]>
  readonly config?: { readonly typeCast?: TypeCast | boolean }
}

type TypeCast = (
  field: { readonly name: string; buffer(): Bytes | null },
  next: () => unknown,
) => unknown

/** What a merge needs of the columns of a SELECT. Their names begin with `holdfast_`. */
export interface MergeColumns {
  readonly literals: readonly string[]
  /** Those of them that may be a FLOAT, an ENUM or a SET, of which the server sends too little. */
  readonly inexact: readonly string[]
  /** Columns that the client parses as it always does, under these names. */
  readonly parsed: readonly { readonly column: string; readonly name: string }[]
}

export interface MergeRows {
  /** The `literals`, and after them the position of each `ranked` column in its ENUM or SET. */
  readonly rows: readonly Record<string, string>[]
  /** For each row, the `parsed` columns. */
  readonly parsed: readonly (readonly unknown[])[]
  readonly ranked: readonly string[]
  /** The type of the literals of each column of integers, BIT or YEAR. */
  readonly integers: Readonly<Record<string, string | undefined>>
}

export const rankColumn = (column: string): string => `${column}_rank`

interface Field {
  readonly name: string
  readonly columnType: number
  readonly flags: number
  readonly decimals: number
  readonly encoding: string
}

/** A `Buffer`. */
interface Bytes {
  toString(encoding: 'hex' | 'latin1'): string
}

// Numbers of the client protocol.
const unsignedFlag = 32
const enumOrSetFlags = 256 | 2_048
const integerTypes = [1, 2, 3, 8, 9, 13]
const floatType = 4
const bigintType = 8
const bitType = 16
const decimalType = 246
/** Only MySQL has it. In MariaDB, JSON is a text. */
const jsonType = 245
const castTypes: Readonly<Record<number, string>> = { 4: 'FLOAT', 5: 'DOUBLE', 10: 'DATE' }
const timeTypes: Readonly<Record<number, string>> = { 7: 'DATETIME', 11: 'TIME', 12: 'DATETIME' }

const typeCast = (field: { buffer(): Bytes | null }): Bytes | null => field.buffer()

export async function queryLiterals(
  client: Mysql2Client,
  sql: string,
  values: readonly unknown[],
): Promise<Record<string, string>[]> {
  const [rawRows, fields] = await client.query({ sql, values, typeCast, rowsAsArray: true })
  return (rawRows as (Bytes | null)[][]).map((row) =>
    Object.fromEntries(fields.map((field, at) => [field.name, literal(field, row[at])])),
  )
}

export async function queryMergeRows(
  client: Mysql2Client,
  select: string,
  values: readonly unknown[],
  { literals, inexact, parsed }: MergeColumns,
): Promise<MergeRows> {
  const selected = [
    ...parsed.map(({ column, name }) => `${column} AS \`${name.replaceAll('`', '``')}\``),
    ...literals.flatMap((column) => [
      `${column} AS ${column}_bytes`,
      `collation(${column}) AS ${column}_collation`,
      `${inexact.includes(column) ? `${column} + 0` : 'NULL'} AS ${column}_number`,
    ]),
    '0 AS holdfast_0_number', // the list must not be empty
  ]
  const sql = `SELECT ${selected} FROM (${select}) AS found`
  const userCast = client.config?.typeCast
  const cast: TypeCast = (field, next) => {
    if (userCast === false || /^holdfast_\d+_[a-z]+$/.test(field.name)) return field.buffer()
    return typeof userCast === 'function' ? userCast(field, next) : next()
  }
  const [rawRows, fields] = await client.query({ sql, values, typeCast: cast, rowsAsArray: true })
  const columns = literals.map((name, index) => {
    const at = parsed.length + index * 3
    const field = fields[at] as Field
    return { name, at, field, integer: widenedInteger(field) }
  })
  const ranked = columns.filter(
    ({ name, field }) => field.flags & enumOrSetFlags && inexact.includes(name),
  )
  const rows = (rawRows as (Bytes | null)[][]).map((row) => {
    const result: Record<string, string> = {}
    for (const { name, at, field, integer } of columns) {
      const bytes = (field.columnType === floatType && row[at + 2]) || row[at]
      result[name] = integer
        ? `CAST(${digitsOf(field, bytes)} AS ${integer})`
        : inCollation(literal(field, bytes), row[at + 1])
    }
    for (const { name, at } of ranked)
      result[rankColumn(name)] = row[at + 2]?.toString('latin1') ?? 'NULL'
    return result
  })
  return {
    rows,
    parsed: (rawRows as unknown[][]).map((row) => row.slice(0, parsed.length)),
    ranked: ranked.map(({ name }) => name),
    integers: Object.fromEntries(columns.map(({ name, integer }) => [name, integer])),
  }
}

/** A union of signed and unsigned integers, or of unsigned ones and a plain NULL, is a DECIMAL. One with a BIT is a string. */
function widenedInteger({ columnType, flags }: Field): string | undefined {
  if (columnType === bitType) return 'UNSIGNED'
  if (!integerTypes.includes(columnType)) return undefined
  if (!(flags & unsignedFlag)) return 'SIGNED'
  // Mixed with a signed number, a smaller unsigned one is a DECIMAL in MariaDB and a BIGINT in MySQL.
  return columnType === bigintType ? 'UNSIGNED' : '/*M! UNSIGNED */ /*!80000 SIGNED */'
}

function digitsOf({ columnType }: Field, bytes?: Bytes | null): string {
  if (!bytes) return 'NULL'
  return String(
    BigInt(columnType === bitType ? `0x${bytes.toString('hex')}` : bytes.toString('latin1')),
  )
}

/** In a union, unlike in an INSERT, MariaDB does not convert a literal to the charset of its column. */
function inCollation(value: string, name?: Bytes | null): string {
  const collation = name?.toString('latin1')
  if (!collation || collation.startsWith('utf8mb4') || !value.startsWith('_utf8mb4')) return value
  return `CONVERT(${value} USING ${collation.split('_')[0]}) COLLATE ${collation}`
}

function literal({ columnType, flags, decimals, encoding }: Field, bytes?: Bytes | null): string {
  if (!bytes) return 'NULL'
  if (columnType === decimalType) return bytes.toString('latin1')
  if (columnType === jsonType) return `CAST(_utf8mb4 x'${bytes.toString('hex')}' AS JSON)`
  if (integerTypes.includes(columnType)) {
    return `CAST(${bytes.toString('latin1')} AS ${flags & unsignedFlag ? 'UNSIGNED' : 'SIGNED'})`
  }
  const time = timeTypes[columnType]
  const type = time ? `${time}(${Math.min(6, decimals)})` : castTypes[columnType]
  if (type !== undefined) return `CAST('${bytes.toString('latin1')}' AS ${type})`
  if (encoding === 'binary') return `x'${bytes.toString('hex')}'`
  if (encoding === 'utf8') return `_utf8mb4 x'${bytes.toString('hex')}'`
  throw new ConfigurationError(`the pool of a shard has the charset ${encoding}; expected utf8mb4`)
}
