/**
 * Rows of MariaDB or MySQL as SQL literals, made from the bytes and column types that the server sends. Texts are written in
 * hexadecimal, so nothing needs escaping.
 */
import { ConfigurationError } from '../../../core/errors/errors.ts'
import { limitPrepared } from '../sql/pool/mysql-statements.ts'
import { withoutTrace } from '../sql/pool/mysql-trace.ts'

export interface Mysql2Client {
  query(options: object): Promise<readonly [unknown, readonly Field[]]>
  execute: Mysql2Client['query']
  unprepare(options: object): void
  readonly config?: { readonly typeCast?: TypeCast | boolean; readonly rowsAsArray?: boolean }
}

export type TypeCast = (
  field: {
    readonly name: string
    readonly type: string
    readonly length: number
    buffer(): Bytes | null
  },
  next: () => unknown,
) => unknown

/** What a merge needs of the columns of a SELECT. Their names begin with `holdfast_`. */
export interface MergeColumns {
  readonly literals: readonly string[]
  /** Those of them that may be a FLOAT, an ENUM or a SET, of which the server sends too little. */
  readonly inexact: readonly string[]
  /** Columns that the client parses as it always does, under these labels. */
  readonly parsed: readonly {
    readonly column: string
    readonly label: string
    /** Its position among the outputs. */
    readonly at: number
    /** A TINYINT(1), whose length a union loses. */
    readonly isBoolean: boolean
  }[]
}

/** How the caller of a pool wants its statement to be sent and its rows to be parsed. */
export interface Caller {
  readonly options?: { readonly typeCast?: TypeCast | boolean } | undefined
  readonly isPrepared?: boolean | undefined
  /** The text has rows in it, so it must not stay prepared. */
  readonly isOneOff?: boolean
}

/** Holdfast's own statements need plain rows, and `?` as the placeholder. */
export function requireClientOptions(shard: string, connection: unknown): void {
  const client = Object(connection)
  const { nestTables, typeCast, queryFormat } = client.config ?? {}
  const option = (nestTables && 'nestTables') || (typeCast === false && 'typeCast: false')
  const subject = `the mysql2 pool of shard "${shard}"`
  if (option)
    throw new ConfigurationError(
      `${subject} has ${option}; remove it there, and pass it with the queries that need it`,
    )
  if (queryFormat && client.format('SELECT ?', [1]).includes('SELECT ?'))
    throw new ConfigurationError(
      `${subject} has a queryFormat that ignores "?"; let it pass arrays of values to format() of mysql2, or use namedPlaceholders instead`,
    )
}

export async function sendAs(
  client: Mysql2Client,
  caller: Caller,
  statement: object,
): ReturnType<Mysql2Client['query']> {
  const options = { ...caller.options, ...statement }
  if (!caller.isPrepared) return withoutTrace(client, () => client.query(options))
  limitPrepared(client, options)
  const result = await withoutTrace(client, () => client.execute(options))
  if (caller.isOneOff) client.unprepare(options)
  return result
}

export interface MergeRows {
  /** The `literals`, and after them the position of each `ranked` column in its ENUM or SET. */
  readonly rows: readonly Record<string, string>[]
  /** For each row, the `parsed` columns. */
  readonly parsed: readonly (readonly unknown[])[]
  readonly fields: readonly object[]
  /** The client's own default. */
  readonly rowsAsArray: boolean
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
  toString(encoding: 'hex' | 'latin1' | 'utf8'): string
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

/** The binary protocol does not send these as text. */
const packedTypes =
  /^(TINY|SHORT|LONG|LONGLONG|INT24|YEAR|FLOAT|DOUBLE|DATE|DATETIME|TIMESTAMP|TIME)$/

/** Each of the `literals` comes as its bytes, its collation (null if that of a quoted string), its number, and in the binary protocol its text. */
function selectForMerge(
  select: string,
  { literals, inexact, parsed }: MergeColumns,
  { isPrepared }: Caller,
): string {
  const asText = (value: string): string => (isPrepared ? `CAST(${value} AS BINARY)` : value)
  const selected = [
    ...parsed.map(({ column, label }) => `${column} AS \`${label.replaceAll('`', '``')}\``),
    ...literals.flatMap((column) => [
      `${column} AS ${column}_bytes`,
      `IF(coercibility(${column}) > 2 AND collation(${column}) = collation(''), NULL, collation(${column})) AS ${column}_collation`,
      `${inexact.includes(column) ? asText(`${column} + 0`) : 'NULL'} AS ${column}_number`,
      `${isPrepared ? asText(column) : 'NULL'} AS ${column}_text`,
    ]),
    'NULL AS holdfast_0_number', // the list must not be empty
  ]
  return `SELECT ${selected} FROM (${select}) AS found`
}

function castForMerge(client: Mysql2Client, { parsed }: MergeColumns, caller: Caller): TypeCast {
  const userCast = caller.options?.typeCast ?? client.config?.typeCast
  const booleans = parsed.filter(({ isBoolean }) => isBoolean).map(({ label }) => label)
  return (field, next) => {
    const isOurs = /^holdfast_\d+_[a-z]+$/.test(field.name)
    if (isOurs || userCast === false) {
      if (!caller.isPrepared || !packedTypes.test(field.type)) return field.buffer()
      const value = next()
      return isOurs ? null : value
    }
    if (typeof userCast !== 'function') return next()
    return userCast(
      field.type === 'TINY' && booleans.includes(field.name) ? { ...field, length: 1 } : field,
      next,
    )
  }
}

/** For a final query. The caller's `typeCast` sees only the columns that have a label, since the others are row numbers. */
export function castComputed(
  client: Mysql2Client,
  caller: Caller,
  labels: ReadonlyMap<string, string>,
): TypeCast | boolean {
  const userCast = caller.options?.typeCast ?? client.config?.typeCast ?? true
  if (typeof userCast !== 'function') return userCast
  return (field, next) => {
    const name = labels.get(field.name)
    return name === undefined ? next() : userCast({ ...field, name }, next)
  }
}

export async function queryMergeRows(
  client: Mysql2Client,
  select: string,
  values: readonly unknown[],
  merge: MergeColumns,
  caller: Caller,
): Promise<MergeRows> {
  const { literals, inexact, parsed } = merge
  const [rawRows, fields] = await sendAs(client, caller, {
    sql: selectForMerge(select, merge, caller),
    values,
    typeCast: castForMerge(client, merge, caller),
    rowsAsArray: true,
  })
  const columns = literals.map((name, index) => {
    const at = parsed.length + index * 4
    const field = fields[at] as Field
    return { name, at, field, integer: widenedInteger(field) }
  })
  const ranked = columns.filter(
    ({ name, field }) => field.flags & enumOrSetFlags && inexact.includes(name),
  )
  const rows = (rawRows as (Bytes | null)[][]).map((row) => {
    const result: Record<string, string> = {}
    for (const { name, at, field, integer } of columns) {
      const bytes = (field.columnType === floatType && row[at + 2]) || (row[at] ?? row[at + 3])
      result[name] = integer
        ? `CAST(${digitsOf(field, bytes)} AS ${integer})`
        : literalForUnion(field, bytes, row[at + 1])
    }
    for (const { name, at } of ranked)
      result[rankColumn(name)] = row[at + 2]?.toString('latin1') ?? 'NULL'
    return result
  })
  return {
    rows,
    parsed: (rawRows as unknown[][]).map((row) => row.slice(0, parsed.length)),
    fields,
    rowsAsArray: !!client.config?.rowsAsArray,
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
function literalForUnion(field: Field, bytes?: Bytes | null, name?: Bytes | null): string {
  const value = literal(field, bytes)
  // Under NO_ZERO_DATE, the cast gives null.
  if (/^CAST\('0000-00-00[ 0:.]*'/.test(value)) return `COALESCE(${value}, FROM_DAYS(0))`
  if (!bytes || !value.startsWith('_utf8mb4')) return value
  const collation = name?.toString('latin1')
  if (!collation) return quotedText(bytes.toString('utf8'))
  if (collation.startsWith('utf8mb4')) return value
  return `CONVERT(${value} USING ${collation.split('_')[0]}) COLLATE ${collation}`
}

/**
 * A computed text, such as that of DATE_FORMAT, has the connection's collation, which yields to that of any column. Among literals
 * only a quoted string does too. Its punctuation is in hexadecimal, so no SQL mode or placeholder can change it.
 */
function quotedText(text: string): string {
  const inHex = (part: string) => `', _ascii x'${Buffer.from(part).toString('hex')}', '`
  return `CONCAT('${text.replace(/[^\w .\u0080-\uffff]+/g, inHex)}')`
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
