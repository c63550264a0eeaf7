/**
 * The index of waiting rows by destination, with which a relay skips the backlog of a blocked destination without reading it.
 * The outbox works without it.
 */
import type { DatabaseStore } from '../../../core/ports/database-store.ts'
import type { PartStatement, SqlDialect } from '../../../core/ports/transaction.ts'
import type { SqlMigration } from '../../../core/runtime/migrations/sql-schema.ts'
import { statements as mysql } from './migrations/003-target-index.mysql.sql'
import { statements as postgres } from './migrations/003-target-index.postgres.sql'
import { statements as sqlite } from './migrations/003-target-index.sqlite.sql'

export const targetIndexMigration: SqlMigration = {
  name: 'target-index',
  altersTable: 'holdfast_outbox',
  isOptional: true,
  postgres,
  mysql,
  sqlite,
}

/** True for every message. Only a query that repeats it can use the index, so no other plan changes. */
const isMessage = "target <> 'cache'"

/** Must agree with `migrations/003-target-index.postgres.sql`. */
export const buildIndexSql: string = `CREATE INDEX CONCURRENTLY holdfast_outbox_target ON holdfast_outbox (outbox, target COLLATE "C", seq) WHERE ${isMessage}`

const indexQueries: Readonly<Record<SqlDialect, string>> = {
  postgres: `SELECT 1 AS found FROM pg_index WHERE indexrelid = to_regclass('holdfast_outbox_target') AND indisvalid`,
  mysql: `SELECT 1 AS found FROM information_schema.statistics
    WHERE table_schema = database() AND table_name = 'holdfast_outbox' AND index_name = 'holdfast_outbox_target'`,
  sqlite: `SELECT 1 AS found FROM sqlite_master WHERE name = 'holdfast_outbox_target'`,
}

export async function hasTargetIndex(database: DatabaseStore): Promise<boolean> {
  return (await database.run({ text: indexQueries[database.dialect], values: [] })).rows.length > 0
}

const targetIn = (dialect: SqlDialect): string =>
  dialect === 'postgres' ? 'target COLLATE "C"' : 'target'

/** As a binary collation sorts. */
function byCodePoints(one: string, other: string): number {
  const [first = [], second = []] = [one, other].map((text) => new TextEncoder().encode(text))
  const at = first.findIndex((byte, index) => byte !== second[index])
  return at < 0 ? first.length - second.length : (first[at] ?? 0) - (second[at] ?? -1)
}

/** Selects the oldest rows of some targets other than `skipped`. Fewer than `limit` rows are all that these targets have. */
export function selectOtherTargets(
  dialect: SqlDialect,
  outbox: string,
  skipped: readonly string[],
  { columns, limit }: { readonly columns: string; readonly limit: number },
): PartStatement {
  const target = targetIn(dialect)
  const waiting = outbox.endsWith('.dead') ? ' AND reason IS NULL' : ''
  const select = (range: string): string => `SELECT ${columns} FROM holdfast_outbox
    WHERE outbox = ? AND ${isMessage}${waiting}${range} ORDER BY ${target}, seq LIMIT ${limit}`
  // MySQL turns the conditions into ranges. The others need a query for each gap.
  if (dialect === 'mysql')
    return { text: select(' AND target <> ?'.repeat(skipped.length)), values: [outbox, ...skipped] }
  const starts = ['', ...[...new Set(skipped)].sort(byCodePoints)]
  const gaps = starts.map((_, index) => starts.slice(index, index + 2))
  const selects = gaps.map(({ length }, index) => {
    const range = ` AND ${target} > ?${length > 1 ? ` AND ${target} < ?` : ''}`
    return `SELECT * FROM (${select(range)}) AS gap${index}`
  })
  return { text: selects.join(' UNION ALL '), values: gaps.flatMap((gap) => [outbox, ...gap]) }
}

/** Selects the keys of one target's oldest rows. */
export function selectKeys(
  dialect: SqlDialect,
  outbox: string,
  target: string,
  limit: number,
): PartStatement {
  return {
    text: `SELECT seq, id, at FROM holdfast_outbox
      WHERE outbox = ? AND ${isMessage} AND ${targetIn(dialect)} = ? ORDER BY seq LIMIT ${limit}`,
    values: [outbox, target],
  }
}
