/**
 * The limits, blocks and hit counters in a SQL table, for `holdfast move`. `rates/stored-rate.ts` describes the rows.
 *
 * A row does not name its algorithm: engines take it for a window if it lives for two periods. `toItem` applies that
 * rule, and `toColumns` writes lifetimes that no engine can mistake.
 */
import type { RateItem, RateTransfer } from '../../../core/ports/transfer/transfer.ts'
import { scopeOf } from '../names.ts'
import { reservedKindOf } from '../rates/steps.ts'
import { deleteRows } from './sql-clear.ts'
import { prefixRange, type Row, type SqlStore } from './sql-store.ts'

const pageSize = 1_000
/** Postgres takes a row for a window if it ends up to this long after two periods. */
const postgresSlackMs = 1_000

/** How the table differs between the dialects. */
const layouts = {
  sqlite: {
    key: 'key',
    previous: 'previous',
    ends: 'ends_ms',
    readEnds: 'ends_ms',
    writeEnds: '?',
    slackMs: 0,
  },
  mysql: {
    key: 'name',
    previous: 'earlier',
    ends: 'ends_ms',
    readEnds: 'ends_ms',
    writeEnds: '?',
    slackMs: 0,
  },
  postgres: {
    key: 'key',
    previous: 'previous',
    ends: 'ends',
    readEnds: 'round(extract(epoch from ends) * 1000)',
    writeEnds: "timestamptz 'epoch' + interval '1 ms' * ?",
    slackMs: postgresSlackMs,
  },
} as const

/** Of two rows for one key, the one that ends later stays. */
function upsertSql(dialect: SqlStore['dialect'], count: number): string {
  const { key, previous, ends, writeEnds } = layouts[dialect]
  // MySQL assigns in this order, so the column that decides comes last.
  const columns = ['at_ms', 'used', previous, 'every_ms', ends]
  const rows = (more: string): string[] => Array(count).fill(`(?, ?, ?, ?, ?, ${writeEnds}${more})`)
  if (dialect === 'mysql') {
    const assignments = columns.map(
      (one) => `${one} = if(ends_ms < values(ends_ms), values(${one}), ${one})`,
    )
    return `insert into holdfast_rate (${key}, ${columns}) values ${rows('')} on duplicate key update ${assignments}`
  }
  const update = `do update set ${columns.map((one) => `${one} = excluded.${one}`)} where holdfast_rate.${ends} < excluded.${ends}`
  if (dialect === 'postgres')
    return `insert into holdfast_rate (key, ${columns}) values ${rows('')} on conflict (key) ${update}`
  return `insert into holdfast_rate (key, ${columns}, namespace, allowed) values ${rows(', ?, 0')}
    on conflict (namespace, key) ${update}`
}

export function sqlRates(store: SqlStore): RateTransfer {
  const { dialect, namespace } = store
  const { key, previous, readEnds, slackMs } = layouts[dialect]
  // SQLite has a column for the namespace. The servers have it as a prefix of the key.
  const isSqlite = dialect === 'sqlite'
  const prefix = isSqlite ? '' : scopeOf(namespace, '')
  const where = isSqlite ? 'key > ? and namespace = ?' : `${key} > ? and ${key} < ?`
  const bound = isSqlite ? namespace : prefixRange(prefix)[1]
  const select = `select ${key} as id, at_ms, used, ${previous} as earlier, every_ms, ${readEnds} as end_ms
    from holdfast_rate where ${where} order by ${key} limit ${pageSize}`
  return {
    async read(after = '') {
      const rows = await store.queryIfExists('holdfast_rate', select, [prefix + after, bound])
      const items = rows.map((row) => toItem(String(row.id).slice(prefix.length), row, slackMs))
      return { items, next: items[pageSize - 1]?.key }
    },
    async write(items) {
      const lastValues = isSqlite ? [namespace] : []
      const values = items.flatMap((item) => [prefix + item.key, ...toColumns(item), ...lastValues])
      await store.change(upsertSql(dialect, items.length), values)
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
