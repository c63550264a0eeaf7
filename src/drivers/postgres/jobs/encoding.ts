/**
 * Encodes jobs, writes and takes as the JSON that the SQL functions read.
 */
import type { JobMove, JobWrite, Take } from '../../../core/ports/jobs/job-exchange.ts'
import type { AddResult, Locked, NamedJob } from '../../../core/ports/jobs/job-store.ts'
import {
  allowedStateList,
  keepsLaterEntries,
  repeatKeyOf,
  successorOf,
} from '../../shared/jobs/write-rules.ts'

export type ScopeOf = (name: string) => string

export function encodeJobs(
  scopeOf: ScopeOf,
  jobs: readonly NamedJob[],
  isInTransaction = false,
): string {
  return JSON.stringify(
    jobs.map(({ name, job }) => ({
      scope: scopeOf(name),
      id: job.id,
      input: job.input,
      meta: job.meta,
      grp: job.group,
      priority: job.priority,
      delay: job.delayMs,
      at: job.dueAtMs,
      child: job.hasParent,
      unique_key: job.unique?.key,
      until: job.unique?.until,
      holds: job.unique && isInTransaction && job.unique.until === 'started',
      debounce: job.debounce?.key,
      latest: job.debounce?.delayMaxMs,
      value: job.entry?.value,
      name: job.entry?.key,
      tags: job.tags && JSON.stringify(job.tags),
    })),
  )
}

/** `id` is missing if the job is locked, `null` if it exists, and otherwise that of the job which holds its key. */
type NotAddedRow = [position: number, id: string | null | undefined, input: string, meta: string]

/** The functions report only the jobs that they did not add. */
export function parseAddResults(jobs: readonly NamedJob[], text: unknown): (AddResult | Locked)[] {
  const results: (AddResult | Locked)[] = Array(jobs.length).fill({ outcome: 'added' })
  const notAdded: NotAddedRow[] = JSON.parse(String(text))
  for (const [position, id, input, meta] of notAdded) {
    const index = position - 1
    if (id === undefined) results[index] = { outcome: 'locked' }
    else if (id === null) results[index] = { outcome: 'exists', input, meta }
    else if (jobs[index]?.job.unique) results[index] = { outcome: 'joined', id }
    else results[index] = { outcome: 'debounced', id }
  }
  return results
}

/**
 * The path that a write takes through `holdfast_job_write_batch`.
 * - `probe` and `bulk`: one statement for all such writes of a call.
 * - `single`: one function call for the write. `extended` is the same with the rarer fields.
 * - `revive`: it may take a unique key or add a job, so it needs the locks of an add.
 */
export type WriteRoute = 'probe' | 'bulk' | 'single' | 'extended' | 'revive'

/** @param hasOtherWrites whether the same call has other writes for this job. One statement can change a row only once. */
export function chooseRoute(write: JobWrite, hasOtherWrites: boolean): WriteRoute {
  const { lease, from, clears, status, move } = write
  const takesUniqueKey = move?.to === 'retry' && move.unique
  if (takesUniqueKey || successorOf(move)) return 'revive'

  if (write.output?.length || write.tags) return 'extended'
  if (keepsLaterEntries(write) || move?.to === 'reschedule') return 'extended'

  // The bulk statement checks only the lease, the receipt and the length of the journal.
  const hasOtherConditions = lease === undefined || from || repeatKeyOf(write) !== undefined
  const hasOtherEffects = clears || status
  if (hasOtherWrites || hasOtherConditions || hasOtherEffects) return 'single'

  if (move === undefined || move.to === 'end') return 'bulk'
  if (move.to === 'renew') return move.isProbe ? 'probe' : 'bulk'
  return 'single'
}

/** `JSON.stringify` omits the fields that are undefined. */
export function encodeWrite(scope: string, write: JobWrite, route: WriteRoute): object {
  const { id, lease, receipt, seen, clears, entries, output, progress, attempt, move } = write
  const leaseImpliesState = route === 'probe' || route === 'bulk'
  return {
    route,
    scope,
    id,
    lease,
    receipt,
    seen,
    clears,
    progress,
    attempt,
    pin: write.status,
    statuses: write.from?.join(),
    states: leaseImpliesState ? undefined : allowedStateList(write),
    key: repeatKeyOf(write),
    entries: entries?.length ? entries.map(({ value, key }) => [value, key]) : undefined,
    keeps: keepsLaterEntries(write) || undefined,
    output: output?.length ? output : undefined,
    tags: write.tags && JSON.stringify(write.tags),
    ...(move && encodeMove(move)),
  }
}

function encodeMove(move: JobMove): object {
  switch (move.to) {
    case 'renew':
      return { move: move.to, ms: move.inMs }
    case 'release':
      return { move: move.to, ms: move.inMs, requeue: move.requeue || undefined }
    case 'end':
      return { move: move.to, ms: move.inMs, ending: move.status, result: move.result }
    case 'reschedule': {
      const { inMs, atMs, priority, input, meta } = move
      return { move: move.to, ms: inMs, at: atMs, priority, input, meta }
    }
    case 'retry':
      return { move: move.to, unique_key: move.unique?.key }
    case 'delete': {
      const { successor } = move
      const encoded = successor && { ...successor, tags: JSON.stringify(successor.tags) }
      return { move: move.to, successor: encoded }
    }
    default:
      return { move: move.to }
  }
}

export function encodeTake(scope: string, take: Take): object {
  const { lease, ttlMs: ttl, pins, countedAttemptsMax: counted } = take
  if ('limit' in take)
    return { scope, lease, ttl, pins, counted, most: take.limit, after: take.after }

  const { gate, rate, rateMs, shares } = take
  const groups = shares.map(({ group }) => group)
  const counts = shares.map(({ count }) => count)
  const rated = shares.filter((share) => share.rate !== undefined)
  const rates = rated.length > 0 ? rated.map((share) => [share.group, share.rate]) : undefined
  return { scope, lease, ttl, pins, counted, gate, rate, rateMs, groups, counts, rates }
}
