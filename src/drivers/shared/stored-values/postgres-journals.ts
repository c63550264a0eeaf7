/**
 * The journals of jobs on Postgres, for key rotation. An entry refers to its job by `seq`, which has no index and changes when
 * the job is requeued. So the scan follows the key of the jobs, and reads the entries of each.
 */
import type { StoredValues } from '../../../core/ports/data/stored-values.ts'
import type { DatabaseStore } from '../../../core/ports/database-store.ts'
import { pageRows, type ValueColumn } from './table-scan.ts'

/** A job without further entries gives one row of nulls, so a page reads a bounded number of jobs, and a short one is the last. */
const page = `SELECT j.key, j.scope, j.id, t.position, CASE WHEN starts_with(t.value, ?) THEN NULL ELSE t.value END AS found
FROM (SELECT key, seq, scope, id FROM holdfast_job WHERE key >= ? ORDER BY key LIMIT ${pageRows}) j
LEFT JOIN LATERAL (
  SELECT position, value FROM holdfast_job_entry
  WHERE job = j.seq AND position > CASE WHEN j.key = ? THEN CAST(? AS int) ELSE 0 END ORDER BY position LIMIT ${pageRows}
) t ON true
ORDER BY j.key, t.position LIMIT ${pageRows}`

const update = `UPDATE holdfast_job_entry SET value = ?
WHERE job = (SELECT seq FROM holdfast_job WHERE key = ?) AND position = ? AND value = ?`

/** @param placeOf gets the scope and the id of the job. */
export function postgresJournalValues(
  database: DatabaseStore,
  placeOf: ValueColumn['placeOf'],
): StoredValues {
  return async function* (current) {
    for (let last = { key: '', position: 0 }; ;) {
      const values = [current ?? null, last.key, last.key, last.position]
      const { rows } = await database.run({ text: page, values })
      for (const row of rows) {
        const key = String(row.key)
        const position = Number(row.position ?? 0)
        last = { key, position }
        const place = position === 0 ? undefined : placeOf(String(row.scope), String(row.id))
        if (place === undefined) continue
        const stored = row.found === null ? undefined : String(row.found)
        const replace = (text: string) =>
          database.run({ text: update, values: [text, key, position, stored ?? ''] })
        yield { place, stored, replace }
      }
      if (rows.length < pageRows) return
    }
  }
}
