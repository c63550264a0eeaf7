/**
 * Idempotent effects. An effect and its marker row are written in one atomic batch, so a duplicate finds the marker and
 * changes nothing. The marker is inserted without reading first, because two concurrent deliveries would both read nothing.
 */
import { CapabilityMissingError, CorruptDataError, InvalidArgumentError } from '../../errors.ts'
import { requireText } from '../../ports/arguments.ts'
import type { SqlDatabase } from '../../ports/sql-database.ts'
import { canonicalJson } from '../../primitives/canonical-json.ts'
import type { SqlOutcome, SqlStatement } from '../../runtime/sql.ts'

/**
 * Creates the table under its default name. `at_ms` is the caller's wall time, and is used only for retention.
 * Must agree with `../participant/migrations/`.
 */
export const effectOnceTables: string = effectTables('holdfast_effects')

const defaultTable = 'holdfast_effects'
const resultLengthMax = 65_536

/** @throws {InvalidArgumentError} not a plain SQL name. */
export function effectTables(table: string): string {
  requireTable(table)
  return `
    CREATE TABLE IF NOT EXISTS ${table} (
      scope  VARCHAR(200) NOT NULL,
      id     VARCHAR(400) NOT NULL,
      state  VARCHAR(10) NOT NULL,
      result TEXT NOT NULL,
      at_ms  BIGINT NOT NULL,
      PRIMARY KEY (scope, id)
    );
    CREATE INDEX IF NOT EXISTS ${table}_age ON ${table} (scope, at_ms);`
}

/** `undone` can also precede the effect, which is then refused. */
export type EffectState = 'applied' | 'confirmed' | 'refused' | 'undone'

export interface EffectKey {
  /** The table that records the effects. Default `holdfast_effects`. */
  readonly table?: string
  /** Who deduplicates: a consumer group, a participant. 1 to 200 characters. */
  readonly scope: string
  /** The message, request or step. 1 to 400 characters. */
  readonly id: string
  /**
   * The wall time that is stored with the row, for purging by age.
   * @defaultValue 0
   */
  readonly atMs?: number
}

export interface EffectOnceOptions extends EffectKey {
  /** JSON that is stored with the marker, so that a duplicate gets the first result. */
  readonly result?: unknown
  /**
   * Records a refusal when a statement fails its `expect`, so that a repeat is refused even if it would now succeed. By
   * default nothing is recorded, and a repeat tries again.
   */
  readonly onRefused?: { readonly result: unknown }
}

export type EffectOnce =
  | { readonly applied: true; readonly outcome: SqlOutcome; readonly result: unknown }
  | {
      readonly applied: false
      /** `duplicate`: applied before. `refused`: an expectation was not met, now or the first time. */
      readonly reason: 'duplicate' | 'refused' | 'undone'
      readonly result: unknown
      /** The index of the caller's statement that failed. It is absent for a replayed refusal. */
      readonly refusedAt?: number
    }

/**
 * Applies the statements unless this id is already recorded. Errors are as in `SqlDatabase.run`. After an unknown outcome,
 * call it again with the same id.
 */
export async function effectOnce(
  db: SqlDatabase,
  options: EffectOnceOptions,
  statements: readonly SqlStatement[],
): Promise<EffectOnce> {
  const { result = null, onRefused } = options
  const marker = effectMarker(db, options)
  const outcome = await db.run({ statements: [marker.insert('applied', result), ...statements] })
  if (outcome.refusedAt === undefined) {
    return { applied: true, outcome: { results: outcome.results.slice(1) }, result }
  }
  if (outcome.refusedAt > 0) {
    const refusedAt = outcome.refusedAt - 1
    if (onRefused === undefined)
      return { applied: false, reason: 'refused', result: null, refusedAt }
    const recorded = await db.run({ statements: [marker.insert('refused', onRefused.result)] })
    if (recorded.refusedAt === undefined) {
      return { applied: false, reason: 'refused', result: onRefused.result, refusedAt }
    }
  }
  const first = await marker.read()
  if (first === undefined) {
    throw new CorruptDataError(`the note of "${options.id}" vanished while it was read`)
  }
  const reason =
    first.state === 'applied' || first.state === 'confirmed' ? 'duplicate' : first.state
  return { applied: false, reason, result: first.result }
}

export interface EffectMarker {
  /** Returns a statement that fails the batch if the marker already exists. */
  insert(state: EffectState, result: unknown): SqlStatement
  /** Returns a statement that fails the batch unless the marker is in the state `from`. */
  change(from: EffectState, to: EffectState): SqlStatement
  read(): Promise<{ readonly state: EffectState; readonly result: unknown } | undefined>
}

export function effectMarker(db: SqlDatabase, key: EffectKey): EffectMarker {
  const { table = defaultTable, scope, id, atMs = 0 } = key
  if (db.dialect === 'mysql') {
    throw new CapabilityMissingError('effectOnce needs ON CONFLICT DO NOTHING, which MySQL lacks')
  }
  requireTable(table)
  requireText('scope', scope, 200)
  requireText('id', id, 400)
  return {
    insert: (state, result) => ({
      sql: `INSERT INTO ${table} (scope, id, state, result, at_ms) VALUES (?1, ?2, ?3, ?4, ?5)
        ON CONFLICT DO NOTHING`,
      parameters: [scope, id, state, canonicalJson('result', result, resultLengthMax), atMs],
      expect: 1,
    }),
    change: (from, to) => ({
      sql: `UPDATE ${table} SET state = ?1${atMs === 0 ? '' : ', at_ms = ?5'}
        WHERE scope = ?2 AND id = ?3 AND state = ?4`,
      parameters: [to, scope, id, from, ...(atMs === 0 ? [] : [atMs])],
      expect: 1,
    }),
    async read() {
      const sql = `SELECT state, result FROM ${table} WHERE scope = ?1 AND id = ?2`
      const statements = [{ sql, parameters: [scope, id] }]
      const { results } = await db.run({ mode: 'read', statements })
      const row = results[0]?.rows[0]
      if (row === undefined) return undefined
      return { state: parseState(row.state), result: JSON.parse(String(row.result)) }
    },
  }
}

function parseState(value: unknown): EffectState {
  if (value === 'applied' || value === 'confirmed' || value === 'refused' || value === 'undone')
    return value
  throw new CorruptDataError(`an effect is noted as ${JSON.stringify(value)}`)
}

function requireTable(table: string): void {
  if (/^[A-Za-z_][A-Za-z0-9_]{0,60}$/.test(table)) return
  throw new InvalidArgumentError(`table is "${table}"; expected a plain SQL name`)
}
