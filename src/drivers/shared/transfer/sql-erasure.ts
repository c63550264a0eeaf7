/**
 * `ErasureAccess` on SQLite, Postgres, MariaDB and MySQL.
 */
import type { DatabaseStore } from '../../../core/ports/database-store.ts'
import type { SqlDialect } from '../../../core/ports/transaction.ts'
import type { CacheItem, ErasureAccess, OtherKey } from '../../../core/ports/transfer/erasure.ts'
import { scopeOf } from '../names.ts'
import { stripPrefix, tableRows } from '../stored-values/table-scan.ts'
import { readOwnerRow } from './message-tables.ts'
import type { SqlStore } from './sql-store.ts'

/** Each ends with the condition on the time, whose parameter is in milliseconds. */
const purgeRecord: Readonly<Record<SqlDialect, string>> = {
  sqlite: 'delete from holdfast_document where space = ? and key = ? and expires_ms <= ?',
  postgres: `delete from holdfast_record where space = ? and key = ?
    and (value is null or expires <= to_timestamp(?::float8 / 1000))`,
  mysql: `delete from holdfast_record where space = ? and name = ?
    and (value is null or expires div 1000 <= ?)`,
}

const deleteLogEntry: Readonly<Record<SqlDialect, string>> = {
  sqlite: `delete from holdfast_log_entry
    where log = ? and partition = ? and number = cast(? as integer)`,
  postgres: `delete from holdfast_log_entry
    where log = ?::int and partition = ?::int and xid = ?::text::xid8 and number = ?::text::bigint`,
  mysql: 'delete from holdfast_log_entry where log = ? and part = ? and seq = cast(? as signed)',
}

const cacheColumns = {
  sqlite: { key: 'key', position: 'position', changed: 't.keys' },
  postgres: { key: 'key', position: 'position', changed: 'to_json(t.keys)::text' },
  mysql: { key: 'name', position: 'place', changed: 't.changed' },
} as const

/** The first column of each key has the scope of the namespace. */
type KeyTable = readonly [feature: OtherKey['feature'], table: string, keys: readonly string[]]

const keyTables: Readonly<Record<SqlDialect, readonly KeyTable[]>> = {
  sqlite: [
    ['lock', 'holdfast_lease_holder', ['key', 'slot']],
    ['counter', 'holdfast_document_addition', ['space', 'key', 'id']],
    ['rate limit', 'holdfast_job_rate', ['scope', 'grp']],
  ],
  postgres: [
    ['lock', 'holdfast_lease', ['name']],
    ['lock', 'holdfast_advisory_lock', ['name']],
    ['counter', 'holdfast_record_addition', ['space', 'key', 'id']],
    ['rate limit', 'holdfast_job_rate', ['name']],
  ],
  mysql: [
    ['lock', 'holdfast_lease', ['name']],
    ['rate limit', 'holdfast_job_rate', ['scope', 'grp']],
  ],
}

export function sqlErasure(
  store: SqlStore,
  database: DatabaseStore,
  nowMs: () => Promise<number>,
): ErasureAccess {
  const { dialect, namespace, query, change } = store
  const scope = scopeOf(namespace, '')
  const { key, position, changed } = cacheColumns[dialect]
  return {
    async purgeRecord(space, recordKey) {
      await change(purgeRecord[dialect], [scope + space, recordKey, await nowMs()])
    },
    async deleteLogEntry(log, partition, entryPosition) {
      const { id } = await readOwnerRow({ database, namespace, query }, 'log', log)
      const numbers = entryPosition.split('-').map((part) => String(BigInt(part)))
      await change(deleteLogEntry[dialect], [id, partition, ...numbers])
    },
    async *cacheItems(): AsyncIterable<CacheItem> {
      if (!(await store.has('holdfast_cache'))) return
      const entries = { table: 'holdfast_cache', keys: ['space', key] }
      for await (const row of tableRows(database, entries, ['t.value'])) {
        const space = stripPrefix(scope, String(row.key[0]))
        const [value = ''] = row.texts
        if (space !== undefined) yield { type: 'entry', space, key: String(row.key[1]), value }
      }
      const changes = { table: 'holdfast_cache_change', keys: ['space', position] }
      for await (const row of tableRows(database, changes, [changed])) {
        const space = stripPrefix(scope, String(row.key[0]))
        if (space !== undefined) yield { type: 'change', space, keys: row.texts[0] ?? '' }
      }
    },
    async trimCacheChanges(space) {
      const rows = 'from holdfast_cache_change where space = ?'
      const [newest] = await query(`select max(${position}) as newest ${rows}`, [scope + space])
      await change(`delete ${rows} and ${position} < ?`, [scope + space, Number(newest?.newest)])
    },
    async *otherKeys() {
      for (const [feature, table, keys] of keyTables[dialect]) {
        if (!(await store.has(table))) continue
        for await (const row of tableRows(database, { table, keys }, [])) {
          const text = row.key.filter((part) => typeof part === 'string').join('\n')
          if (String(row.key[0]).includes(scope)) yield { feature, text }
        }
      }
    },
  }
}
