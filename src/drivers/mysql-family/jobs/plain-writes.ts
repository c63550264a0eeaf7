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
const plainFields = new Set(['id', 'lease', 'receipt', 'seen', 'entries', 'attempt', 'move'])

function isPlain(write: JobWrite): boolean {
  if (write.lease === undefined || write.receipt === undefined) return false
  if (write.move !== undefined && write.move.to !== 'end') return false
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

  const writeCounts = new Map<string, number>()
  for (const { id } of all) writeCounts.set(id, (writeCounts.get(id) ?? 0) + 1)
  for (const write of all) if (writeCounts.get(write.id) === 1 && isPlain(write)) plain.add(write)
  return plain
}

/** The arguments of `holdfast_job_exchange_single`, if it can run this batch. */
export function encodeSingle(
  requests: readonly ScopedExchange[],
  bytes: number,
): readonly MysqlValue[] | undefined {
  if (requests.length !== 1) return undefined
  const { scope, exchange } = requests[0] as ScopedExchange
  const { writes, tends: runsMaintenance, take, survey: countsRequest } = exchange
  if (runsMaintenance || countsRequest || (take && 'shares' in take)) return undefined
  if (writes.length > 1 || (writes.length === 0 && !take)) return undefined
  const [write] = writes
  if (write && !isSingleWrite(write)) return undefined

  const end = write?.move?.to === 'end' ? write.move : undefined
  const values = [
    scope,
    write?.id,
    write?.lease,
    write?.receipt,
    write?.seen,
    write?.entries?.[0]?.value,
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
  ].map((value) => value ?? null)
  return areWellFormed(values) ? values : undefined
}

const isSingleWrite = (write: JobWrite): boolean =>
  isPlain(write) && write.attempt === undefined && (write.entries?.length ?? 0) <= 1
