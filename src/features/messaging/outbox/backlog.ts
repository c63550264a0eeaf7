/**
 * What waits in the outbox table, for gauges and checks. The cost of a read is bounded, however large the backlog is.
 */
import type { DatabaseStore } from '../../../core/ports/database-store.ts'
import { textOf } from '../../../core/sql/join/runner.ts'
import { serverClocks } from './outbox-table.ts'

type Database = Pick<DatabaseStore, 'dialect' | 'run'>

export interface Backlog {
  /** The address of a destination, such as `queue/orders`. */
  readonly target: string
  readonly count: number
  readonly oldestMs: number
}

const countedMax = 10_000
const namesMax = 1_000

/** The outboxes of a namespace that have waiting rows. It costs one read for each. */
export async function listOutboxes(database: Database, namespace: string): Promise<string[]> {
  const prefix = `${namespace}/`
  const text =
    'SELECT outbox, reason FROM holdfast_outbox WHERE outbox > ? ORDER BY outbox, seq LIMIT 1'
  const names: string[] = []
  for (let after = prefix; names.length < namesMax; ) {
    const [row] = (await database.run({ text, values: [after] })).rows
    if (row === undefined || !textOf(row.outbox).startsWith(prefix)) break
    after = textOf(row.outbox)
    if (row.reason === null) names.push(after.slice(prefix.length))
  }
  return names
}

/**
 * Counts the oldest rows by destination.
 * @param nowMs stands in for the clock of a server.
 */
export async function readBacklog(
  database: Database,
  path: string,
  nowMs: number,
): Promise<readonly Backlog[]> {
  const clock = serverClocks[database.dialect] ?? Math.round(nowMs)
  const oldest = `SELECT target, at FROM holdfast_outbox WHERE outbox = ? ORDER BY seq LIMIT ${countedMax}`
  const text = `SELECT target, count(*) AS n, ${clock} - min(at) AS age FROM (${oldest}) oldest GROUP BY target`
  const { rows } = await database.run({ text, values: [path] })
  return rows.map(({ target, n, age }) => ({
    target: textOf(target),
    count: Number(n),
    oldestMs: Math.max(0, Number(age)),
  }))
}

/** The snapshot behind the gauges of one outbox. */
export async function readOutboxGauges(
  database: Database,
  path: string,
  nowMs: number,
): Promise<Readonly<Record<'waiting' | 'dead' | 'oldestMs', number>>> {
  const waiting = await readBacklog(database, path, nowMs)
  const dead = await readBacklog(database, `${path}.dead`, nowMs)
  const total = (all: readonly Backlog[]): number => all.reduce((sum, { count }) => sum + count, 0)
  const oldestMs = Math.max(0, ...waiting.map((backlog) => backlog.oldestMs))
  return { waiting: total(waiting), dead: total(dead), oldestMs }
}
