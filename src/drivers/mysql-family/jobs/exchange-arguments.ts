/**
 * Encodes writes, takes and requests for counts as the JSON that `holdfast_job_exchange_batch` reads.
 */
import type { JobWrite } from '../../../core/ports/jobs/job-exchange.ts'
import {
  allowedStateList,
  isHeartbeat,
  keepsLaterEntries,
  repeatKeyOf,
  successorOf,
} from '../../shared/jobs/write-rules.ts'
import { encodeJob } from './add.ts'
import type { ScopedExchange } from './plain-writes.ts'
import { encodeTags, type TagDigests } from './tags.ts'

export interface WriteContext {
  readonly digestsOf: TagDigests
  /** A retry whose unique key has no committed row is `locked`, because another transaction may be inserting that. */
  readonly skipsNewKeys?: boolean
}

type EncodedWrite = Record<string, unknown>

/** All writes as one list. Writes to the same job share the number `job`, which is the index of the first of them. */
export function encodeWrites(
  context: WriteContext,
  requests: readonly { scope: string; writes: readonly { write: JobWrite }[] }[],
  plainWrites: ReadonlySet<JobWrite>,
): readonly EncodedWrite[] {
  const list: EncodedWrite[] = []
  for (const { scope, writes } of requests) {
    const numbers = new Map<string, number>()
    for (const { write } of writes) {
      const job = numbers.get(write.id) ?? list.length
      numbers.set(write.id, job)
      const encoded = encodeWrite(context, scope, job, write)
      if (plainWrites.has(write)) encoded.plain = 1
      list.push(encoded)
    }
  }
  return list
}

const roundUp = (ms: number | undefined): number | undefined => ms && Math.ceil(ms)

/** The field `changes`: JSON text whose form depends on the move. Only `retry`, `delete` and `reschedule` have it. */
function encodeChanges(
  { digestsOf, skipsNewKeys }: WriteContext,
  scope: string,
  { id, move }: JobWrite,
): string | undefined {
  if (move?.to === 'retry')
    return move.unique && JSON.stringify({ ...move.unique, inserts: Number(!skipsNewKeys) })
  const successor = successorOf(move)
  if (successor !== undefined) {
    const job = encodeJob(digestsOf, scope, { ...successor, id, hasParent: false })
    return JSON.stringify({ ...successor.replaces, ...job, entries: successor.entries })
  }
  if (move?.to !== 'reschedule') return undefined
  const times = { ms: roundUp(move.inMs), at_ms: roundUp(move.atMs) }
  const { priority, input, meta } = move
  return JSON.stringify([{ ...times, new_priority: priority, new_input: input, new_meta: meta }])
}

function encodeMove(write: JobWrite): string {
  const { move } = write
  if (move?.to !== 'renew') return move?.to ?? 'none'
  if (!isHeartbeat(write)) return 'none'
  return move.isProbe ? 'probe' : 'renew'
}

function encodeWrite(
  context: WriteContext,
  scope: string,
  job: number,
  write: JobWrite,
): EncodedWrite {
  const { id, lease, receipt, seen, progress, attempt, move, entries = [], output, tags } = write
  const end = move?.to === 'end' ? move : undefined
  return {
    scope,
    id,
    job,
    lease,
    receipt,
    repeat_key: repeatKeyOf(write),
    seen,
    progress,
    attempt,
    statuses: write.from?.join(),
    states: allowedStateList(write),
    pin: write.status,
    clears: Number(write.clears === true),
    appended: entries.length,
    entries: entries.length > 0 ? JSON.stringify(entries) : undefined,
    move: encodeMove(write),
    ms: roundUp(move !== undefined && 'inMs' in move ? move.inMs : undefined),
    changes: encodeChanges(context, scope, write),
    requeues: move?.to === 'release' && move.requeue ? 1 : undefined,
    end_status: end?.status,
    result: end?.result,
    padding: lease !== undefined && !move && !write.clears ? write.padding : undefined,
    keeps_later: keepsLaterEntries(write) ? 1 : undefined,
    output: output?.length ? JSON.stringify(output) : undefined,
    ...(tags && encodeTags(context.digestsOf, scope, tags)),
  }
}

/** The maintenance and the take of one name. A take has either a limit and a cursor, or the worker's own shares. */
export function encodeRequest({
  scope,
  exchange: { tends: runsMaintenance, take },
}: ScopedExchange): object {
  const request = { scope, maintains: Number(runsMaintenance === true) }
  if (take === undefined) return request
  const { lease, ttlMs, pins: overridesStatus, countedAttemptsMax } = take
  const leaseFields = {
    lease,
    ttl_ms: ttlMs,
    pins: Number(overridesStatus),
    counted_max: countedAttemptsMax,
  }
  if (!('shares' in take))
    return { ...request, ...leaseFields, after_group: take.after, take_max: take.limit }
  const shares = take.shares.map(({ group, count, rate }) => ({ grp: group, share: count, rate }))
  return {
    ...request,
    ...leaseFields,
    gate: take.gate,
    rate: take.rate,
    rate_ms: take.rateMs,
    shares: JSON.stringify(shares),
    take_max: shares.reduce((sum, { share }) => sum + share, 0),
  }
}

export function encodeGroupCounts(
  { scope, exchange: { survey: countsRequest } }: ScopedExchange,
  request: number,
): object[] {
  if (countsRequest === undefined) return []
  const { after, groupsMax, waitingMax } = countsRequest
  return [{ request, scope, after_group: after, groups_max: groupsMax, waiting_max: waitingMax }]
}
