/**
 * What waits in the outbox table, for gauges and checks. The cost of a read is bounded, however large the backlog is.
 */

import type { DatabaseStore } from '../../../core/ports/database-store.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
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
/** The console asks every second, so a large backlog is counted less often. */
const freshMs = 5_000
const cheapRowsMax = 100

/** The outboxes of a namespace that have waiting rows. It costs one read for each. */
export async function listOutboxes(database: Database, namespace: string): Promise<string[]> {
  const prefix = `${namespace}/`
  const text =
    'SELECT outbox, reason FROM holdfast_outbox WHERE outbox > ? ORDER BY outbox, seq LIMIT 1'
  const names: string[] = []
  for (let after = prefix; names.length < namesMax;) {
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

/** Publishes the snapshot behind the gauges of one outbox. @returns a function that withdraws it. */
export function publishBacklog(node: HoldfastNode, name: string, database: Database): () => void {
  const { clock } = node.runtime
  const path = `${node.namespace}/${name}`
  let last: { readonly atMs: number; readonly value: object } | undefined
  return node.observer.snapshot(`outbox-backlogs/${name}`, async () => {
    const atMs = clock.monotonicMs()
    if (last !== undefined && atMs - last.atMs < freshMs) return last.value
    const waiting = await readBacklog(database, path, clock.wallMs())
    const dead = await readBacklog(database, `${path}.dead`, clock.wallMs())
    const oldestMs = Math.max(0, ...waiting.map((backlog) => backlog.oldestMs))
    const value = { waiting: totalOf(waiting), dead: totalOf(dead), oldestMs }
    last = value.waiting + value.dead > cheapRowsMax ? { atMs, value } : undefined
    return value
  })
}

const totalOf = (all: readonly Backlog[]): number => all.reduce((sum, { count }) => sum + count, 0)
