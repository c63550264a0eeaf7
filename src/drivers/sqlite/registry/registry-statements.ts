/**
 * The statements for the registry in SQLite. Sessions expire on the machine's monotonic clock, so those of another
 * boot count as expired. Opening a session deletes the expired ones with their entries.
 */
import type { SqlStatement } from '../../../core/runtime/sql.ts'
import { keyRange } from '../key-range.ts'

export interface RegistryTime {
  readonly boot: string
  /** Monotonic, read before the batch is sent. */
  readonly nowMs: number
}

const entriesMax = 10_000

/** The last result holds the incarnation. It is derived from the clock, so that it also grows from one store to the next. */
export function openStatements(
  { boot, nowMs }: RegistryTime,
  owner: string,
  ttlMs: number,
  clockIncarnation: number,
): readonly SqlStatement[] {
  const expiredSessions = 'FROM holdfast_registry_session WHERE boot <> ?1 OR until_ms <= ?2'
  return [
    {
      sql: `DELETE FROM holdfast_registry_entry WHERE incarnation IN (SELECT incarnation ${expiredSessions})`,
      parameters: [boot, nowMs],
    },
    { sql: `DELETE ${expiredSessions}`, parameters: [boot, nowMs] },
    {
      sql: 'UPDATE holdfast_registry_counter SET incarnation = max(incarnation + 1, ?1)',
      parameters: [clockIncarnation],
    },
    {
      sql: `INSERT INTO holdfast_registry_session (incarnation, owner, boot, until_ms)
            SELECT incarnation, ?1, ?2, ?3 FROM holdfast_registry_counter RETURNING incarnation`,
      parameters: [owner, boot, nowMs + ttlMs],
    },
  ]
}

const isAlive = 'boot = ?2 AND until_ms > ?3'

export function keepAlive(
  incarnation: bigint,
  { boot, nowMs }: RegistryTime,
  ttlMs: number,
): SqlStatement {
  return {
    sql: `UPDATE holdfast_registry_session SET until_ms = max(until_ms, ?3 + ?4)
          WHERE incarnation = ?1 AND ${isAlive}`,
    parameters: [incarnation, boot, nowMs, ttlMs],
  }
}

/** The batch is refused at the first statement if the session has expired, and at the second if another session owns the key. */
export function registerStatements(
  incarnation: bigint,
  { boot, nowMs }: RegistryTime,
  { namespace, key, value }: { namespace: string; key: string; value: string },
): readonly SqlStatement[] {
  return [
    {
      sql: `SELECT 1 FROM holdfast_registry_session WHERE incarnation = ?1 AND ${isAlive}`,
      parameters: [incarnation, boot, nowMs],
      expect: 1,
    },
    {
      sql: `INSERT INTO holdfast_registry_entry AS entry (incarnation, namespace, key, value)
            VALUES (?1, ?4, ?5, ?6)
            ON CONFLICT (namespace, key) DO UPDATE SET
              value = excluded.value, incarnation = excluded.incarnation
            WHERE entry.incarnation = excluded.incarnation OR NOT EXISTS (
              SELECT 1 FROM holdfast_registry_session AS owner
              WHERE owner.incarnation = entry.incarnation AND ${isAlive})`,
      parameters: [incarnation, boot, nowMs, namespace, key, value],
      expect: 1,
    },
  ]
}

export function deregister(incarnation: bigint, namespace: string, key: string): SqlStatement {
  return {
    sql: `DELETE FROM holdfast_registry_entry
          WHERE incarnation = ?1 AND namespace = ?2 AND key = ?3`,
    parameters: [incarnation, namespace, key],
    expect: 1,
  }
}

export function closeStatements(incarnation: bigint): readonly SqlStatement[] {
  return ['entry', 'session'].map((table) => ({
    sql: `DELETE FROM holdfast_registry_${table} WHERE incarnation = ?1`,
    parameters: [incarnation],
  }))
}

export function listEntries(
  namespace: string,
  prefix: string,
  { boot, nowMs }: RegistryTime,
): SqlStatement {
  const { from, before } = keyRange(prefix)
  return {
    sql: `SELECT key, value, incarnation FROM holdfast_registry_entry
          JOIN holdfast_registry_session USING (incarnation)
          WHERE namespace = ?1 AND ${isAlive} AND key >= ?4 AND key < ?5 LIMIT ${entriesMax}`,
    parameters: [namespace, boot, nowMs, from, before],
    integers: 'bigint',
  }
}
