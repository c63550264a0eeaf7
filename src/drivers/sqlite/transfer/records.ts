/**
 * The records of a SQLite file, for `holdfast move`.
 */
import type { Collection } from '../../../core/ports/transfer/collection.ts'
import type { RecordItem } from '../../../core/ports/transfer/transfer.ts'
import type { SqlValue } from '../../../core/runtime/sql.ts'
import { numberPlaceholders } from '../../../core/runtime/text/sql-text.ts'
import { scopeOf } from '../../shared/names.ts'
import { sqlRecordReader } from '../../shared/transfer/sql-records.ts'
import { type SqlStore, sqlStore, type Value } from '../../shared/transfer/sql-store.ts'
import { clockParameters, createDueClock, nowForReads } from '../due-clock.ts'
import { inlineLengthMax } from '../records/record-statements.ts'
import type { SqliteTransferContext } from './context.ts'

const value = 'coalesce(r.value, (SELECT v.value FROM holdfast_document_value v WHERE v.id = r.id))'
const columns = {
  table: 'holdfast_document',
  key: 'r.key',
  value,
  valueBytes: `length(${value})`,
  version: 'CAST(r.version AS TEXT)',
  dueAtMs: 'r.due_ms',
  expiresAtMs: 'r.expires_ms',
}

const WRITE = `
  INSERT INTO holdfast_document (space, key, version, due_ms, expires_ms, value) VALUES (?1, ?2, ?3, ?4, ?5, ?6)
  ON CONFLICT (space, key) DO UPDATE SET version = excluded.version, due_ms = excluded.due_ms,
    expires_ms = excluded.expires_ms, value = excluded.value`
const WRITE_LONG = `
  REPLACE INTO holdfast_document_value (id, value) SELECT id, ?3 FROM holdfast_document WHERE space = ?1 AND key = ?2`
/** A batch has at most 1_000 statements. */
const batchMax = 500

export function sqliteStore({ file, database, namespace }: SqliteTransferContext): SqlStore {
  async function run(mode: 'read' | 'write', text: string, parameters: readonly Value[] = []) {
    const { results } = await file.run({
      mode,
      statements: [{ sql: numberPlaceholders(text, '?'), parameters }],
    })
    return results[0] ?? { rows: [], changes: 0 }
  }
  return sqlStore(database, namespace, {
    query: async (text, values) => (await run('read', text, values)).rows,
    change: async (text, values) => (await run('write', text, values)).changes,
  })
}

export function sqliteRecordItems(
  context: SqliteTransferContext,
  includesExpired = false,
): Collection<RecordItem> {
  const { file, namespace, runtime } = context
  const readClock = createDueClock(runtime.clock)
  async function nowMs(): Promise<number> {
    const statements = [
      { sql: `SELECT ${nowForReads} AS now`, parameters: clockParameters(readClock()) },
    ]
    return Number((await file.run({ mode: 'read', statements })).results[0]?.rows[0]?.now)
  }
  return {
    ...sqlRecordReader({ ...sqliteStore(context), includesExpired }, columns, nowMs),
    async write(name, items) {
      const space = scopeOf(namespace, name)
      const toStatements = ({ key, value, dueAtMs, expiresAtMs, local }: RecordItem) => {
        const isLong = value.length > inlineLengthMax
        const row: SqlValue[] = [
          space,
          key,
          BigInt(local.version),
          dueAtMs ?? null,
          expiresAtMs ?? null,
        ]
        const long = isLong ? [{ sql: WRITE_LONG, parameters: [space, key, value] }] : []
        return [{ sql: WRITE, parameters: [...row, isLong ? null : value] }, ...long]
      }
      for (let start = 0; start < items.length; start += batchMax) {
        await file.run({ statements: items.slice(start, start + batchMax).flatMap(toStatements) })
      }
      return undefined
    },
  }
}
