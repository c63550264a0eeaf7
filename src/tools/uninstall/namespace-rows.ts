/**
 * The rows of a namespace in the SQL tables that `Transfer.clear` leaves. Each table names its owner in one of a few forms.
 *
 * One form is ambiguous: `shop/eu/mail` is `eu/mail` of `shop`, or `mail` of `shop/eu`. A node stores a claim for such a name,
 * with the length of its namespace. Rows with an ambiguous name and no claim are reported, and never deleted.
 */
import type { DatabaseStore } from '../../core/ports/database-store.ts'
import { joinedNamesSpace } from '../../core/ports/queue-store.ts'
import type { SqlDialect } from '../../core/ports/transaction.ts'
import { namespaceOfScope } from '../../drivers/shared/connection/namespaces.ts'
import { scopeOf } from '../../drivers/shared/names.ts'
import { deleteRows } from '../../drivers/shared/transfer/sql-clear.ts'
import { prefixRange, sqlStore } from '../../drivers/shared/transfer/sql-store.ts'
import { selectTexts } from './catalog.ts'

/** Tables without their prefix. A column may be named `key` on one engine and `name` on another. */
type Columns = Readonly<Record<string, string | Partial<Record<SqlDialect, string>>>>

/** The column starts with the result of `scopeOf`. */
const scoped: Columns = {
  cache: 'space',
  cache_change: 'space',
  cache_space: 'space',
  lease_holder: { sqlite: 'key', mysql: 'name' },
  lease_place: { sqlite: 'key' },
  lease_waiter: 'name',
  lease: 'name',
  advisory_lock: 'name',
  rate: { postgres: 'key', mysql: 'name' },
  registry_entry: { postgres: 'registry', mysql: 'registry' },
  registry_session: { postgres: 'registry', mysql: 'registry' },
  registry: 'registry',
}

/** Their column `scope` is that of a job's name. */
const ofJobs = [
  'job_count',
  'job_correction',
  'job_epoch',
  'job_pause',
  'job_removal',
  'job_linger',
]

/** The column is the namespace. */
const named: Columns = {
  job_history: 'namespace',
  job_announcement: 'namespace',
  fence: 'space',
  rate: { sqlite: 'namespace' },
  registry_entry: { sqlite: 'namespace' },
}

/** The column is `NAMESPACE/NAME`. By the kind under which `node/name-claims` records the owner of an ambiguous one. */
const joined: Readonly<Record<string, readonly [column: string, ...tables: string[]]>> = {
  outbox: ['outbox', 'outbox'],
  inbox: ['inbox', 'inbox'],
  'transactional-message': ['sender', 'half_message'],
  aggregate: [
    'aggregate',
    'event_snapshot',
    'event_publisher',
    'event_pending',
    'event_order',
    'event_head',
    'event',
  ],
  projection: ['projection', 'projection_parked', 'projection_source', 'projection'],
  'audit-log': ['name', 'audit', 'audit_head'],
  'gapless-sequence': ['name', 'sequence'],
  participant: ['scope', 'effects'],
  'transactional workflow': ['scope', 'workflow_step'],
  shards: ['scope', 'shard_row', 'shard_copied', 'shard_change', 'shard_bucket', 'shard'],
}

export interface Rows {
  /** Without the prefix. */
  readonly table: string
  readonly condition: string
  readonly values: readonly string[]
}

export interface NamespaceRows {
  /** In the order of deletion. Only those that exist. */
  readonly rows: readonly Rows[]
  /** Stored names that may be those of another namespace, and stay. */
  readonly ambiguous: readonly string[]
}

/** Reads a database whose tables are known. */
export class RowFinder {
  readonly #database: DatabaseStore
  readonly #tables: ReadonlySet<string>

  /** @param tables the names of Holdfast's tables that exist. */
  constructor(database: DatabaseStore, tables: ReadonlySet<string>) {
    this.#database = database
    this.#tables = tables
  }

  has(table: string): boolean {
    return this.#tables.has(`holdfast_${table}`)
  }

  /** Those that leave no job, record, queue or topic. Of `shop/eu` it may give only `shop`. */
  async namespaces(): Promise<readonly string[]> {
    const found: string[] = []
    for (const [table, column] of this.#present(scoped)) {
      const scopeEnd = (value: string) => prefixRange(scopeOf(namespaceOfScope(value) ?? '', ''))[1]
      for await (const value of this.#skipScan(table, column, ['0', ':'], scopeEnd))
        found.push(namespaceOfScope(value) ?? '')
    }
    for (const [column, ...tables] of Object.values(joined)) {
      for (const table of tables.filter((one) => this.has(one))) {
        for await (const path of this.#skipScan(table, column, ['', '\u{10FFFF}']))
          if (path.includes('/', 1)) found.push(path.slice(0, path.indexOf('/', 1)))
      }
    }
    return found
  }

  async find(namespace: string): Promise<NamespaceRows> {
    const scope = scopeOf(namespace, '')
    const claims = await this.#readClaims(namespace)
    const candidates: Rows[] = [
      ...this.#present(scoped).map(([table, column]) => this.#startingWith(table, column, scope)),
      ...ofJobs.filter((table) => this.has(table)).map((table) => this.#ofJobs(table, scope)),
      ...this.#present(named).map(([table, column]) => equal(table, column, namespace)),
      ...(await this.#responses(namespace)),
    ]
    const ambiguous = new Set<string>()
    for (const [kind, [column, ...tables]] of Object.entries(joined)) {
      for (const table of tables.filter((one) => this.has(one))) {
        for await (const path of this.#skipScan(table, column, prefixRange(`${namespace}/`))) {
          const text = kind === 'outbox' ? path.replace(/(\.dead)+$/, '') : path
          const owner = claims.get(`${kind}/owner/${text}`)?.owner
          const isPlain = !path.includes('/', namespace.length + 1)
          const isOwn = owner === undefined ? isPlain : owner === namespace.length
          if (isOwn) candidates.push(equal(table, column, path))
          else if (owner === undefined) ambiguous.add(path)
        }
      }
    }
    for (const [key, { owner, rows }] of claims) {
      const text = key.replace(/^[^/]+\/owner\//, '')
      if (owner === namespace.length && text.startsWith(namespace)) candidates.push(rows)
    }
    const rows: Rows[] = []
    for (const one of candidates) if (await this.exist(one)) rows.push(one)
    return { rows, ambiguous: [...ambiguous] }
  }

  /** All rows of the namespace's record spaces, also the tombstones and the mark of a move, but not the owners of names. */
  records(namespace: string): readonly Rows[] {
    const table = this.#recordTable()
    if (!this.has(table)) return []
    const { condition, values } = this.#startingWith(table, 'space', scopeOf(namespace, ''))
    const claims = scopeOf(namespace, joinedNamesSpace)
    return [{ table, condition: `${condition} and space <> ?`, values: [...values, claims] }]
  }

  async exist({ table, condition, values }: Rows): Promise<boolean> {
    if (!this.has(table)) return false
    const text = `select 1 as found from holdfast_${table} where ${condition} limit 1`
    return (await selectTexts(this.#database, text, ...values)).length > 0
  }

  async delete({ table, condition, values }: Rows): Promise<void> {
    const database = this.#database
    const returning = database.dialect === 'postgres' ? ' returning 1' : ''
    const store = sqlStore(database, '', {
      query: async (text, given = []) => (await database.run({ text, values: given })).rows,
      change: async (text, given = []) =>
        (await database.run({ text: text + returning, values: given })).changed,
    })
    await deleteRows(store, table, condition, values)
  }

  #recordTable(): string {
    return this.#database.dialect === 'sqlite' ? 'document' : 'record'
  }

  #present(columns: Columns): readonly (readonly [table: string, column: string])[] {
    return Object.entries(columns).flatMap(([table, names]) => {
      const column = typeof names === 'string' ? names : names[this.#database.dialect]
      return column !== undefined && this.has(table) ? [[table, column] as const] : []
    })
  }

  #byBytes(column: string): string {
    return this.#database.dialect === 'postgres' ? `${column} collate "C"` : column
  }

  #startingWith(table: string, column: string, prefix: string): Rows {
    const name = this.#byBytes(column)
    return { table, condition: `${name} >= ? and ${name} < ?`, values: prefixRange(prefix) }
  }

  /** Postgres puts a length before the scope. */
  #ofJobs(table: string, scope: string): Rows {
    const isWrapped = this.#database.dialect === 'postgres'
    const column = isWrapped ? "substr(scope, strpos(scope, ':') + 1)" : 'scope'
    return this.#startingWith(table, column, scope)
  }

  /** An id is `NAMESPACE/LENGTH:NAME/KEY`. Anything else after `shop/` belongs to a namespace such as `shop/eu`. */
  async #responses(namespace: string): Promise<readonly Rows[]> {
    if (!this.has('answer')) return []
    const start = namespace.length + 1
    function prefixOf(id: string): string | undefined {
      const [head = '', length] = /^(\d+):/.exec(id.slice(start)) ?? []
      const end = start + head.length + Number(length)
      return id[end] === '/' ? id.slice(0, end + 1) : undefined
    }
    const skip = (id: string): string =>
      prefixRange(prefixOf(id) ?? id.slice(0, id.indexOf('/', start) + 1))[1]
    const rows: Rows[] = []
    for await (const id of this.#skipScan('answer', 'id', prefixRange(`${namespace}/`), skip)) {
      const prefix = prefixOf(id)
      if (prefix !== undefined) rows.push(this.#startingWith('answer', 'id', prefix))
    }
    return rows
  }

  /** The owner of a name is stored as the length of its namespace. */
  async #readClaims(
    namespace: string,
  ): Promise<ReadonlyMap<string, { owner: number; rows: Rows }>> {
    const claims = new Map<string, { owner: number; rows: Rows }>()
    const table = this.#recordTable()
    if (this.has(table)) {
      const space = scopeOf(namespace.replace(/(?<=.)[:/].*/s, ''), joinedNamesSpace)
      const key = this.#database.dialect === 'mysql' ? 'name' : 'key'
      const text = `select ${key} as id, value from holdfast_${table} where space = ?`
      for (const { id = '', value } of await selectTexts(this.#database, text, space)) {
        const rows = { table, condition: `space = ? and ${key} = ?`, values: [space, id] }
        claims.set(id, { owner: Number(value), rows })
      }
    }
    if (this.has('name_owner')) {
      const text = 'select name, owner from holdfast_name_owner'
      for (const { name = '', owner } of await selectTexts(this.#database, text))
        claims.set(name, { owner: Number(owner), rows: equal('name_owner', 'name', name) })
    }
    return claims
  }

  /** The distinct values of a column in a range, with one lookup each. @param skip the least value that is wanted next. */
  async *#skipScan(
    table: string,
    column: string,
    [from, before]: readonly [string, string],
    skip?: (value: string) => string,
  ): AsyncIterable<string> {
    const name = this.#byBytes(column)
    // No character can be appended to get the next value, because a collation of MySQL may pad with spaces.
    const text = `select ${column} as found from holdfast_${table}
      where ${name} >= ? and ${name} > ? and ${name} < ? order by ${name} limit 1`
    let least = from
    let last = ''
    for (;;) {
      const [{ found } = {}] = await selectTexts(this.#database, text, least, last, before)
      if (found === undefined) return
      yield found
      last = found
      least = skip?.(found) ?? from
    }
  }
}

export const equal = (table: string, column: string, value: string): Rows => ({
  table,
  condition: `${column} = ?`,
  values: [value],
})
