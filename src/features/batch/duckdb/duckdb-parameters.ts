/**
 * Binds parameters to a prepared statement of DuckDB. Timestamps and typed lists need objects of the client's own classes. The
 * driver does not import the client, so it gets them as the result of a small query.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { shownValue } from '../../../core/options/arguments.ts'
import type { SqlParameter, SqlStatement } from '../sql/sql-engine.ts'
import { classOf, elementType, type ScalarType, scalarType } from '../sql/statement.ts'
import type { DuckdbConnection, DuckdbResult, DuckdbStatement } from './duckdb-client.ts'

const typeNames: Readonly<Record<ScalarType, string>> = {
  string: 'varchar',
  boolean: 'boolean',
  double: 'double',
  wide: 'hugeint',
  bigint: 'bigint',
  integer: 'integer',
  null: '"null"',
}

export async function runSql(
  connection: DuckdbConnection,
  sql: string,
  text?: string,
): Promise<DuckdbResult> {
  const statement = await connection.prepare(sql)
  if (text !== undefined) statement.bindVarchar(1, text)
  return statement.run()
}

export async function bindAll(
  connection: DuckdbConnection,
  statement: DuckdbStatement,
  parameters: SqlStatement['parameters'] = [],
): Promise<void> {
  for (const [index, value] of orderParameters(statement, parameters).entries()) {
    const at = index + 1
    if (Array.isArray(value)) {
      const sample = await runSql(connection, `select []::${typeNames[elementType(value)]}[]`)
      const type = sample.columnTypes()[0]
      const isBig = elementType(value) === 'bigint'
      const items = value.map((item) => (isBig && item !== null ? BigInt(item) : item))
      statement.bindList(at, items, type)
    } else if (classOf(value) === 'Date') {
      const ms = `${(value as Date).getTime()}`
      const sample = await runSql(connection, 'select make_timestamptz(?::bigint * 1000)', ms)
      const timestamp = (await sample.fetchChunk())?.getColumnValues(0)[0]
      statement.bindValue(at, timestamp, sample.columnTypes()[0])
    } else bindScalar(statement, at, value)
  }
}

function orderParameters(
  statement: DuckdbStatement,
  parameters: NonNullable<SqlStatement['parameters']>,
): readonly SqlParameter[] {
  const { parameterCount: length } = statement
  if (Array.isArray(parameters)) {
    if (parameters.length === length) return parameters
    throw new InvalidArgumentError(
      `parameters has ${parameters.length} values; expected ${length}, one for each marker in the statement`,
    )
  }
  const named = new Map(Object.entries(parameters))
  return Array.from({ length }, (_, index) => {
    const name = statement.parameterName(index + 1)
    const value = named.get(name)
    if (value !== undefined) return value
    throw new InvalidArgumentError(`parameters has no value for the marker ${shownValue(name)}`)
  })
}

function bindScalar(statement: DuckdbStatement, at: number, value: SqlParameter): void {
  const type = scalarType(value)
  if (classOf(value) === 'Uint8Array') statement.bindBlob(at, value as Uint8Array)
  else if (type === 'string') statement.bindVarchar(at, value as string)
  else if (type === 'boolean') statement.bindBoolean(at, value as boolean)
  else if (type === 'double') statement.bindDouble(at, value as number)
  else if (type === 'wide') statement.bindHugeInt(at, value as bigint)
  else if (type === 'bigint') statement.bindBigInt(at, BigInt(value as number))
  else if (type === 'integer') statement.bindInteger(at, value as number)
  else statement.bindNull(at)
}
