/**
 * Adding jobs: a batch, and one job in the user's transaction. The procedures are in `../routines/jobs.sql`.
 *
 * A batch uses the cheapest procedure that can take it. A plain job is one without tags, entry, debounce key or unique key.
 * - `holdfast_job_add_single`: one plain job. If its id is taken or locked, the general procedure is called next.
 * - `holdfast_job_add_new`: several small plain jobs. It falls back to the general procedure by itself.
 * - `holdfast_job_add_batch`: the general procedure, which returns a row for each job that it did not add.
 */
import { UnavailableError } from '../../../core/errors/errors.ts'
import type { LeaseTerms } from '../../../core/ports/jobs/job-exchange.ts'
import type {
  AddResult,
  BatchOptions,
  JoinedWrite,
  Locked,
  NamedJob,
  NewJob,
} from '../../../core/ports/jobs/job-store.ts'
import { hasEnded, neverMs, type StoredJob } from '../../../core/ports/jobs/stored-job.ts'
import type { TransactionPart } from '../../../core/ports/transaction.ts'
import { locationSql } from '../../../core/runtime/text/database-location.ts'
import { toStoredJob } from '../../shared/jobs/job-rows.ts'
import { undoAdd } from '../../shared/jobs/undo-add.ts'
import type { MysqlStatements } from '../client.ts'
import { procedureName } from '../schema.ts'
import { areWellFormed, callProcedure, isLockTimeout } from './call-procedure.ts'
import { outcomesVariable, plainLengthMax } from './sql.ts'
import { encodeTags, type TagDigests } from './tags.ts'

const dueAtOf = ({ dueAtMs }: NewJob): number | undefined =>
  dueAtMs && Math.min(neverMs, Math.ceil(dueAtMs))

/** A job as the procedures read it from JSON. */
export function encodeJob(digestsOf: TagDigests, scope: string, job: NewJob): object {
  const { id, input, meta, group, priority, delayMs, hasParent, debounce, unique, entry } = job
  return {
    scope,
    id,
    input,
    meta,
    grp: group,
    priority,
    delay: Math.ceil(delayMs),
    child: Number(hasParent),
    debounce: debounce?.key,
    delay_max: debounce && Math.ceil(debounce.delayMaxMs),
    due_at: dueAtOf(job),
    ...(unique && { unique_key: unique.key, until_started: Number(unique.until === 'started') }),
    entry: entry?.value,
    entry_key: entry?.key,
    ...(job.tags && encodeTags(digestsOf, scope, job.tags)),
  }
}

/** A row of `holdfast_job_add_batch`. `n` counts from 1. */
type NotAddedRow = (Exclude<AddResult, { outcome: 'added' }> | Locked) & { readonly n: number }

const locked: Locked = { outcome: 'locked' }

const isPlainJob = ({ tags, entry, debounce, unique }: NewJob): boolean =>
  (tags ?? entry ?? debounce ?? unique) === undefined

/** @returns `undefined` if the job needs the general procedure. Nothing has changed then. */
async function addSingle(
  connection: MysqlStatements,
  scope: string,
  job: NewJob,
  terms: LeaseTerms | undefined,
): Promise<AddResult | undefined> {
  const { id, input, meta, group, priority, delayMs, hasParent } = job
  const times = [Math.ceil(delayMs), dueAtOf(job) ?? null]
  const values = [scope, id, input, meta, group, priority, ...times, Number(hasParent)]
  if (!isPlainJob(job) || !areWellFormed(values)) return undefined
  const { lease = null, ttlMs = 0, pins = false, countedAttemptsMax = 1 } = terms ?? {}
  const storedAttempt = countedAttemptsMax > 0 ? 1 : 0
  values.push(lease, ttlMs, Number(pins), storedAttempt)
  try {
    const [row] = await callProcedure(connection, 'holdfast_job_add_single', values)
    // `is_taken` says that the id exists. The `taken` of a result is the job that was leased as it was added.
    if (row === undefined) return { outcome: 'added' }
    if (row.is_taken) return undefined
    return { outcome: 'added', taken: toTakenJob(job, terms as LeaseTerms, Number(row.leased_at)) }
  } catch (error) {
    if (isLockTimeout(error)) return undefined
    throw error
  }
}

/** A job that was leased as it was added. Reading it back would cost the server about as much as the insert. */
const toTakenJob = (job: NewJob, { lease, ttlMs }: LeaseTerms, atMs: number): StoredJob =>
  toStoredJob({
    id: job.id,
    state: 'running',
    status: 'running',
    input: job.input,
    meta: job.meta,
    grp: job.group,
    priority: job.priority,
    attempt: 1,
    lease,
    entries: 0,
    created: atMs,
    started: atMs,
    changed: atMs,
    ready: atMs,
    due: atMs + ttlMs,
  })

/** @param terms under which a single job may be leased at once. */
export type AddJobs = (
  jobs: readonly NamedJob[],
  options?: BatchOptions,
  terms?: LeaseTerms,
) => Promise<readonly (AddResult | Locked)[]>

export function createBatchAdd(
  connection: MysqlStatements,
  scopeOf: (name: string) => string,
  digestsOf: TagDigests,
): AddJobs {
  return async (jobs, options, terms) => {
    const single = jobs.length === 1 ? jobs[0] : undefined
    const added = single && (await addSingle(connection, scopeOf(single.name), single.job, terms))
    if (added) return [added]

    const json = JSON.stringify(
      jobs.map(({ name, job }) => encodeJob(digestsOf, scopeOf(name), job)),
    )
    const hasKeys = Number(jobs.some(({ job }) => job.debounce ?? job.unique))
    const isSmall = json.length <= jobs.length * plainLengthMax
    const isPlain = !single && isSmall && jobs.every(({ job }) => isPlainJob(job))
    // A timeout rolls the call back. The second call does not wait, and finds out which jobs are locked.
    for (const waits of [options?.waitsForLocks === true, false]) {
      try {
        const rows = await (isPlain
          ? callProcedure(connection, 'holdfast_job_add_new', [json, Number(waits)])
          : callProcedure(connection, 'holdfast_job_add_batch', [json, hasKeys, Number(waits)]))
        const results = jobs.map((): AddResult | Locked => ({ outcome: 'added' }))
        for (const { n, ...result } of rows as unknown as NotAddedRow[])
          results[n - 1] = result.outcome === 'locked' ? locked : result
        return results
      } catch (error) {
        if (!isLockTimeout(error)) throw error
      }
    }
    return jobs.map(() => locked)
  }
}

export interface TransactionalAdd {
  readonly scope: string
  readonly job: NewJob
  readonly digestsOf: TagDigests
  /** Letters and digits, unique to this call. */
  readonly token: string
  readonly onWritten: ((write: JoinedWrite) => void) | undefined
  /** Reads the committed job with that id, on another connection. */
  readCommitted(id: string): Promise<StoredJob | undefined>
}

/** Matches the ids that `random.id()` generates. Such an id is new, so checking for it is pointless. */
const generatedId = /^[0-9a-f]{32}$/

/**
 * Adds a job in the user's transaction. A lock would last until the user's commit, so a duplicate is detected without one:
 * from the transaction's snapshot and, since that may be stale, from the committed row. The first statement is the write, so
 * that it precedes the commit even if the user did not await this call.
 *
 * `holdfast_job_add_in` either decides (`added`, `debounced`, `joined`, `exists`), or needs a committed row, which only another
 * connection can read without a lock:
 * - `held`: another job was the last to have the unique key. `readHolder` judges that job, and the call is repeated.
 * - `visible`: the snapshot has a job with this id. If it has since been deleted, the call is repeated without the snapshot.
 * - `unreadable`: the id is taken, and the transaction cannot read its job.
 */
export function* addInTransaction(add: TransactionalAdd): TransactionPart<AddResult> {
  const { job } = add
  let checksSnapshot = !generatedId.test(job.id)
  let holder: Holder | undefined
  for (;;) {
    const [outcome, first = '', second = ''] = yield* callAddIn(add, checksSnapshot, holder)
    if (outcome === 'added') return { outcome }
    if (outcome === 'debounced' || outcome === 'joined') return { outcome, id: fromHex(first) }
    if (outcome === 'exists') return { outcome, input: fromHex(first), meta: fromHex(second) }
    if (outcome === 'held') {
      holder = yield* readHolder(add, fromHex(first), Number(second))
      if (holder.holder === 'joined') return { outcome: 'joined', id: holder.holder_id }
      continue
    }

    // The outcome is `visible` or `unreadable`.
    const read = yield* waitFor(add.readCommitted(job.id))
    const committed = read.status === 'fulfilled' ? read.value : undefined
    if (outcome === 'visible' && committed === undefined) {
      // The job was deleted or could not be read. The next call finds out under a lock.
      checksSnapshot = false
      continue
    }
    if (read.status === 'rejected') {
      const message = `the id "${job.id}" is taken, and its job could not be read`
      throw new UnavailableError(message, { cause: read.reason })
    }
    // An id that is taken, but not committed, belongs to a job of this transaction.
    const { input, meta } = committed ?? job
    return { outcome: 'exists', input, meta }
  }
}

/** The last job of a unique key, and what `holdfast_job_add_in` is to do about it. */
interface Holder {
  readonly holder_id: string
  readonly holder_created: number
  /**
   * - `joined`: it still holds the key, and the new job joins it.
   * - `free`: it has released the key.
   * - `lock`: it may start at any moment, or could not be read, so the procedure decides under a lock.
   * - `absent`: it is not committed, so only a job of this transaction can hold the key.
   */
  readonly holder: 'joined' | 'free' | 'lock' | 'absent'
}

/** The transaction has locked the key, so no other job can take it meanwhile. */
function* readHolder(
  add: TransactionalAdd,
  id: string,
  createdAtMs: number,
): TransactionPart<Holder> {
  const withDecision = (holder: Holder['holder']) => ({
    holder_id: id,
    holder_created: createdAtMs,
    holder,
  })
  const read = yield* waitFor(add.readCommitted(id))
  if (read.status === 'rejected') return withDecision('lock')
  if (read.value?.createdAtMs !== createdAtMs) return withDecision('absent')
  if (hasEnded(read.value.status)) return withDecision('free')
  if (add.job.unique?.until === 'ended') return withDecision('joined')
  return withDecision(read.value.startedAtMs === undefined ? 'lock' : 'free')
}

const outcomes = `convert(${outcomesVariable} using utf8mb4)`
const fromHex = (hex: string): string => Buffer.from(hex, 'hex').toString()

/**
 * Calls `holdfast_job_add_in`, and reads and removes its outcome, which it leaves in a session variable unless that is `added`.
 * No value is empty or needs escaping, so the session's `sql_mode` changes none.
 * @returns the outcome and its details, with texts in hex.
 */
function* callAddIn(
  { scope, job, digestsOf, token, onWritten }: TransactionalAdd,
  checksSnapshot: boolean,
  holder: Holder | undefined,
): TransactionPart<string[]> {
  const path = `$.t${token}`
  const fields = { ...encodeJob(digestsOf, scope, job), ...holder }
  const base64 = Buffer.from(JSON.stringify([fields])).toString('base64')
  yield {
    text: `call ${procedureName('holdfast_job_add_in')}(?, ?, ?)`,
    values: [base64, Number(checksSnapshot), path],
  }
  // Some clients return a text with a binary collation as bytes. The table makes a pool of shards send it where the call went.
  const { rows } = yield {
    text: `select convert(json_unquote(json_extract(${outcomes}, ?)) using utf8mb4) as outcome, ${locationSql('mysql')} as location,
      (select 1 from holdfast_job where false) as unused`,
    values: [path],
    readsLatest: false,
  }
  const outcome = rows[0]?.outcome
  if (outcome != null)
    yield { text: `set ${outcomesVariable} = json_remove(${outcomes}, ?)`, values: [path] }
  const result = String(outcome ?? 'added').split(' ')
  onWritten?.({
    location: String(rows[0]?.location),
    undo: () => undoWithTags(result[0], scope, job),
  })
  return result
}

/** The row of a unique or debounce key may outlive its job. */
function* undoWithTags(
  outcome: unknown,
  scope: string,
  { id, tags }: NewJob,
): TransactionPart<void> {
  if (outcome === 'added' && tags !== undefined) {
    const text = `delete tag from holdfast_job as job straight_join holdfast_job_tag as tag force index (primary)
      on tag.job = job.seq where job.scope = ? and job.id = ?`
    yield { text, values: [scope, id] }
  }
  yield* undoAdd(outcome, scope, id)
}

/**
 * Waits for a promise by yielding `sleep` statements, because a transaction part can wait only for statements. The promise
 * must have its own timeout.
 */
function* waitFor<Value>(promise: Promise<Value>): TransactionPart<PromiseSettledResult<Value>> {
  let settled: PromiseSettledResult<Value> | undefined
  void Promise.allSettled([promise]).then(([result]) => {
    settled = result
  })
  for (let ms = 1; settled === undefined; ms = Math.min(2 * ms, 50))
    yield { text: 'select sleep(? / 1000) as slept', values: [ms] }
  return settled
}
