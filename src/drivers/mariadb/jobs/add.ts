/**
 * Adding jobs: a batch, and one job in the user's transaction.
 */
import { UnavailableError } from '../../../errors.ts'
import type { AddResult, JobBatchStore, Locked, NewJob } from '../../../ports/jobs/job-store.ts'
import type { StoredJob } from '../../../ports/jobs/stored-job.ts'
import type { TransactionPart } from '../../../ports/transaction.ts'
import type { MariadbStatements } from '../client.ts'
import { callProcedure, isLockTimeout } from './call.ts'
import { outcomesVariable } from './procedures/add.ts'
import { type TagDigests, tagFields } from './tags.ts'

function fieldsOf(digestsOf: TagDigests, scope: string, job: NewJob): object {
  const { id, input, meta, group, priority, delayMs, hasParent, debounce, entry } = job
  return {
    ...{ scope, id, input, meta, grp: group, priority, delay: Math.ceil(delayMs) },
    ...{ child: Number(hasParent), debounce: debounce?.key },
    delay_max: debounce && Math.ceil(debounce.delayMaxMs),
    ...{ entry: entry?.value, entry_key: entry?.key },
    ...(job.tags && tagFields(digestsOf, scope, job.tags)),
  }
}

/** A row of `holdfast_job_add_batch`. `n` counts from 1. */
type NotAdded = (Exclude<AddResult, { outcome: 'added' }> | Locked) & { readonly n: number }

const locked: Locked = { outcome: 'locked' }

export function batchAdd(
  connection: MariadbStatements,
  scopeOf: (name: string) => string,
  digestsOf: TagDigests,
): JobBatchStore['add'] {
  return async (jobs, options) => {
    const json = JSON.stringify(
      jobs.map(({ name, job }) => fieldsOf(digestsOf, scopeOf(name), job)),
    )
    const debounces = Number(jobs.some(({ job }) => job.debounce !== undefined))
    // A timeout rolls the call back. The second call does not wait, and finds out which jobs are locked.
    for (const waits of [options?.waitsForLocks === true, false]) {
      try {
        const values = [json, debounces, Number(waits)]
        const rows = await callProcedure(connection, 'holdfast_job_add_batch', values)
        const results = jobs.map((): AddResult | Locked => ({ outcome: 'added' }))
        for (const { n, ...result } of rows as unknown as NotAdded[])
          results[n - 1] = result.outcome === 'locked' ? locked : result
        return results
      } catch (error) {
        if (!isLockTimeout(error)) throw error
      }
    }
    return jobs.map(() => locked)
  }
}

export interface JoinedAdd {
  readonly scope: string
  readonly job: NewJob
  readonly digestsOf: TagDigests
  /** Letters and digits, unique to this call. */
  readonly token: string
  /** Reads the committed job of that id, on another connection. */
  readCommitted(): Promise<StoredJob | undefined>
}

/** As `random.id()` makes them. Such an id is new, so nothing is gained by looking for it. */
const generatedId = /^[0-9a-f]{32}$/

/**
 * A lock would last until the user's commit, so a repeat is recognised without one: by the transaction's snapshot, and, as that
 * may be old, by the committed row. The first statement is the one that writes, so it comes before a commit that did not wait.
 */
export function* addInTransaction(add: JoinedAdd): TransactionPart<AddResult> {
  const { job } = add
  for (let checks = !generatedId.test(job.id); ; checks = false) {
    const [outcome, first = '', second = ''] = yield* callAddIn(add, checks)
    if (outcome === 'added') return { outcome }
    if (outcome === 'debounced') return { outcome, id: fromHex(first) }
    if (outcome === 'exists') return { outcome, input: fromHex(first), meta: fromHex(second) }
    const read = yield* waitFor(add.readCommitted())
    const committed = read.status === 'fulfilled' ? read.value : undefined
    // The next call finds out under a lock.
    if (outcome === 'visible' && committed === undefined) continue
    if (read.status === 'rejected') {
      const message = `the id "${job.id}" is taken, and its job could not be read`
      throw new UnavailableError(message, { cause: read.reason })
    }
    // An id that is taken, but not committed, belongs to a job of this transaction.
    const { input, meta } = committed ?? job
    return { outcome: 'exists', input, meta }
  }
}

const outcomes = `convert(${outcomesVariable} using utf8mb4)`
const fromHex = (hex: string): string => Buffer.from(hex, 'hex').toString()

/** No value is empty or needs escaping, so the session's `sql_mode` changes none. */
function* callAddIn(
  { scope, job, digestsOf, token }: JoinedAdd,
  checks: boolean,
): TransactionPart<string[]> {
  const path = `$.t${token}`
  const base64 = Buffer.from(JSON.stringify([fieldsOf(digestsOf, scope, job)])).toString('base64')
  yield { text: 'call holdfast_job_add_in(?, ?, ?)', values: [base64, Number(checks), path] }
  // Some clients return a text with a binary collation as bytes.
  const { rows } = yield {
    text: `select convert(json_unquote(json_extract(${outcomes}, ?)) using utf8mb4) as outcome`,
    values: [path],
  }
  const outcome = rows[0]?.outcome
  if (outcome == null) return ['added']
  yield { text: `set ${outcomesVariable} = json_remove(${outcomes}, ?)`, values: [path] }
  return String(outcome).split(' ')
}

/** A part can wait only for statements. The promise must have a timeout of its own. */
function* waitFor<Value>(promise: Promise<Value>): TransactionPart<PromiseSettledResult<Value>> {
  let settled: PromiseSettledResult<Value> | undefined
  void Promise.allSettled([promise]).then(([result]) => {
    settled = result
  })
  for (let ms = 1; settled === undefined; ms = Math.min(2 * ms, 50))
    yield { text: 'select sleep(? / 1000) as slept', values: [ms] }
  return settled
}
