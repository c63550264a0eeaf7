/**
 * Everything that the check knows of one database, as a plain value.
 */
import type { SqlDialect } from '../../../ports/transaction.ts'
import { textOf } from '../../../primitives/join/runner.ts'
import type { Shard, Steps } from '../../database/shard.ts'
import type { Definition } from '../../definition.ts'
import { readUniqueness, type Uniqueness } from '../../guard/uniqueness.ts'
import { query, queryEach, quoteNames } from '../../resharding/schema/engine.ts'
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
  { tables }: Definition,
  { dialect }: Shard,
  { columns, relations, indexes }: SchemaObjects & Uniqueness,
): Steps<Sample[]> {
  const wanted = indexes.flatMap(({ table, isPrimary, columns: parts }) => {
    const isDenied = relations.some((one) => one.name === table && one.isVisible && one.isDenied)
    if (!isPrimary || isDenied || tables.get(table)?.every((key) => parts.includes(key))) return []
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

/** It only reads, and can run inside any transaction. */
export function* readSchemaCatalog(definition: Definition, shard: Shard): Steps<SchemaCatalog> {
  const { name: dialect, quote } = shard.dialect
  if (dialect === 'postgres') yield* query('SET LOCAL jit = off')
  const objects = yield* readObjects(definition, dialect)
  const draws = sequenceUses(schemaGraph(objects, definition)).flatMap(({ sequence, fills }) => {
    const name = (sequence.isVisible ? [] : [sequence.schema]).concat(sequence.name).map(quote)
    return fills.map((column) => ({ ...column, sequence: name.join('.') }))
  })
  const catalog = { ...objects, ...(yield* readUniqueness(shard, definition.tables, draws)) }
  const samples = yield* readSamples(definition, shard, catalog)
  return { ...catalog, database: shard.name, samples }
}
