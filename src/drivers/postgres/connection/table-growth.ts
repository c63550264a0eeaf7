/**
 * Notices when a small table grows. A prepared statement keeps the sequential scan that was right for one page until
 * autovacuum analyzes the table, which can be minutes after a burst. A new plan uses the table's actual size.
 */
import type { Timers } from '../../../core/runtime/clock.ts'
import type { BorrowedConnection } from './lanes.ts'
import { withLockTimeout } from './local-settings.ts'

export interface TableGrowthOptions {
  readonly timers: Timers
  readonly schema: string | undefined
  query(text: string, values: readonly (string | number | null)[]): Promise<readonly unknown[]>
}

export interface TableGrowth {
  /** Call it before each statement. @returns a promise if the connection must discard its plans first. */
  beforeStatement(connection: BorrowedConnection): Promise<unknown> | undefined
}

/** A check is due only after both thresholds, so it is cheap for idle and busy nodes alike. */
const checkEvery = { statements: 32, ms: 1_000 } as const

/** The tables that are small by their statistics, with a size class that rises at 64 kB, 256 kB, 1 MB and 4 MB. */
const sizesStatement = `select c.oid::text as id,
    width_bucket(pg_relation_size(${withLockTimeout('c.oid', '$2')}), '{65536,262144,1048576,4194304}'::bigint[]) as class
  from pg_class c join pg_namespace n on n.oid = c.relnamespace
  where c.relname like 'holdfast%' and c.relkind = 'r' and c.relpages < 512
    and coalesce(n.nspname = $1::text, pg_table_is_visible(c.oid))`

export function watchTableGrowth({ timers, schema, query }: TableGrowthOptions): TableGrowth {
  const plannedAt = new WeakMap<object, number>()
  let classes = new Map<string, number>()
  let generation = 0
  let statements = 0
  let isPaused = false

  async function check(): Promise<void> {
    isPaused = true
    statements = 0
    // A locked table or an outage only delays the new plans, and the other statements report it.
    const rows = (await query(sizesStatement, [schema ?? null, 10]).catch(() => [])) as readonly {
      readonly id: string
      readonly class: number
    }[]
    if (rows.some((row) => row.class > (classes.get(row.id) ?? 0))) generation += 1
    if (rows.length > 0) classes = new Map(rows.map((row) => [row.id, row.class]))
    const resume = (): void => {
      isPaused = false
    }
    timers.schedule(checkEvery.ms, resume, { background: true })
  }

  return {
    beforeStatement({ identity, send }) {
      statements += 1
      if (statements >= checkEvery.statements && !isPaused) void check()
      const last = plannedAt.get(identity)
      if (last === generation) return undefined
      plannedAt.set(identity, generation)
      return last === undefined ? undefined : send({ text: 'discard plans' })
    },
  }
}
