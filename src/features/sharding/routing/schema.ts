/**
 * The tables as routing sees them: the definition, the catalog, and the dialect's rules for names and literals.
 */

import { kindOfType } from '../database/catalog.ts'
import { dialects } from '../database/dialects.ts'
import type { Router } from '../map/router.ts'
import type { CanonicalKey } from '../map/shard-key.ts'
import type { QueryCatalog, QueryColumn } from '../query/logical-catalog.ts'
import { unsupportedSql } from '../sql/refusal.ts'
import type { TableReference } from '../sql/syntax/tree.ts'
import type { TableKind } from './analysis/model.ts'

export interface Schema {
  readonly router: Router
  readonly catalog: QueryCatalog
  readonly isPostgres: boolean
  quote(name: string): string
  /** MySQL ignores the case of column names. */
  fold(column: string): string
  shardKey(table: string): readonly string[]
  /** Empty without table shards. */
  tableKey(table: string): readonly string[]
}

export function createSchema(router: Router, catalog: QueryCatalog): Schema {
  const { shards, logicalTables, tableShards } = router.set
  const isPostgres = [...shards.values()][0]?.dialect.name === 'postgres'
  const fold = (column: string): string => (isPostgres ? column : column.toLowerCase())
  return {
    router,
    catalog,
    isPostgres,
    quote: dialects[isPostgres ? 'postgres' : 'mysql'].quote,
    fold,
    shardKey: (table) => logicalTables.get(table)?.map(fold) ?? [],
    tableKey: (table) => tableShards.get(table)?.keys.map(fold) ?? [],
  }
}

export const isSameLetters = (one: string | undefined, other: string): boolean =>
  one?.toLowerCase() === other.toLowerCase()

export const caseRefusal = (name: string, expected: string): Error =>
  unsupportedSql(
    `The name ${name} differs from ${expected} only in case, so its meaning depends on the server`,
    `Write ${expected}`,
  )

export function tableKind(schema: Schema, reference: TableReference): TableKind {
  const { logicalTables, tableShards, broadcast } = schema.router.set
  const { name } = reference.name
  const qualifier = reference.schema?.name
  const system = schema.isPostgres
    ? /^(pg_catalog|information_schema)$/
    : /^(information_schema|performance_schema|mysql|sys)$/i
  if (system.test(qualifier ?? '')) return 'system'
  const isElsewhere = qualifier !== undefined && !schema.catalog.schemas.has(qualifier)
  // Before the first migration no schema is known.
  if (isElsewhere && schema.isPostgres && schema.catalog.schemas.size > 0) return 'unsharded'
  const isSharded = logicalTables.has(name)
  if (isSharded || broadcast.includes(name)) {
    if (!isElsewhere || schema.isPostgres) return isSharded ? 'sharded' : 'broadcast'
    throw unsupportedSql(
      `The statement names ${name} in the database ${qualifier}, which is not known as a shard`,
      'Leave out the name of the database',
    )
  }
  for (const { table, names } of tableShards.values()) {
    if (names.some((physical) => isSameLetters(physical, name)))
      throw unsupportedSql(`${name} is a physical table of ${table}`, `Name ${table} instead`)
  }
  if (schema.isPostgres) return name.startsWith('pg_') ? 'system' : 'unsharded'
  const similar = [...logicalTables.keys(), ...broadcast].find((own) => isSameLetters(own, name))
  if (similar !== undefined) throw caseRefusal(name, similar)
  return 'unsharded'
}

/** @param isKey the start has checked that the collation of a key tells all valid keys apart. */
export function domainOf({ type, collation }: QueryColumn, isKey: boolean): string {
  const kind = kindOfType(type)
  const isExact = kind !== 'text' || isKey || /^(default|C|POSIX|.*_bin)$/.test(collation)
  return kind !== undefined && isExact ? kind : `${kind ?? type} ${collation}`
}

/** Means the same under every `sql_mode` and `standard_conforming_strings`. On MySQL it has no `?`, which mysql2 would replace. */
export function literalSql({ isPostgres }: Schema, value: string | bigint): string {
  if (typeof value === 'bigint') return String(value)
  if (/^[\w./@-]*$/.test(value)) return `'${value}'`
  if (isPostgres) return `E'${value.replaceAll(/['\\]/g, '$&$&')}'`
  return `_utf8mb4 X'${Buffer.from(value).toString('hex')}'`
}

/** A condition that these columns have one of the keys. */
export function amongSql(
  schema: Schema,
  columns: readonly string[],
  keys: readonly CanonicalKey[],
): string {
  if (keys.length === 0) return '1 = 0'
  return `(${columns}) IN (${keys.map((key) => `(${key.map((part) => literalSql(schema, part))})`)})`
}
