/**
 * Tells Holdfast's objects from the user's. A name counts only if a release creates exactly it, so `holdfast_notes` is the user's.
 */
import type { SqlDialect } from '../../core/ports/transaction.ts'
import { ledger } from '../../core/runtime/migrations/sql-schema.ts'
import { migrations as sqliteBaseline } from '../../drivers/sqlite/migrations.ts'
import { joinedSchemas, storeSchemas } from '../migrations/catalogue.ts'
import type { SqlObject } from './catalog.ts'
import { releasedRoutines } from './released-routines.ts'

/** The triggers and functions of a followed table, with the id of its feed. */
export const feedObject: RegExp = /^holdfast_change_([\da-f]{16})(?:_[a-z_]+)?$/
/** Those of a set of shards, with its tag. */
export const guardObject: RegExp =
  /^holdfast_guard_(?:log_|copy_)?([\da-f]{8})(?:_[\da-f]+)*(?:_rows)?$/

/** On SQLite, the code that uses them creates them. */
const unlistedTables = [
  'peer',
  'name_owner',
  'backup_source',
  'cache',
  'cache_change',
  'search_bulk',
  'search_index',
  'search_shard',
]
const creation =
  /create (?:or replace |unlogged )?(table|sequence|function|procedure) (?:if not exists )?(holdfast_\w+)/gi

/** Each release gives a routine another digest or version. */
const withoutVersion = (name: string): string =>
  name.replace(/_[\da-f]{8}$/, '').replace(/(_v\d|_verified)+$/, '')

function statementsOf(dialect: SqlDialect): readonly unknown[] {
  const schemas = [
    ...storeSchemas[dialect],
    ...(dialect === 'mysql' ? storeSchemas.mariadb : []),
    ...Object.values(joinedSchemas),
  ]
  const statements = schemas.map(({ baseline, migrations, routines }) => [
    baseline[dialect],
    migrations.map((migration) => migration[dialect]),
    routines?.[dialect],
  ])
  return dialect === 'sqlite' ? [statements, sqliteBaseline] : statements
}

export class OwnNames {
  readonly #dialect: SqlDialect
  readonly #tables = new Set([ledger])
  readonly #routines = new Set(releasedRoutines.map((name) => `holdfast_${name}`))

  /** @param searchShards the ids of the shards of search indexes, which have tables of their own on SQLite. */
  constructor(dialect: SqlDialect, searchShards: readonly string[] = []) {
    this.#dialect = dialect
    for (const [, kind = '', name = ''] of JSON.stringify(statementsOf(dialect)).matchAll(
      creation,
    )) {
      if (/table|sequence/i.test(kind)) this.#tables.add(name)
      else this.#routines.add(withoutVersion(name))
    }
    if (dialect === 'postgres') this.#tables.add('holdfast_replication')
    if (dialect !== 'sqlite') return
    for (const name of unlistedTables) this.#tables.add(`holdfast_${name}`)
    for (const id of searchShards) {
      for (const suffix of ['', '_fts', '_rank', '_word', '_number'])
        this.#tables.add(`holdfast_search_${id}${suffix}`)
    }
  }

  /** Whatever its schema. */
  has(object: SqlObject): boolean {
    const { kind, name, table } = object
    if (kind === 'table' || kind === 'sequence') return this.#tables.has(name)
    if (kind === 'publication') return name === 'holdfast_outbox'
    if (kind === 'view') return false
    if (kind !== 'trigger') return isGenerated(name) || this.#routines.has(withoutVersion(name))
    return isGenerated(sourceName(this.#dialect, object)) || this.#tables.has(table)
  }

  /** The first name of Holdfast's in the text of a routine, view or trigger. */
  findIn(body: string): string | undefined {
    return body
      .toLowerCase()
      .match(/\bholdfast_\w+/g)
      ?.find((name) => this.#tables.has(name) || this.#routines.has(withoutVersion(name)))
  }
}

const isGenerated = (name: string): boolean => feedObject.test(name) || guardObject.test(name)

/** The name that says which feed or set of shards an object belongs to. */
export const sourceName = (dialect: SqlDialect, { kind, name, body }: SqlObject): string =>
  dialect === 'postgres' && kind === 'trigger' ? body : name
