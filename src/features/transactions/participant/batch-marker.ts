/**
 * The marker of an effect on a `SqlDatabase`. Both are written in one atomic batch, so a duplicate finds the marker and
 * changes nothing. The marker is inserted without reading first, because two concurrent deliveries would both read nothing.
 */

import { CapabilityMissingError, CorruptDataError } from '../../../core/errors/errors.ts'
import { requireText } from '../../../core/options/arguments.ts'
import type { SqlDatabase } from '../../../core/ports/sql-database.ts'
import type { SqlStatement } from '../../../core/runtime/sql.ts'
import { parseValue, stringifySorted } from '../../../core/values/json/text.ts'

/** `at_ms` is the caller's wall time, and is used only for retention. Must agree with `migrations/`. */
export const markerTable = `
    CREATE TABLE IF NOT EXISTS holdfast_effects (
      scope  VARCHAR(200) NOT NULL,
      id     VARCHAR(400) NOT NULL,
      state  VARCHAR(10) NOT NULL,
      result TEXT NOT NULL,
      at_ms  BIGINT NOT NULL,
      PRIMARY KEY (scope, id)
    );
    CREATE INDEX IF NOT EXISTS holdfast_effects_age ON holdfast_effects (scope, at_ms);`

const resultLengthMax = 65_536

/** `undone` can also precede the effect, which is then refused. */
export type EffectState = 'applied' | 'confirmed' | 'refused' | 'undone'

export interface EffectKey {
  /** The namespace and the name of the participant. 1 to 200 characters. */
  readonly scope: string
  /** The message, request or step. 1 to 400 characters. */
  readonly id: string
  /**
   * The wall time that is stored with the row, for purging by age.
   * @defaultValue 0
   */
  readonly atMs?: number
}

export interface EffectMarker {
  /** Returns a statement that fails the batch if the marker already exists. */
  insert(state: EffectState, result: unknown): SqlStatement
  /** Returns a statement that fails the batch unless the marker is in the state `from`. */
  change(from: EffectState, to: EffectState): SqlStatement
  read(): Promise<{ readonly state: EffectState; readonly result: unknown } | undefined>
}

export function effectMarker(db: SqlDatabase, key: EffectKey): EffectMarker {
  const { scope, id, atMs = 0 } = key
  if (db.dialect === 'mysql') {
    throw new CapabilityMissingError(
      'a participant on batches needs ON CONFLICT DO NOTHING, which MySQL lacks',
    )
  }
  requireText('scope', scope, 200)
  requireText('id', id, 400)
  return {
    insert: (state, result) => ({
      sql: `INSERT INTO holdfast_effects (scope, id, state, result, at_ms) VALUES (?1, ?2, ?3, ?4, ?5)
        ON CONFLICT DO NOTHING`,
      parameters: [scope, id, state, stringifySorted('result', result, resultLengthMax), atMs],
      expect: 1,
    }),
    change: (from, to) => ({
      sql: `UPDATE holdfast_effects SET state = ?1${atMs === 0 ? '' : ', at_ms = ?5'}
        WHERE scope = ?2 AND id = ?3 AND state = ?4`,
      parameters: [to, scope, id, from, ...(atMs === 0 ? [] : [atMs])],
      expect: 1,
    }),
    async read() {
      const sql = 'SELECT state, result FROM holdfast_effects WHERE scope = ?1 AND id = ?2'
      const statements = [{ sql, parameters: [scope, id] }]
      const { results } = await db.run({ mode: 'read', statements })
      const row = results[0]?.rows[0]
      if (row === undefined) return undefined
      return { state: parseState(row.state), result: parseValue(String(row.result)) }
    },
  }
}

function parseState(value: unknown): EffectState {
  if (value === 'applied' || value === 'confirmed' || value === 'refused' || value === 'undone')
    return value
  throw new CorruptDataError(`an effect is noted as ${JSON.stringify(value)}`)
}
