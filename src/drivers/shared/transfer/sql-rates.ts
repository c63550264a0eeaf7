/**
 * The limits, blocks and hit counters in a SQL table, for `holdfast move`. `rates/stored-rate.ts` describes the rows.
 */
import type { RateItem, RateTransfer } from '../../../core/ports/transfer/transfer.ts'
import { scopeOf } from '../names.ts'
import { reservedKindOf } from '../rates/steps.ts'
import { deleteRows } from './sql-clear.ts'
import { prefixRange, type Row, type SqlStore } from './sql-store.ts'

const pageSize = 1_000
/** Postgres takes a row for a window if it ends up to this long after two periods. */
const postgresSlackMs = 1_000

export function sqlRates(store: SqlStore): RateTransfer {
  const { dialect, namespace } = store
  const isSqlite = dialect === 'sqlite'
  const isPostgres = dialect === 'postgres'
  const [key, previous] = dialect === 'mysql' ? ['name', 'earlier'] : ['key', 'previous']
  const ends = isPostgres ? 'ends' : 'ends_ms'
  const prefix = isSqlite ? '' : scopeOf(namespace, '')
  const where = `${key} > ? and ${isSqlite ? 'namespace = ?' : `${key} < ?`}`
  const bound = isSqlite ? namespace : prefixRange(prefix)[1]
  const select = `select ${key} as id, at_ms, used, ${previous} as earlier, every_ms,
    ${isPostgres ? 'round(extract(epoch from ends) * 1000)' : ends} as end_ms
    from holdfast_rate where ${where} order by ${key} limit ${pageSize}`
  // MySQL assigns in this order, so the column that decides comes last.
  const columns = ['at_ms', 'used', previous, 'every_ms', ends]
  const tuple = `(?, ?, ?, ?, ?, ${isPostgres ? "timestamptz 'epoch' + interval '1 ms' * ?" : '?'}${isSqlite ? ', ?, 0' : ''})`
  const onConflict =
    dialect === 'mysql'
      ? `on duplicate key update ${columns.map((one) => `${one} = if(ends_ms < values(ends_ms), values(${one}), ${one})`)}`
      : `on conflict (${isSqlite ? 'namespace, ' : ''}key) do update set ${columns.map((one) => `${one} = excluded.${one}`)}
        where holdfast_rate.${ends} < excluded.${ends}`
  return {
    async read(after = '') {
      const rows = await store.queryIfExists('holdfast_rate', select, [prefix + after, bound])
      const items = rows.map((row) =>
        toItem(String(row.id).slice(prefix.length), row, isPostgres ? postgresSlackMs : 0),
      )
      return { items, next: items[pageSize - 1]?.key }
    },
    async write(items) {
      await store.change(
        `insert into holdfast_rate (${key}, ${columns}${isSqlite ? ', namespace, allowed' : ''})
        values ${items.map(() => tuple)} ${onConflict}`,
        items.flatMap((item) => [
          prefix + item.key,
          ...toColumns(item),
          ...(isSqlite ? [namespace] : []),
        ]),
      )
    },
    async clear() {
      await deleteRows(store, 'rate', where, [prefix, bound])
      // The saved limits.
      if (isSqlite) await deleteRows(store, 'rate', "namespace = '' and key ->> 0 = ?", [namespace])
      else await deleteRows(store, 'rate', where, prefixRange(`!${prefix}`))
    },
  }
}

function toItem(key: string, row: Row, slackMs: number): RateItem {
  const atMs = Number(row.at_ms)
  const used = Number(row.used)
  const previous = Number(row.earlier)
  const everyMs = Number(row.every_ms)
  const expiresAtMs = Number(row.end_ms)
  const extraMs = expiresAtMs - atMs - 2 * everyMs
  const isWindow = used < everyMs || previous > 0 || (extraMs >= 0 && extraMs <= slackMs)
  const kind = reservedKindOf(key) ?? (isWindow ? 'window' : 'bucket')
  return { kind, key, atMs, used, previous, everyMs, expiresAtMs }
}

/** Gives a row that every SQL engine reads alike. */
function toColumns({ kind, atMs, used, previous, everyMs, expiresAtMs }: RateItem): number[] {
  if (kind === 'block' || kind === 'counter') return [expiresAtMs, used, previous, 1, expiresAtMs]
  const windowEndMs = atMs + 2 * everyMs
  if (kind === 'bucket') {
    const paddingMs = expiresAtMs < windowEndMs ? 0 : postgresSlackMs + 1
    return [atMs, used, 0, everyMs, expiresAtMs + paddingMs]
  }
  if (used > 0) return [atMs, used, previous, everyMs, windowEndMs]
  // Postgres skips a row without usage, so it becomes the row of the previous window.
  const earlierMs = atMs - (atMs % everyMs) - 1
  return [earlierMs, previous, 0, everyMs, earlierMs + 2 * everyMs]
}
