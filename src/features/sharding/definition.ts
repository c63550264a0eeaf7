/**
 * Validates the options `tables` and `broadcast` of `shards`, and derives the physical tables.
 */
import { InvalidArgumentError } from '../../core/errors/errors.ts'
import {
  requireFunction,
  requireInteger,
  requireList,
  requireObject,
  requireOneOf,
  requireText,
  shownValue,
} from '../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../core/options/option-names.ts'
import type { HoldfastNode } from '../../core/ports/node.ts'
import type { Tables } from './database/catalog.ts'
import type { TableShards, TableShardsOptions } from './map/table-shards.ts'

export interface ShardedTableOptions {
  /** The columns of the shard key, which chooses the database. */
  readonly key: string | readonly string[]
  /** Splits the table into several tables in each database. */
  readonly tableShards?: TableShardsOptions
}

export type TablesOption = Readonly<
  Record<string, string | readonly string[] | ShardedTableOptions>
>

export interface Definition {
  /** The sharded tables as the databases name them. */
  readonly tables: Tables
  /** The sharded tables as queries name them. */
  readonly logicalTables: Tables
  readonly tableShards: ReadonlyMap<string, TableShards>
  readonly broadcast: readonly string[]
  /** By logical table, the columns whose values the user guarantees to be unique across all shards. */
  readonly generatedIds: ReadonlyMap<string, readonly string[]>
  /** The ids of the findings of `check()` that the user has reviewed. */
  readonly accept?: readonly string[]
}

/** SQLite allows no more branches in a union. */
const physicalTablesMax = 500

const tableNames = optionNames<ShardedTableOptions>({ key: true, tableShards: true })
const tableShardsNames = optionNames<TableShardsOptions>({
  count: true,
  key: true,
  by: true,
  name: true,
})

export function requireName(
  subject: string,
  name: string,
  pattern: RegExp,
  lengthMax: number,
): void {
  requireText(subject, name, lengthMax)
  if (pattern.test(name)) return
  throw new InvalidArgumentError(
    `${subject} is ${shownValue(name)}; expected it to match ${pattern}`,
  )
}

const requireIdentifier = (subject: string, name: string): void =>
  requireName(subject, name, /^\w+$/, 63)

const isOptions = (value: TablesOption[string]): value is ShardedTableOptions =>
  typeof value === 'object' && value !== null && !Array.isArray(value)

/** @param keyColumns how many the placement needs. @throws {InvalidArgumentError} */
export function parseDefinition(
  node: HoldfastNode,
  subject: string,
  input: {
    readonly tables: TablesOption
    readonly broadcast?: readonly string[]
    readonly generatedIds?: readonly string[]
    readonly accept?: readonly string[]
  },
  keyColumns: number | undefined,
): Definition {
  requireObject(`tables ${subject}`, input.tables)
  requireList(`tables ${subject}`, Object.keys(input.tables), 100)
  const logicalTables = new Map<string, readonly string[]>()
  const tableShards = new Map<string, TableShards>()
  let columns = keyColumns
  for (const [table, value] of Object.entries(input.tables)) {
    requireIdentifier(`name of a table ${subject}`, table)
    if (isOptions(value)) checkOptionNames(node, `the table ${table} ${subject}`, value, tableNames)
    const options: ShardedTableOptions = isOptions(value) ? value : { key: value }
    const keys = [options.key].flat()
    requireInteger(`number of key columns of ${table}`, keys.length, columns ?? 1, columns ?? 3)
    for (const key of keys) requireIdentifier(`shard key of ${table}`, key)
    columns = keys.length
    logicalTables.set(table, keys)
    if (options.tableShards !== undefined)
      tableShards.set(table, parseTableShards(node, table, keys, options.tableShards))
  }
  const { broadcast = [], accept = [] } = input
  if (!Array.isArray(accept) || accept.length > 0) requireList(`accept ${subject}`, accept, 10_000)
  for (const id of accept) requireText(`an entry of accept ${subject}`, id, 2_000)
  if (!Array.isArray(broadcast) || broadcast.length > 0)
    requireList(`broadcast ${subject}`, broadcast, 100)
  for (const table of broadcast) requireIdentifier(`name of a broadcast table ${subject}`, table)
  const physical = [...logicalTables].flatMap(([table, keys]) =>
    (tableShards.get(table)?.names ?? [table]).map((name) => [name, keys] as const),
  )
  requireInteger(`number of physical tables ${subject}`, physical.length, 1, physicalTablesMax)
  requireDistinct(subject, [...physical.map(([name]) => name), ...broadcast])
  requireDistinct(subject, [...logicalTables.keys(), ...broadcast])
  return {
    tables: new Map(physical),
    logicalTables,
    tableShards,
    broadcast: [...broadcast],
    accept: [...accept],
    generatedIds: parseGeneratedIds(subject, [...logicalTables.keys()], input.generatedIds),
  }
}

function parseGeneratedIds(
  subject: string,
  tables: readonly string[],
  names: readonly string[] = [],
): Map<string, string[]> {
  if (!Array.isArray(names) || names.length > 0)
    requireList(`generatedIds ${subject}`, names, 1_000)
  const columns = new Map<string, string[]>()
  for (const name of names) {
    requireText(`an entry of generatedIds ${subject}`, name, 200)
    const [, table = '', column = ''] = /^(\w+)\.(.+)$/.exec(name) ?? []
    if (!tables.includes(table)) {
      throw new InvalidArgumentError(
        `an entry of generatedIds ${subject} is ${shownValue(name)}; expected a sharded table and its column, such as "${tables[0]}.id"`,
      )
    }
    columns.set(table, [...(columns.get(table) ?? []), column])
  }
  return columns
}

function requireDistinct(subject: string, names: readonly string[]): void {
  const duplicate = names.find((name, at) => names.indexOf(name) !== at)
  if (duplicate === undefined) return
  throw new InvalidArgumentError(`the tables ${subject} have ${duplicate} twice; expected once`)
}

function parseTableShards(
  node: HoldfastNode,
  table: string,
  shardKey: readonly string[],
  options: TableShardsOptions,
): TableShards {
  const subject = `tableShards of ${table}`
  requireObject(subject, options)
  checkOptionNames(node, subject, options, tableShardsNames)
  const { count, key = shardKey, by = 'hash', name = (index) => `${table}_${index}` } = options
  requireInteger(`count in ${subject}`, count, 1, 256)
  if (typeof by !== 'function') requireOneOf(`by in ${subject}`, by, ['hash', 'modulo'])
  requireFunction(`name in ${subject}`, name)
  const keys = [key].flat()
  requireInteger(`number of key columns in ${subject}`, keys.length, 1, by === 'modulo' ? 1 : 3)
  for (const column of keys) requireIdentifier(`key in ${subject}`, column)
  const names = Array.from({ length: count }, (_, index) => name(index))
  for (const tableName of names) requireIdentifier(`a name in ${subject}`, tableName)
  const positions = keys.map((column) => shardKey.indexOf(column))
  const inShardKey = positions.includes(-1) ? undefined : positions
  return { table, names, nextName: nameBeyond(name, count), keys, by, inShardKey }
}

function nameBeyond(name: (index: number) => unknown, count: number): string | undefined {
  try {
    const next = name(count)
    return typeof next === 'string' ? next : undefined
  } catch {
    return undefined // the function need not accept this index
  }
}
