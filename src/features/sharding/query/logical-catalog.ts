/**
 * The catalog of the logical tables. A migration alters one physical table after another, so a logical table has the columns
 * and keys that all of its physical tables have.
 */
import type { SqlDialect } from '../../../core/ports/transaction.ts'
import type { Definition } from '../definition.ts'
import { type Fact, mysqlAggregates, type QueryColumn } from './catalog-facts.ts'
import { indexId, type UniqueIndex, uniqueIndexesOf } from './unique-indexes.ts'

export type { QueryColumn }

export interface ForeignKey {
  readonly table: string
  readonly columns: readonly string[]
  readonly parent: string
  readonly parentColumns: readonly string[]
}

/** Tables have their logical names, and functions are in lower case. */
export interface QueryCatalog {
  /** The schemas of the tables. On MySQL these are the names of the databases. */
  readonly schemas: ReadonlySet<string>
  /** The sharded and broadcast tables. One that does not exist has no columns. */
  readonly tables: ReadonlyMap<string, readonly QueryColumn[]>
  /** `table.column` of MySQL's INVISIBLE columns, which `*` leaves out. */
  readonly invisible: ReadonlySet<string>
  /** The columns that keep `*` of a table from being what any of its physical tables has, as during a rename. */
  readonly renamed: ReadonlyMap<string, readonly string[]>
  /** `table.column` of the columns whose type differs between physical tables. */
  readonly retyped: ReadonlySet<string>
  readonly primaryKeys: ReadonlyMap<string, readonly string[]>
  /** With the primary keys. A database enforces each in one physical table only. */
  readonly uniqueKeys: ReadonlyMap<string, readonly (readonly string[])[]>
  /** All unique indexes and exclusion constraints, with the primary keys. Empty on SQLite. */
  readonly uniqueIndexes: ReadonlyMap<string, readonly UniqueIndex[]>
  readonly foreignKeys: readonly ForeignKey[]
  /** The increment of each `table.column` that a sequence or AUTO_INCREMENT fills. */
  readonly counters: ReadonlyMap<string, string>
  /** The tables whose defaults may read the time. */
  readonly timestamped: ReadonlySet<string>
  /** The SQL modes of MySQL under which a database reads quotes or backslashes differently from the parser. */
  readonly quotingModes: ReadonlySet<string>
  /** With the partitions of the tables, which also show their rows under another name. */
  readonly views: ReadonlySet<string>
  /** On MySQL, the physical tables with an INSERT trigger of the user. */
  readonly triggered: ReadonlySet<string>
  readonly aggregates: ReadonlySet<string>
  readonly setReturning: ReadonlySet<string>
  /** Those that may read tables. On Postgres, immutable functions and those of extensions are left out. */
  readonly userFunctions: ReadonlySet<string>
}

/** The facts of one physical table, by position. */
type TableFacts = readonly Fact[]

/** The items of the first list that all lists have. */
function inAll<Item>(lists: readonly (readonly Item[])[], idOf: (item: Item) => string): Item[] {
  const ids = lists.map((list) => new Set(list.map(idOf)))
  return (lists[0] ?? []).filter((item) => ids.every((all) => all.has(idOf(item))))
}

function groupFacts(facts: readonly Fact[], idOf: (fact: Fact) => string): Map<string, Fact[]> {
  const groups = new Map<string, Fact[]>()
  for (const fact of facts) if (!groups.get(idOf(fact))?.push(fact)) groups.set(idOf(fact), [fact])
  return groups
}

const columnsOf = (facts: TableFacts) =>
  facts
    .filter(([kind]) => kind === 'column')
    .map(([, , name, , type, collation, isNullable, isGenerated, isInvisible]) => ({
      name,
      type: String(type).toLowerCase(),
      declaredType: String(type),
      collation: String(collation ?? ''),
      isNullable: !!isNullable,
      isGenerated: !!isGenerated,
      isInvisible: !!isInvisible,
    }))

function keysOf(facts: TableFacts, logicalNames: ReadonlyMap<unknown, string>) {
  const parts = facts.filter(([kind]) => kind === 'key')
  return [...groupFacts(parts, (fact) => `${fact[4]} ${fact[5]}`).values()]
    .filter((key) => key.every(([, , column]) => column !== null))
    .map((key) => ({
      isPrimary: key[0]?.[4] === 'PRIMARY',
      columns: key.map(([, , column]) => column),
      parent: logicalNames.get(key[0]?.[5]) ?? String(key[0]?.[5] ?? ''),
      parentColumns: key.map((fact) => String(fact[6] ?? '')),
    }))
}

function describeTable(
  table: string,
  physical: readonly TableFacts[],
  logicalNames: ReadonlyMap<unknown, string>,
  isPostgres: boolean,
) {
  // The database reports a missing table best.
  const existing = physical.filter((facts) => facts.some(([kind]) => kind === 'column'))
  const lists = existing.map(columnsOf)
  const columns = inAll(lists, ({ name }) => name)
  const settled = inAll(lists, ({ name, type }) => `${name} ${type}`)
  const others = new Set(lists.flat().map(({ name }) => name))
  for (const { name } of columns) others.delete(name)
  const keys = inAll(
    existing.map((facts) => keysOf(facts, logicalNames)),
    (key) => JSON.stringify(key),
  )
  const uniqueIndexes = inAll(
    existing.map((facts, at) => uniqueIndexesOf({ facts, columns: lists[at] ?? [], isPostgres })),
    indexId,
  )
  const qualified = ({ name }: QueryColumn): string => `${table}.${name}`
  return {
    table,
    columns,
    invisible: columns.filter(({ isInvisible }) => isInvisible).map(qualified),
    retyped: columns.filter((column) => !settled.includes(column)).map(qualified),
    renamed: lists.some(({ length }) => length === columns.length) ? [] : [...others],
    primaryKey: keys.find(({ isPrimary }) => isPrimary)?.columns ?? [],
    uniqueKeys: keys.filter(({ parent }) => !parent).map((key) => key.columns),
    uniqueIndexes,
    foreignKeys: keys.filter(({ parent }) => parent).map((key) => ({ ...key, table })),
  }
}

export function logicalCatalog(
  { logicalTables, tableShards, broadcast }: Definition,
  dialect: SqlDialect,
  databases: readonly (readonly Fact[])[],
): QueryCatalog {
  const logical = [...logicalTables.keys(), ...broadcast]
  const namesOf = (table: string) => tableShards.get(table)?.names ?? [table]
  const logicalNames = new Map(
    logical.flatMap((table) => namesOf(table).map((name) => [name, table])),
  )
  const byTable = databases.map((facts) =>
    groupFacts(
      facts.toSorted((one, other) => (one[3] ?? 0) - (other[3] ?? 0)),
      ([, name]) => name,
    ),
  )
  const described = logical.map((table) => {
    const physical = byTable.flatMap((facts) => namesOf(table).map((name) => facts.get(name) ?? []))
    return describeTable(table, physical, logicalNames, dialect === 'postgres')
  })
  const named = (wanted: Fact[0]): Set<string> =>
    new Set(databases.flat().flatMap(([kind, name]) => (kind === wanted ? [name] : [])))
  return {
    schemas: named('schema'),
    tables: new Map(described.map(({ table, columns }) => [table, columns])),
    invisible: new Set(described.flatMap(({ invisible }) => invisible)),
    renamed: new Map(
      described.flatMap(({ table, renamed }) => (renamed[0] ? [[table, renamed]] : [])),
    ),
    retyped: new Set(described.flatMap(({ retyped }) => retyped)),
    primaryKeys: new Map(described.map(({ table, primaryKey }) => [table, primaryKey])),
    uniqueKeys: new Map(described.map(({ table, uniqueKeys }) => [table, uniqueKeys])),
    uniqueIndexes: new Map(described.map((one) => [one.table, one.uniqueIndexes])),
    counters: new Map(
      databases
        .flat()
        .flatMap(([kind, name, column, , increment]) =>
          kind === 'counter' ? [[`${logicalNames.get(name)}.${column}`, String(increment)]] : [],
        ),
    ),
    timestamped: new Set([...named('clock')].map((name) => logicalNames.get(name) ?? name)),
    foreignKeys: described.flatMap(({ foreignKeys }) => foreignKeys),
    quotingModes: named('mode'),
    views: named('view'),
    triggered: named('trigger'),
    aggregates: dialect === 'mysql' ? new Set(mysqlAggregates) : named('aggregate'),
    setReturning: named('set'),
    userFunctions: named('function'),
  }
}
