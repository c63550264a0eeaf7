/**
 * Retention: with `SHOP_RETAIN_MS`, each service purges its rows so long after their end. Their sums are carried forward
 * in the same transaction, so the invariants still count every cent since the first day.
 *
 * Not promised: anything for a request that is repeated after the retention. Some services have forgotten it by then.
 */

import type { HoldfastNode } from 'holdfast'
import type { SqlDatabase } from 'holdfast/ports'
import type { ParticipantOptions } from 'holdfast/transactions'
import { periodic } from './periodic.ts'
import type { ShopContext } from './shop-node.ts'

/** Without `retainMs`, rows stay for ever and each feature has its default. */
export interface Retention {
  readonly retainMs?: number
}

export interface Retained<Sum extends string = string> {
  readonly table: string
  /** The column that dates a row. A row without a time stays. Default `at_ms`. */
  readonly time?: string
  /** The condition under which a row will not change again. Default: it has a time. */
  readonly ended?: string
  /** SQL expressions whose sums are carried forward. */
  readonly sums: Readonly<Record<Sum, string>>
  /** Tables whose rows leave with the row of their `order_id`. */
  readonly dependents?: readonly string[]
}

/** The audit must see what is overdue before it is purged. */
export const retainMinMs = 90_000
const retainMaxMs = 604_800_000
/** In one transaction, and those of the same millisecond. */
const rowsMax = 1_000

export const carriedTables = `
  CREATE TABLE IF NOT EXISTS carried (name TEXT PRIMARY KEY, amount INTEGER NOT NULL) STRICT;`

export const dated = (table: string): string => `ALTER TABLE ${table} ADD COLUMN at_ms INTEGER;`

export function retentionOf({ SHOP_RETAIN_MS: asked }: ShopContext['environment'] = {}): Retention {
  if (asked === undefined) return {}
  const retainMs = Number(asked)
  if (Number.isInteger(retainMs) && retainMs >= retainMinMs && retainMs <= retainMaxMs)
    return { retainMs }
  throw new Error(`SHOP_RETAIN_MS is "${asked}"; expected ${retainMinMs} to ${retainMaxMs}`)
}

/** For a branch or a participant. It keeps applied ids for ever unless it is told otherwise. */
export function noteRetention({ retainMs }: Retention): Omit<ParticipantOptions, 'database'> {
  return retainMs === undefined ? {} : { retainMs, appliedRetainMs: retainMs }
}

/** SQL for the sum over all purged rows, and over the present ones that meet the condition. */
export function total<Sum extends string>(
  { table, sums }: Retained<Sum>,
  sum: NoInfer<Sum>,
  condition = 'TRUE',
): string {
  return `((SELECT COALESCE(SUM(${sums[sum]}), 0) FROM ${table} WHERE ${condition})
         + (SELECT COALESCE(SUM(amount), 0) FROM carried WHERE name = '${table}.${sum}'))`
}

export function purging(
  node: HoldfastNode,
  database: SqlDatabase,
  rows: Retained,
  { retainMs }: Retention,
): void {
  if (retainMs === undefined) return
  const { table, time = 'at_ms', ended = 'TRUE', sums, dependents = [] } = rows
  const old = `FROM ${table} WHERE ${time} <= ?1 AND ${ended}`
  const carry = (name: string, amount: string): string =>
    `INSERT INTO carried VALUES ('${table}.${name}', ${amount})
     ON CONFLICT (name) DO UPDATE SET amount = carried.amount + excluded.amount`
  // In Postgres this makes two instances take turns, so that no row is carried twice.
  const locks = Object.keys(sums).map((name) => ({ sql: carry(name, '0') }))
  const purge = [
    ...Object.entries(sums).map(([name, sum]) =>
      carry(name, `(SELECT COALESCE(SUM(${sum}), 0) ${old})`),
    ),
    ...dependents.map((other) => `DELETE FROM ${other} WHERE order_id IN (SELECT order_id ${old})`),
    `DELETE ${old}`,
  ]
  const oldest = `SELECT ${time} AS at_ms ${old} ORDER BY ${time} LIMIT ${rowsMax}`
  // Only a shop that purges pays for the index.
  const index = { sql: `CREATE INDEX IF NOT EXISTS ${table}_time ON ${table} (${time})` }
  let isIndexed = false

  periodic(node, `purge ${table}`, 5_000, async (signal) => {
    if (!isIndexed) await database.run({ statements: [index] })
    isIndexed = true
    const look = { sql: oldest, parameters: [Math.round(node.runtime.clock.wallMs()) - retainMs] }
    while (!signal.aborted) {
      const { results } = await database.run({ mode: 'read', statements: [look] })
      const untilMs = results[0]?.rows.at(-1)?.at_ms
      if (untilMs === undefined) return
      await database.run({
        statements: [...locks, ...purge.map((sql) => ({ sql, parameters: [untilMs] }))],
      })
    }
  })
}
