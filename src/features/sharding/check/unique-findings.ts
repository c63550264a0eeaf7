/**
 * The rules for unique indexes. A database enforces each in one physical table, so one that lacks the keys needs another reason
 * why its values do not repeat.
 */
import type { Definition } from '../definition.ts'
import type { UniqueIndex } from '../guard/uniqueness.ts'
import type { Sample, SchemaCatalog } from './catalog/catalog.ts'
import type { TableColumn } from './catalog/objects.ts'
import type { SchemaGraph } from './code/walk.ts'
import { findingId, fold, type PlacedTable, type SchemaFinding } from './finding.ts'

export interface CheckedDefinition extends Definition {
  readonly guard?: boolean | undefined
}

export interface SpreadIndex extends UniqueIndex {
  readonly owner: PlacedTable
  /** The key columns that it lacks. */
  readonly missing: readonly string[]
}

const randomCall = /(uuid\w*|ulid|cuid|nanoid|random\w*|\brand)["`]?\s*\(/i
const uuidType = /^(uuid|ulid|binary\(16\))$/
const integerType = /^((tiny|small|medium|big)?int(eger|\d)?\b|(numeric|decimal)\(\d+(,0)?\))/

/** The unique indexes whose equal values can be in different physical tables. */
export function spreadIndexes(
  definition: Definition,
  { indexes }: SchemaCatalog,
  { resolve, parentsOf }: SchemaGraph,
): SpreadIndex[] {
  return indexes.flatMap((index) => {
    const owner = resolve([index.table]).placed
    if (owner === undefined) return []
    const lacks = (column: string): boolean => !index.columns.map(fold).includes(fold(column))
    // The children of one row are in its database.
    const hasParent = parentsOf(owner).some(({ columns }) => !columns.some(lacks))
    const shardKey = hasParent ? [] : (definition.logicalTables.get(owner.logical) ?? [])
    const keys = new Set([...shardKey, ...(definition.tableShards.get(owner.logical)?.keys ?? [])])
    const missing = [...keys].filter(lacks)
    return missing.length > 0 ? { ...index, owner, missing } : []
  })
}

export const hasGeneratedId = ({ generatedIds }: Definition, index: SpreadIndex): boolean =>
  (generatedIds.get(index.owner.logical) ?? []).some((column) =>
    index.columns.map(fold).includes(fold(column)),
  )

const columnsOf = (graph: SchemaGraph, index: UniqueIndex): TableColumn[] =>
  graph.columnsOf(index.table).filter(({ name }) => index.columns.includes(name))

/** The rule for sequences checks the offsets of a counter. */
function isFilledByDatabase(catalog: SchemaCatalog, index: UniqueIndex): boolean {
  const fills = (table = '', column = ''): boolean =>
    index.columns.includes(column) && fold(table) === fold(index.table)
  return (
    catalog.allCounters.some(({ table, column }) => fills(table, column)) ||
    catalog.code.some(
      ({ kind, table, name, body }) =>
        kind === 'default' && fills(table, name) && randomCall.test(body ?? ''),
    )
  )
}

function judgePrimaryKey(
  graph: SchemaGraph,
  index: SpreadIndex,
  samples: readonly (Sample & { readonly logical: string })[],
): SchemaFinding['severity'] | undefined {
  const types = columnsOf(graph, index).map(({ type }) => type)
  if (types.length === 1 && uuidType.test(types[0] ?? '')) return undefined
  if (types.length === 1 && integerType.test(types[0] ?? '')) return 'warning'
  const looksGenerated = index.columns.some((column) => {
    const own = samples.filter(
      (one) => one.logical === index.owner.logical && one.column === column,
    )
    return own.length > 0 && own.every((one) => one.looksGenerated)
  })
  return looksGenerated || types.some((type) => uuidType.test(type)) ? 'warning' : 'error'
}

/** @param samples of all databases, because a new one has no rows. */
export function uniqueFindings(
  definition: CheckedDefinition,
  catalog: SchemaCatalog,
  graph: SchemaGraph,
  samples: readonly Sample[],
): SchemaFinding[] {
  const spread = spreadIndexes(definition, catalog, graph)
  const hasPool = definition.guard !== false && catalog.dialect !== 'sqlite'
  const checked = hasPool ? catalog.checkedByPool : []
  const named = samples.map((one) => ({
    ...one,
    logical: graph.resolve([one.table]).placed?.logical ?? '',
  }))
  return spread.flatMap((index): SchemaFinding | [] => {
    const { owner, columns, missing, isPrimary } = index
    const implies = (other: UniqueIndex): boolean =>
      other.name === index.name ||
      (other.isPlain && other.columns.every((column) => columns.includes(column)))
    const isCovered = checked.some((other) => other.table === index.table && implies(other))
    if (isCovered || hasGeneratedId(definition, index) || isFilledByDatabase(catalog, index))
      return []
    const unchecked = definition.guard !== false ? 'error' : 'warning'
    const severity = isPrimary ? judgePrimaryKey(graph, index, named) : unchecked
    if (severity === undefined) return []
    const table = owner.logical
    const kind = isPrimary ? 'primary-key' : 'unique-index'
    const subject = `the ${isPrimary ? 'primary key' : 'unique index'} of ${table} (${columns})`
    const unaided = hasPool && !isPrimary ? ', and the pool cannot check it' : ''
    const example = `${table}.${columnsOf(graph, index)[0]?.name ?? 'column'}`
    const otherRemedy =
      hasPool && isPrimary
        ? `add a second unique index on (${columns}), which the pool checks`
        : `add ${missing} to it`
    return {
      id: findingId(kind, `${table}.${columns}`),
      kind,
      severity,
      table,
      problem: `${subject} lacks ${missing}${unaided}, so another shard would accept the same value`,
      remedy: `list "${example}" in generatedIds if its values never repeat, or ${otherRemedy}`,
    }
  })
}

export function generatedIdFindings(
  { generatedIds }: Definition,
  { columns }: SchemaCatalog,
  { resolve }: SchemaGraph,
): SchemaFinding[] {
  return [...generatedIds].flatMap(([table, names]) => {
    const present = columns
      .filter((column) => resolve([column.table]).placed?.logical === table)
      .map(({ name }) => fold(name))
    // A new database may not have the table yet.
    const missing = present.length > 0 ? names.filter((name) => !present.includes(fold(name))) : []
    return missing.map((name) => ({
      id: findingId('generated-id', `${table}.${name}`),
      kind: 'generated-id',
      severity: 'error',
      table,
      problem: `generatedIds lists ${table}.${name}, and ${table} has no such column`,
      remedy: 'correct or remove that entry',
    }))
  })
}
