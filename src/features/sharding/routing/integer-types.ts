/**
 * On MySQL, a union of table shards drops the length of a TINYINT(1), and a merged subquery turns integers into BIGINTs. Clients
 * convert values by these types, so the declared ones are restored.
 */

import type { TypeCast } from '../database/mariadb-literals.ts'
import { fieldsOf } from '../merge/result.ts'
import { type Binding, isQuery, type Scopes, scopesOf } from '../merge/scopes.ts'
import type { SqlResult } from '../sql/pool/types.ts'
import type { Expression, Query } from '../sql/syntax/tree.ts'
import type { RoutedCall } from './call.ts'
import { hasUnion, namesOf } from './physical.ts'
import type { Plan } from './plan.ts'
import { shardKeysOf } from './values.ts'

/** The name and number of a type in the protocol. */
interface Integer {
  readonly declared: RegExp
  readonly type: string
  readonly columnType: number
  readonly length?: number
}

const boolean: Integer = { declared: /^tinyint\(1\)/, type: 'TINY', columnType: 1, length: 1 }
/** TINY and LONGLONG, which a union or a merge reports in place of the declared type. */
const changedColumnTypes = [1, 8]

const integers: readonly Integer[] = [
  boolean,
  { declared: /^tinyint/, type: 'TINY', columnType: 1 },
  { declared: /^smallint/, type: 'SHORT', columnType: 2 },
  { declared: /^mediumint/, type: 'INT24', columnType: 9 },
  { declared: /^int/, type: 'LONG', columnType: 3 },
]

function typeOfOutput(scopes: Scopes, query: Query, at: number): string | undefined {
  const computed = (type: string | undefined) => type?.replace(/\(\d+\)/, '')
  function typeOfColumn({ relation: { body, columns = [] }, name, type }: Binding) {
    const position = columns.findIndex((one) => one.name === name)
    return body ? typeOfOutput(scopes, body, position) : type
  }
  function typeOf(node: Expression | undefined): string | undefined {
    if (node?.kind === 'subquery') return computed(typeOfOutput(scopes, node.query, 0))
    if (node?.kind === 'call' && /^(min|max)$/.test(node.name) && !node.window)
      return computed(typeOf(node.arguments[0]?.expression))
    const column = node && scopes.bindings.get(node)
    return column && typeOfColumn(column)
  }
  if (query.kind === 'set operation') {
    const left = typeOfOutput(scopes, query.left, at)
    const right = typeOfOutput(scopes, query.right, at)
    return left === right ? computed(left) : undefined
  }
  const { binding, item } = scopes.results.get(query)?.[at] ?? {}
  return binding ? typeOfColumn(binding) : typeOf(item?.expression)
}

const declaredTypes = new WeakMap<Plan, ReadonlyMap<string, Integer>>()

/** By the name of the output, which is all that `typeCast` knows of it. */
function findDeclared(plan: Plan): Map<string, Integer> {
  const { schema, results } = plan
  const { tree } = plan.statement
  if (!isQuery(tree) || schema.catalog.retyped.size > 0) return new Map()
  const scopes = scopesOf(plan)
  const outputs = (scopes.results.get(tree) ?? []).map(({ name }, at) => {
    const type = typeOfOutput(scopes, tree, at) ?? ''
    return { name, integer: integers.find(({ declared }) => declared.test(type)) }
  })
  return new Map(
    outputs.flatMap(({ name, integer }) => {
      const canChange = integer && (integer === boolean || results.size > 1)
      const isAmbiguous = outputs.some((other) => other.name === name && other.integer !== integer)
      return canChange && !isAmbiguous ? [[name, integer]] : []
    }),
  )
}

export function withIntegerTypes(
  call: RoutedCall,
  execute: (call: RoutedCall) => Promise<SqlResult>,
): Promise<SqlResult> {
  const { access, plan, request } = call
  if (plan.schema.isPostgres || plan.sharded.length === 0) return execute(call)
  if (!declaredTypes.has(plan)) declaredTypes.set(plan, findDeclared(plan))
  const declared = declaredTypes.get(plan)
  if (!declared?.size) return execute(call)
  const hasSubqueries = plan.results.size > 1
  const mayMerge =
    hasSubqueries && shardKeysOf(plan.schema, plan.sharded, request.values)?.length !== 1
  if (!mayMerge && !hasUnion(namesOf(plan, request.values))) return execute(call)

  const [shard] = access.router.set.shards.values()
  const defaults = Object(shard?.database.underlyingClient?.()).pool?.config?.connectionConfig
  const given = request.options?.typeCast
  // As in mysql2, only a function overrides a function of the pool.
  const userCast = [given, defaults?.typeCast].find((cast) => typeof cast === 'function')
  const needsCast = given !== false && (userCast || hasSubqueries)
  const options = needsCast
    ? { ...request.options, typeCast: restoringCast(declared, userCast) }
    : request.options
  return execute({ ...call, request: { ...request, options } }).then((result) => [
    access.client.rowsOf(result),
    fieldsOf(result).map((field) => restoreField(field, declared.get(field.name))),
  ])
}

/** Shows the user's `typeCast` the declared types, and gives the numbers that those would give. */
function restoringCast(
  declared: ReadonlyMap<string, Integer>,
  userCast: TypeCast = (_field, next) => next(),
): TypeCast {
  return (field, next) => {
    const integer = declared.get(field.name)
    // The catalog can be older than a change of the column's type.
    if (integer === undefined || !/^(TINY|LONGLONG)$/.test(field.type)) return userCast(field, next)
    function read(): unknown {
      const value = next()
      return value !== null && Number.isSafeInteger(Number(value)) ? Number(value) : value
    }
    return userCast({ ...field, type: integer.type, length: integer.length ?? field.length }, read)
  }
}

/** Returns a copy, because mysql2 keeps the fields of a prepared statement, and parses its next result by them. */
function restoreField<Field extends { readonly columnType?: number }>(
  field: Field,
  integer: Integer | undefined,
): Field {
  if (integer === undefined || !changedColumnTypes.includes(field.columnType ?? 0)) return field
  const { columnType, length } = integer
  const changes = { columnType, type: columnType, ...(length && { columnLength: length }) }
  return Object.assign(Object.create(Object.getPrototypeOf(field)), field, changes)
}
