/**
 * The commonest writes append entries or end a job, under its lease. They have cheaper procedures, which leave a write to the
 * general one unless it applies.
 */
import type { Exchange, JobWrite } from '../../../core/ports/jobs/job-exchange.ts'
import { repeatKeyOf } from '../../shared/jobs/write-rules.ts'
import type { MysqlValue } from '../client.ts'
import { areWellFormed } from './call-procedure.ts'
import { plainLengthMax } from './sql.ts'

export interface ScopedExchange {
  readonly scope: string
  readonly exchange: Exchange
}

/** What `holdfast_job_apply_plain` implements. A write with any other field is not plain. */
const plainFields = new Set([
  'id',
  'lease',
  'receipt',
  'seen',
  'knownLength',
  'entries',
  'attempt',
  'move',
])

function isPlain(write: JobWrite): boolean {
  if (write.lease === undefined || write.receipt === undefined) return false
  const to = write.move?.to
  if (to !== undefined && to !== 'end' && to !== 'renew') return false
  if (repeatKeyOf(write) !== undefined) return false
  return Object.entries(write).every(
    ([field, value]) => value === undefined || plainFields.has(field),
  )
}

function lengthOf({ entries = [], move }: JobWrite): number {
  const resultLength = move?.to === 'end' ? move.result.length : 0
  return entries.reduce((sum, { value }) => sum + value.length, resultLength)
}

/** The writes that `holdfast_job_apply_plain` may apply ahead of the others. */
export function findPlainWrites(
  requests: readonly ScopedExchange[],
  waits: boolean,
): ReadonlySet<JobWrite> {
  const plain = new Set<JobWrite>()
  const all = requests.flatMap(({ exchange }) => exchange.writes)
  // A call that waits must lock its jobs in order.
  if (waits && all.length > 1) return plain
  // A retry depends on whether another job, which holds its unique key, has ended before it.
  if (all.some(({ move }) => move?.to === 'retry')) return plain
  if (all.reduce((sum, write) => sum + lengthOf(write), 0) > all.length * plainLengthMax)
    return plain

  // Several writes to one job must keep their order, so none of them may go ahead.
  const writeCounts = new Map<string, number>()
  for (const { id } of all) writeCounts.set(id, (writeCounts.get(id) ?? 0) + 1)
  for (const write of all) if (writeCounts.get(write.id) === 1 && isPlain(write)) plain.add(write)
  return plain
}

/** The only request of a batch, if it has no maintenance, no counts and at most one write, which is plain. */
function findSingle(requests: readonly ScopedExchange[]): ScopedExchange | undefined {
  const [request] = requests
  if (request === undefined || requests.length > 1) return undefined
  const { writes, tends: runsMaintenance, survey: countsRequest } = request.exchange
  if (runsMaintenance || countsRequest || writes.length > 1) return undefined
  return writes.every((write) => isPlain(write) && write.attempt === undefined)
    ? request
    : undefined
}

function toArguments(values: readonly (MysqlValue | undefined)[]): MysqlValue[] | undefined {
  const withNulls = values.map((value) => value ?? null)
  return areWellFormed(withNulls) ? withNulls : undefined
}

/** The arguments of `holdfast_job_append_single`, if it can run this batch. */
export function encodeAppend(
  requests: readonly ScopedExchange[],
): readonly MysqlValue[] | undefined {
  const request = findSingle(requests)
  if (request === undefined || request.exchange.take) return undefined
  const [write] = request.exchange.writes
  if (write?.entries?.length !== 1 || write.move || write.seen !== undefined) return undefined
  const { id, lease, receipt, knownLength, entries } = write
  return toArguments([request.scope, id, lease, receipt, knownLength, entries[0]?.value])
}

/** The arguments of `holdfast_job_exchange_single`, if it can run this batch. */
export function encodeSingle(
  requests: readonly ScopedExchange[],
  bytes: number,
): readonly MysqlValue[] | undefined {
  const request = findSingle(requests)
  if (request === undefined) return undefined
  const { writes, take } = request.exchange
  if (take && 'shares' in take) return undefined
  const [write] = writes
  const end = write?.move?.to === 'end' ? write.move : undefined
  if (write && (!end || write.entries?.length)) return undefined
  if (!write && !take) return undefined

  return toArguments([
    request.scope,
    write?.id,
    write?.lease,
    write?.receipt,
    write?.seen,
    end?.status,
    end?.result,
    end && Math.ceil(end.inMs),
    take?.lease,
    take?.ttlMs,
    Number(take?.pins === true),
    take?.countedAttemptsMax,
    take?.after,
    take?.limit,
    Math.floor(bytes / 4),
  ])
}
