/**
 * What the ports of 0.1 showed and the current ones do not, read from the tables of the SQLite driver.
 */
import { scopeOf } from '../../drivers/shared/names.ts'
import {
  requirePage,
  requireRecordName,
  requireWrite,
} from '../../drivers/shared/record-arguments.ts'
import {
  advanceAndReadCounter,
  clockParameters,
  createDueClock,
  nowForReads,
} from '../../drivers/sqlite/due-clock.ts'
import { putStatements } from '../../drivers/sqlite/records/record-statements.ts'
import { storeFiles } from '../../drivers/sqlite/store-files.ts'
import { hashTopic } from '../../drivers/sqlite/topic.ts'
import type { QueueStore } from '../../ports/queue-store.ts'
import type * as current from '../../ports/record-store.ts'
import type { SqlRow, SqlValue } from '../../runtime/sql.ts'
import type { RecordStore, StoredRecord } from '../restored/ports/record-store.ts'
import { kindOf } from './messages.ts'

export interface RecordAccess extends Pick<RecordStore, 'get' | 'list' | 'due'> {
  putAll(writes: readonly current.RecordWrite[]): Promise<readonly bigint[] | undefined>
}

const RECORDS = `
  SELECT d.key, d.version, coalesce(d.value, v.value) AS value, d.due_ms - ${nowForReads} AS due_in
  FROM holdfast_document d LEFT JOIN holdfast_document_value v ON d.value IS NULL AND v.id = d.id
  WHERE (d.expires_ms IS NULL OR d.expires_ms > ${nowForReads}) AND d.space = ?4`

/** @returns `undefined` for a store of another driver. */
export function sqliteRecordAccess(store: current.RecordStore): RecordAccess | undefined {
  const place = storeFiles.get(store)
  if (place === undefined) return undefined
  const { file, namespace, runtime, durability } = place
  const reading = createDueClock(runtime.clock)

  async function select(sql: string, space: string, ...more: SqlValue[]): Promise<StoredRecord[]> {
    const parameters = [...clockParameters(reading()), scopeOf(namespace, space), ...more]
    const statements = [{ sql: `${RECORDS} ${sql}`, parameters }]
    const { results } = await file.run({ mode: 'read', statements })
    return (results[0]?.rows ?? []).map(recordOf)
  }

  return {
    async get(space, key) {
      requireRecordName(space, key)
      return (await select('AND d.key = ?5', space, key))[0]
    },
    async list(space, page) {
      requirePage(space, page)
      return select('AND d.key > ?5 ORDER BY d.key LIMIT ?6', space, page.after ?? '', page.limit)
    },
    async due(space, limit) {
      requirePage(space, { limit })
      const sql = `AND d.due_ms <= ${nowForReads} ORDER BY d.due_ms, d.key LIMIT ?5`
      return select(sql, space, limit)
    },
    async putAll(writes) {
      for (const write of writes) requireWrite(write, store.capabilities)
      const changes = writes.flatMap((write, index) => {
        const space = scopeOf(namespace, write.space)
        const [change, ...rest] = putStatements(space, write, writes.length - index)
        return [{ ...change, expect: 1 }, ...rest]
      })
      const { results, refusedAt } = await file.run({
        statements: [advanceAndReadCounter(reading(), writes.length), ...changes],
        durability,
        hints: [...new Set(writes.map(({ space }) => hashTopic('document', namespace, space)))],
      })
      if (refusedAt !== undefined) return undefined
      const first = Number(results[0]?.rows[0]?.next_number) - writes.length
      return writes.map((_, index) => BigInt(first + index))
    },
  }
}

function recordOf({ key, value, version, due_in }: SqlRow): StoredRecord {
  const record = { key: String(key), value: String(value), version: BigInt(Number(version)) }
  return due_in == null ? record : { ...record, dueInMs: Number(due_in) }
}

const KINDS = `
  SELECT m.headers ->> '$."holdfast-kind"' AS kind, m.headers ->> '$."holdfast-version"' AS version,
    count(*) AS count
  FROM holdfast_queue q CROSS JOIN holdfast_queue_message m ON m.queue = q.id
  WHERE q.namespace = ?4 AND q.name = ?5 AND m.number IN (
    SELECT number FROM holdfast_queue_ready WHERE queue = q.id UNION ALL
    SELECT number FROM holdfast_queue_delayed WHERE queue = q.id AND due_ms <= ${nowForReads})
  GROUP BY 1, 2 LIMIT 100`

const PUBLISHED = `
  SELECT m.published_ms FROM holdfast_queue_dead d
  CROSS JOIN holdfast_queue_message m ON m.number = d.number WHERE d.position = ?1`

export interface QueueDetails {
  readyByKind(queue: string): Promise<Record<string, number>>
  /** When the dead letters at these positions were sent. */
  publishedAtMs(positions: readonly string[]): Promise<readonly (number | undefined)[]>
}

/** @returns `undefined` for a store of another driver. */
export function sqliteQueueDetails(store: QueueStore): QueueDetails | undefined {
  const place = storeFiles.get(store)
  if (place === undefined) return undefined
  const { file, namespace, runtime } = place
  const reading = createDueClock(runtime.clock)
  return {
    async readyByKind(queue) {
      const parameters = [...clockParameters(reading()), namespace, queue]
      const { results } = await file.run({ mode: 'read', statements: [{ sql: KINDS, parameters }] })
      const counts = (results[0]?.rows ?? []).map(({ kind, version, count }) => [
        kind ?? kindOf(queue, String(version ?? 1)),
        Number(count),
      ])
      return Object.fromEntries(counts)
    },
    async publishedAtMs(positions) {
      if (positions.length === 0) return []
      const statements = positions.map((at) => ({ sql: PUBLISHED, parameters: [Number(at)] }))
      const { results } = await file.run({ mode: 'read', statements })
      return results.map(({ rows: [row] }) => row && Number(row.published_ms))
    },
  }
}
