/**
 * Adds a job within the user's transaction, on the user's own connection to the same file.
 */
import type { AddResult, NewJob } from '../../../core/ports/jobs/job-store.ts'
import type { TransactionPart } from '../../../core/ports/transaction.ts'
import { holderSql } from './add.ts'
import { insertTags, tagRow } from './tags.ts'

const DEBOUNCE = `
  UPDATE holdfast_job SET input = ?, meta = ?, latest = latest, due = min(latest, ?)
  WHERE scope = ? AND debounce = ? AND due > ? RETURNING id`
const INSERT = `
  INSERT OR IGNORE INTO holdfast_job
    (scope, id, input, meta, grp, priority, debounce, latest, state, status, created, changed, due, child, entries)
  VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, 0, 0) RETURNING id`
const FIND_HOLDER = holderSql('?', '?', '?')
const CLAIM_UNIQUE_KEY =
  'INSERT OR REPLACE INTO holdfast_job_unique (scope, job, name) VALUES (?, ?, ?)'
const INSERT_TAGS = `
  ${insertTags} SELECT ${tagRow} FROM holdfast_job CROSS JOIN json_each(?) tag WHERE scope = ? AND holdfast_job.id = ?`

export function* addInTransaction(
  scope: string,
  job: NewJob,
  wallMs: number,
): TransactionPart<AddResult> {
  const result = yield* storeJob(scope, job, wallMs)
  if (result.outcome === 'exists' || result.outcome === 'joined') return result
  if (job.unique !== undefined)
    yield { text: CLAIM_UNIQUE_KEY, values: [scope, job.id, job.unique.key] }
  if (job.tags !== undefined) {
    const id = result.outcome === 'debounced' ? result.id : job.id
    yield { text: INSERT_TAGS, values: [JSON.stringify(Object.entries(job.tags)), scope, id] }
  }
  return result
}

function* storeJob(scope: string, job: NewJob, wallMs: number): TransactionPart<AddResult> {
  const { id, input, meta, debounce, unique, dueAtMs } = job
  // This is a write, so that the transaction holds the write lock before it reads.
  const clock = yield {
    text: 'UPDATE holdfast_counter SET id = 1 RETURNING CAST(clock_ms AS TEXT) AS now',
    values: [],
  }
  const now = Math.max(wallMs, Number(clock.rows[0]?.now))
  const delayMs = dueAtMs === undefined ? job.delayMs : Math.max(0, dueAtMs - now)
  if (unique !== undefined) {
    const { rows } = yield { text: FIND_HOLDER, values: [scope, unique.key, unique.until] }
    if (rows[0] !== undefined) return { outcome: 'joined', id: String(rows[0].id) }
  }
  if (debounce !== undefined) {
    const { rows } = yield {
      text: DEBOUNCE,
      values: [input, meta, now + delayMs, scope, debounce.key, now],
    }
    if (rows[0] !== undefined) return { outcome: 'debounced', id: String(rows[0].id) }
    yield {
      text: 'UPDATE holdfast_job SET debounce = NULL WHERE scope = ? AND debounce = ?',
      values: [scope, debounce.key],
    }
  }
  yield {
    text: "DELETE FROM holdfast_job WHERE scope = ? AND id = ? AND +state = 'ended' AND due <= ?",
    values: [scope, id, now],
  }
  const state = delayMs === 0 ? 'waiting' : 'delayed'
  const debounced =
    debounce === undefined ? [null, null] : [debounce.key, now + debounce.delayMaxMs]
  const values = [
    scope,
    id,
    input,
    meta,
    job.group,
    job.priority,
    ...debounced,
    state,
    state,
    now,
    now,
    now + delayMs,
  ]
  if ((yield { text: INSERT, values }).rows.length > 0) return { outcome: 'added' }
  const { rows } = yield {
    text: 'SELECT input, meta FROM holdfast_job WHERE scope = ? AND id = ?',
    values: [scope, id],
  }
  return { outcome: 'exists', input: String(rows[0]?.input), meta: String(rows[0]?.meta) }
}
