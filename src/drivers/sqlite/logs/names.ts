/**
 * The ids and notification topics of logs in one SQLite file. Each log is declared before it is used.
 */
import type { LogShape } from '../../../core/ports/log-store.ts'
import type { SqlFile } from '../../../core/runtime/sql.ts'
import { logDefaults } from '../../shared/logs/log-arguments.ts'
import { hashTopic } from '../topic.ts'

export interface SqliteLogNames {
  declare(log: string, requested: Partial<LogShape>): Promise<LogShape>
  resolve(log: string): Promise<{ readonly id: number; readonly partitions: number }>
  entriesTopic(log: string): string
  membersTopic(log: string): string
}

const DECLARE = `
  INSERT INTO holdfast_log (namespace, name, partitions, retain_ms, length_max)
  VALUES (?1, ?2, coalesce(?3, ${logDefaults.partitions}), coalesce(?4, ${logDefaults.retainMs}),
    coalesce(?5, ${logDefaults.lengthMax}))
  ON CONFLICT (namespace, name) DO UPDATE SET
    retain_ms = coalesce(?4, retain_ms), length_max = coalesce(?5, length_max)
  RETURNING id, partitions, retain_ms, length_max`

export function sqliteLogNames(
  file: SqlFile,
  namespace: string,
  durability: 'full' | 'relaxed',
): SqliteLogNames {
  const logs = new Map<string, { readonly id: number; readonly partitions: number }>()
  const declare: SqliteLogNames['declare'] = async (log, requested) => {
    const { partitions = null, retainMs = null, lengthMax = null } = requested
    const parameters = [namespace, log, partitions, retainMs, lengthMax]
    const { results } = await file.run({ statements: [{ sql: DECLARE, parameters }], durability })
    const row = results[0]?.rows[0] ?? {}
    const shape = {
      partitions: Number(row.partitions),
      retainMs: Number(row.retain_ms),
      lengthMax: Number(row.length_max),
    }
    logs.set(log, { id: Number(row.id), partitions: shape.partitions })
    return shape
  }
  return {
    declare,
    async resolve(log) {
      if (!logs.has(log)) await declare(log, {})
      return logs.get(log) ?? { id: Number.NaN, partitions: 0 }
    },
    entriesTopic: (log) => hashTopic('log', namespace, log),
    membersTopic: (log) => hashTopic('log-members', namespace, log),
  }
}
