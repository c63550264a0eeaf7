/**
 * Finds the TCC branches that were tried, and that have got neither a confirm nor a cancel. They have a range of their own in
 * the index of markers by age, so no other marker is read.
 */
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { Database, PartAnswer } from '../../../core/ports/transaction.ts'
import { inSchema } from '../../../core/runtime/text/sql-schema-names.ts'
import { isMissingTable } from '../../../core/sql/join/join.ts'
import { runAlone } from '../../../core/sql/join/run-alone.ts'
import { textOf } from '../../../core/sql/join/runner.ts'
import { triedMs } from './marker-table.ts'

export type Query = (text: string, ...values: (string | number)[]) => Promise<PartAnswer['rows']>

export interface TriedMarker {
  /** `GID/BRANCH_ID`. */
  readonly id: string
  readonly atMs: number
}

/** The first use of a participant may create its table. */
export const orNoRows = (error: unknown): Promise<[]> =>
  isMissingTable(error) ? Promise.resolve([]) : Promise.reject(error)

/** Returns those that were tried before this wall time, oldest first. */
export async function listTriedMarkers(
  query: Query,
  scope: string,
  beforeMs: number,
  limit: number,
): Promise<readonly TriedMarker[]> {
  const text = `SELECT id, at_ms FROM holdfast_effects WHERE scope = ? AND at_ms > ? AND at_ms < ?
    AND state = 'applied' ORDER BY at_ms LIMIT ${limit}`
  const rows = await query(text, scope, triedMs, triedMs + Math.ceil(beforeMs)).catch(orNoRows)
  return rows.map((row) => ({ id: textOf(row.id), atMs: Number(row.at_ms) - triedMs }))
}

/** Publishes the section `tried-branches/NAME` until the node stops. */
export function publishTriedMarkers(
  node: HoldfastNode,
  name: string,
  database: Database<unknown>,
): void {
  const query: Query = (text, ...values) =>
    runAlone(database, inSchema(text, database.schema), ...values)
  const withdraw = node.observer.snapshot(`tried-branches/${name}`, async () => {
    const nowMs = node.runtime.clock.wallMs()
    const [oldest] = await listTriedMarkers(query, `${node.namespace}/${name}`, nowMs, 1)
    return { oldestMs: nowMs - (oldest?.atMs ?? nowMs) }
  })
  node.signal.addEventListener('abort', withdraw, { once: true })
}
