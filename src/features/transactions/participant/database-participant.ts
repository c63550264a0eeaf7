/**
 * The participant on a `SqlDatabase`, where the effect and its marker are one batch of statements.
 */
import { errorText } from '../../../core/errors/describe-error.ts'
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import type { SqlDatabase } from '../../../core/ports/sql-database.ts'
import type { SqlStatement } from '../../../core/runtime/sql.ts'
import { markerTable } from './batch-marker.ts'
import { runBatchTransition } from './batch-transition.ts'
import { heldMs, type Retention } from './marker-table.ts'
import { type Applied as BatchResult, participant } from './participant.ts'

export type Applied = 'applied' | 'refused' | 'undone'

export interface DatabaseParticipant {
  /**
   * For a `sqliteDatabase`: runs the statements and records the id in one batch.
   * @returns `refused` if a statement did not affect the expected rows, now or the first time, and `undone` if the id has been
   * undone.
   */
  apply(database: SqlDatabase, id: string, statements: readonly SqlStatement[]): Promise<Applied>
  /** @throws {InvalidArgumentError} a statement did not meet the rows that it expects; nothing was undone. */
  undo(database: SqlDatabase, id: string, statements: readonly SqlStatement[]): Promise<void>
  /** @throws {InvalidArgumentError} it is not applied, or a statement did not meet the rows that it expects. */
  confirm(database: SqlDatabase, id: string, statements: readonly SqlStatement[]): Promise<void>
}

/** As `apply`, and also says which statement has refused. */
type ApplyBatch = (
  ...call: [...Parameters<DatabaseParticipant['apply']>, result?: unknown]
) => Promise<BatchResult>

/** Each write purges up to two old markers. */
const oldest = `(scope, id) IN (SELECT scope, id FROM holdfast_effects
  WHERE scope = ?1 AND at_ms > ?2 AND at_ms < ?3 ORDER BY at_ms LIMIT 2)`
const purge = `DELETE FROM holdfast_effects WHERE ${oldest}`
const hold = `UPDATE holdfast_effects SET at_ms = at_ms + ${heldMs} WHERE state = 'applied' AND`

const unmetWords = { confirm: ['confirming', 'changed'], undo: ['undoing', 'undone'] } as const

export function databaseParticipant(
  scope: string,
  { retainMs, appliedRetainMs, wallMs }: Retention & { wallMs(): number },
  onRepeat?: (id: string) => void,
): DatabaseParticipant & { applyBatch: ApplyBatch } {
  const nowMs = (): number => Math.round(wallMs())
  function withPurge(statements: readonly SqlStatement[]): readonly SqlStatement[] {
    const parameters = [scope, 0, nowMs() - retainMs]
    const held =
      appliedRetainMs === undefined ? [] : [[scope, heldMs, heldMs + nowMs() - appliedRetainMs]]
    return [
      ...statements,
      { sql: `${purge} AND state <> 'applied'`, parameters },
      { sql: `${hold} ${oldest}`, parameters },
      ...held.map((range) => ({ sql: purge, parameters: range })),
    ]
  }
  const applyBatch: ApplyBatch = async (database, id, statements, result) => {
    const inner = participant(database, { scope, nowMs })
    const applied = await withTable(database, () => inner.apply(id, withPurge(statements), result))
    if (applied.status === 'applied' && !applied.first) onRepeat?.(id)
    return applied
  }
  async function finish(
    operation: keyof typeof unmetWords,
    ...[database, id, statements]: Parameters<DatabaseParticipant['undo']>
  ): Promise<void> {
    const request = {
      operation,
      statements: operation === 'undo' ? withPurge(statements) : statements,
    }
    const done = await withTable(database, () =>
      runBatchTransition(database, { scope, id, atMs: nowMs() }, request),
    )
    if (done.kind !== 'unmet') return
    const { refusedAt } = done
    const [doing, effect] = unmetWords[operation]
    throw new InvalidArgumentError(
      `${doing} "${id}": statement ${refusedAt} did not affect the expected number of rows; nothing was ${effect}`,
      { details: { id, refusedAt } },
    )
  }
  return {
    applyBatch,
    apply: async (database, id, statements) => (await applyBatch(database, id, statements)).status,
    confirm: (database, id, statements) => finish('confirm', database, id, statements),
    undo: (database, id, statements) => finish('undo', database, id, statements),
  }
}

/** The first use makes the table. */
export async function withTable<Result>(
  database: SqlDatabase,
  work: () => Promise<Result>,
): Promise<Result> {
  try {
    return await work()
  } catch (error) {
    if (!errorText(error).includes('no such table: holdfast_effects')) throw error
    const statements = markerTable.split(';').filter((sql) => sql.trim() !== '')
    await database.run({ statements: statements.map((sql) => ({ sql })) })
    return work()
  }
}
