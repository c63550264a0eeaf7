/**
 * The records of a MariaDB or MySQL database, for `holdfast move`.
 */
import type { Collection } from '../../../core/ports/transfer/collection.ts'
import type { RecordItem, Transfer } from '../../../core/ports/transfer/transfer.ts'
import { scopeOf } from '../../shared/names.ts'
import { sqlRecordReader } from '../../shared/transfer/sql-records.ts'
import type { SqlStore } from '../../shared/transfer/sql-store.ts'

const columns = {
  table: 'holdfast_record',
  key: 'r.name',
  value: 'r.value',
  valueBytes: 'length(r.value)',
  version: 'cast(r.version as char)',
  dueAtMs: 'r.due div 1000',
  expiresAtMs: 'r.expires div 1000',
}

/** The server keeps a prepared statement for each number of rows, so there are few of them. */
const rowCounts = [200, 20, 1]
/** A larger value is sent alone, so that the packet limit only has to fit a single value. */
const sharedLengthMax = 1_500

export function mysqlRecordItems(
  store: SqlStore,
  nowMs: () => Promise<number>,
): Collection<RecordItem> {
  const toMicros = (ms: number | undefined): string | null => (ms === undefined ? null : `${ms}000`)
  function write(space: string, items: readonly RecordItem[]): Promise<number> {
    const rows = items.map(() => '(?, ?, ?, ?, ?, ?)')
    return store.change(
      `replace into holdfast_record (space, name, version, value, due, expires) values ${rows}`,
      items.flatMap(({ key, value, dueAtMs, expiresAtMs, local }) => [
        space,
        key,
        local.version,
        value,
        toMicros(dueAtMs),
        toMicros(expiresAtMs),
      ]),
    )
  }
  return {
    ...sqlRecordReader(store, columns, nowMs),
    async write(name, items) {
      const space = scopeOf(store.namespace, name)
      const isSmall = ({ value }: RecordItem): boolean => value.length <= sharedLengthMax
      const small = items.filter(isSmall)
      for (const count of rowCounts) {
        while (small.length >= count) await write(space, small.splice(0, count))
      }
      for (const item of items) if (!isSmall(item)) await write(space, [item])
      return undefined
    },
  }
}

const pageMax = 1_000

/** The table has only digests, so these are the ids of all namespaces. */
export const mysqlAdditions =
  ({ queryIfExists }: SqlStore): Transfer['additions'] =>
  async (after = '') => {
    const rows = await queryIfExists(
      'holdfast_record_addition',
      `select lower(hex(id)) as digest, answer, forget div 1000 as expires from holdfast_record_addition
        where id > unhex(?) order by id limit ${pageMax}`,
      [after],
    )
    const items = rows.map(({ digest, answer: result, expires }) => ({
      digest: String(digest),
      answer: String(result),
      expiresAtMs: Number(expires),
    }))
    return { items, next: items[pageMax - 1]?.digest }
  }
