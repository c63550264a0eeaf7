/**
 * Everything that the check knows of one database, as a plain value.
 */

import type { SqlDialect } from '../../../../core/ports/transaction.ts'
import { textOf } from '../../../../core/sql/join/runner.ts'
import { quoteNames } from '../../database/literals.ts'
import type { Shard, Steps } from '../../database/shard.ts'
import { query, queryEach } from '../../database/shard.ts'
import type { Definition } from '../../definition.ts'
import {
  lacksKeys,
  readUniqueness,
  type UniqueIndex,
  type Uniqueness,
} from '../../guard/uniqueness.ts'
import { factsText, selectFacts } from '../../query/catalog-facts.ts'
import { logicalCatalog } from '../../query/logical-catalog.ts'
import { isCheckedByPool } from '../../routing/writes/unique/indexes.ts'
import { sequenceUses } from '../code/draws.ts'
import { schemaGraph } from '../code/walk.ts'
import { readMysqlObjects } from './mysql.ts'
import type { SchemaObjects } from './objects.ts'
import { readPostgresObjects } from './postgres.ts'
import { readSqliteObjects } from './sqlite.ts'

/** Some rows of a text column in a primary key that lacks the shard key. An empty table has no sample. */
export interface Sample {
  readonly table: string
  readonly column: string
  /** Whether all have the form of a UUID, ULID or cuid. */
  readonly looksGenerated: boolean
}

export interface SchemaCatalog extends SchemaObjects, Uniqueness {
  readonly database: string
  readonly samples: readonly Sample[]
  /** Those of the indexes without the keys for which a pool asks the other shards. */
  readonly checkedByPool: readonly UniqueIndex[]
}

const readers = {
  postgres: readPostgresObjects,
  mysql: readMysqlObjects,
  sqlite: readSqliteObjects,
}

const sampleRows = 20
const generatedForms = [
  /^[\da-f]{8}(-?[\da-f]{4}){3}-?[\da-f]{12}$/i, // UUID
  /^[0-7][\da-hjkmnp-tv-z]{25}$/i, // ULID
  /^(?=.*\d)(c[\da-z]{24}|[a-z][\da-z]{23})$/, // cuid and cuid2
]

export const readObjects = (definition: Definition, dialect: SqlDialect): Steps<SchemaObjects> =>
  readers[dialect](quoteNames([...definition.tables.keys(), ...definition.broadcast]))

function* readSamples(
  definition: Definition,
  { dialect }: Shard,
  { columns, relations, indexes }: SchemaObjects & Uniqueness,
): Steps<Sample[]> {
  const wanted = indexes.flatMap((index) => {
    const { table, isPrimary, columns: parts } = index
    const isDenied = relations.some((one) => one.name === table && one.isVisible && one.isDenied)
    if (!isPrimary || isDenied || !lacksKeys(definition, index)) return []
    return columns.filter(
      (one) => one.table === table && parts.includes(one.name) && /char|text|^$/.test(one.type),
    )
  })
  const found = yield* queryEach(
    wanted.map(
      ({ table, name }) =>
        `SELECT ${dialect.keyText([dialect.quote(name)])} AS value FROM ${dialect.quote(table)} LIMIT ${sampleRows}`,
    ),
  )
  return wanted.flatMap(({ table, name: column }, at) => {
    const values = (found[at] ?? []).map(({ value }) => textOf(value))
    const looksGenerated = values.every((value) => generatedForms.some((form) => form.test(value)))
    return values.length > 0 ? { table, column, looksGenerated } : []
  })
}

function* readCheckedByPool(
  definition: Definition,
  shard: Shard,
  indexes: readonly UniqueIndex[],
): Steps<UniqueIndex[]> {
  const dialect = shard.dialect.name
  // The pool sees a key WITHOUT OVERLAPS of MariaDB as a plain one.
  const wanted = indexes.filter(
    (index) =>
      !(index.isExclusion ? dialect === 'mysql' : index.isPrimary) && lacksKeys(definition, index),
  )
  if (dialect === 'sqlite' || wanted.length === 0) return []
  const { rows } = yield selectFacts(shard, [...new Set(wanted.map(({ table }) => table))])
  const { uniqueIndexes } = logicalCatalog(physicalDefinition(definition), dialect, [
    JSON.parse(factsText(rows)),
  ])
  return wanted.filter(({ table, name }) =>
    uniqueIndexes
      .get(table)
      ?.some((one) => [name, `${table}.${name}`].includes(one.name) && isCheckedByPool(one)),
  )
}

/** Takes each table shard for a table of its own. */
export const physicalDefinition = ({
  tables,
  broadcast,
}: Pick<Definition, 'tables' | 'broadcast'>): Definition => ({
  tables,
  broadcast,
  logicalTables: tables,
  tableShards: new Map(),
  generatedIds: new Map(),
})

/** It only reads, and can run inside any transaction. */
export function* readSchemaCatalog(definition: Definition, shard: Shard): Steps<SchemaCatalog> {
  const dialect = shard.dialect.name
  if (dialect === 'postgres') yield* query('SET LOCAL jit = off')
  const objects = yield* readObjects(definition, dialect)
  const draws = sequenceUses(schemaGraph(objects, definition)).flatMap(({ quoted, fills }) =>
    fills.map((column) => ({ ...column, sequence: quoted })),
  )
  const catalog = { ...objects, ...(yield* readUniqueness(shard, definition.tables, draws)) }
  const samples = yield* readSamples(definition, shard, catalog)
  const checkedByPool = yield* readCheckedByPool(definition, shard, catalog.indexes)
  return { ...catalog, database: shard.name, samples, checkedByPool }
}
