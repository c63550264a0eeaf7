/**
 * Checks of a statement and its parameters, so that both engines accept and refuse the same values.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { requireText, requireWellFormed, shownValue } from '../../../core/options/arguments.ts'
import type { SqlEngine, SqlParameter, SqlStatement } from './sql-engine.ts'

/** The SQL type of a parameter that can be an element of a list. `wide` is an integer beyond 64 bits. */
export type ScalarType = (typeof scalarTypes)[number]

/** Each number type holds the values of those after it. */
const scalarTypes = ['string', 'boolean', 'double', 'wide', 'bigint', 'integer', 'null'] as const

const sqlLengthMax = 2 ** 24
const digitsMax = 38

/** Avoids `instanceof`, which fails for values from another realm, as under Jest. */
export const classOf = (value: unknown): string =>
  Object.prototype.toString.call(value).slice('[object '.length, -1)

/** The narrowest type that holds the value. */
export function scalarType(value: SqlParameter): ScalarType {
  if (value === null) return 'null'
  if (typeof value === 'bigint') return BigInt.asIntN(64, value) === value ? 'bigint' : 'wide'
  if (typeof value !== 'number') return typeof value === 'boolean' ? 'boolean' : 'string'
  if (!Number.isSafeInteger(value) || Object.is(value, -0)) return 'double'
  return value === (value | 0) ? 'integer' : 'bigint'
}

export function elementType(list: readonly SqlParameter[]): ScalarType {
  const types = new Set(list.map(scalarType))
  return scalarTypes.find((type) => types.has(type)) ?? 'null'
}

/** @throws {InvalidArgumentError} */
export function requireEngine(subject: string, engine: SqlEngine): void {
  if (typeof engine?.query === 'function') return
  throw new InvalidArgumentError(
    `${subject} is not a SQL engine; expected what duckdb() or spark() returns`,
  )
}

/** @throws {InvalidArgumentError} */
export function requireStatement(statement: SqlStatement): void {
  if (classOf(statement) !== 'Object') {
    throw new InvalidArgumentError(
      `the statement is ${shownValue(statement)}; expected { sql, parameters }`,
    )
  }
  const { sql, parameters = [] } = statement
  requireText('sql', sql, sqlLengthMax)
  // DuckDB would run the text before it.
  if (sql.includes('\0'))
    throw new InvalidArgumentError('sql has a NUL character; expected such text in a parameter')
  if (Array.isArray(parameters)) {
    for (const [index, value] of parameters.entries())
      requireParameter(`parameters[${index}]`, value)
  } else if (classOf(parameters) === 'Object') {
    for (const [name, value] of Object.entries(parameters))
      requireParameter(`parameters.${name}`, value)
  } else {
    throw new InvalidArgumentError(
      `parameters is of the type ${classOf(parameters)}; expected a list or an object`,
    )
  }
}

function requireParameter(subject: string, value: unknown): void {
  if (Array.isArray(value)) {
    const types = new Set<string>()
    for (const [index, element] of value.entries()) {
      requireScalar(`${subject}[${index}]`, element, 'a string, number, bigint, boolean or null')
      if (element !== null) types.add(typeof element)
    }
    if (types.size <= 1) return
    throw new InvalidArgumentError(
      `${subject} mixes ${[...types].join(' and ')}; expected elements of one type`,
    )
  }
  if (classOf(value) === 'Date') {
    if (!Number.isNaN((value as Date).getTime())) return
    throw new InvalidArgumentError(`${subject} is an invalid Date; expected a valid one`)
  }
  if (classOf(value) !== 'Uint8Array')
    requireScalar(subject, value, 'a string, number, bigint, boolean, Date, bytes, list or null')
}

function requireScalar(subject: string, value: unknown, expected: string): void {
  if (typeof value === 'string') requireWellFormed(subject, value)
  else if (typeof value === 'bigint') {
    if (`${value}`.replace('-', '').length <= digitsMax) return
    throw new InvalidArgumentError(`${subject} is too large; expected at most ${digitsMax} digits`)
  } else if (value !== null && typeof value !== 'number' && typeof value !== 'boolean') {
    throw new InvalidArgumentError(
      `${subject} is of the type ${classOf(value)}; expected ${expected}`,
    )
  }
}
