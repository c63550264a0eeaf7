/**
 * The records of a Postgres database, for `holdfast move`.
 */
import type { Collection } from '../../../core/ports/transfer/collection.ts'
import type { RecordItem } from '../../../core/ports/transfer/transfer.ts'
import { scopeOf } from '../../shared/names.ts'
import { sqlRecordReader } from '../../shared/transfer/sql-records.ts'
import type { SqlStore } from '../../shared/transfer/sql-store.ts'

export const toEpochMs = (time: string): string =>
  `round(extract(epoch from ${time}) * 1000)::float8`
const toTimestamp = (ms: string): string => `'epoch'::timestamptz + ${ms} * interval '1 ms'`

const columns = {
  table: 'holdfast_record',
  key: 'r.key',
  value: 'r.value',
  valueBytes: 'octet_length(r.value)',
  version: 'r.version::text',
  dueAtMs: toEpochMs('r.due'),
  expiresAtMs: toEpochMs('r.expires'),
}

const WRITE = `insert into holdfast_record (space, key, version, value, due, expires)
  select ?::text, key, version, value, ${toTimestamp('due')}, ${toTimestamp('expires')}
    from json_to_recordset(?::text::json) as given (key text, version bigint, value text, due float8, expires float8)
  on conflict (space, key) do update
    set version = excluded.version, value = excluded.value, due = excluded.due, expires = excluded.expires`

export function postgresRecordItems(
  store: SqlStore,
  nowMs: () => Promise<number>,
): Collection<RecordItem> {
  return {
    ...sqlRecordReader(store, columns, nowMs),
    async write(name, items) {
      const rows = items.map(({ key, value, dueAtMs: due, expiresAtMs: expires, local }) => ({
        key,
        value,
        due,
        expires,
        version: local.version,
      }))
      await store.query(WRITE, [scopeOf(store.namespace, name), JSON.stringify(rows)])
      return undefined
    },
  }
}
