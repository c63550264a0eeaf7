/**
 * Plans takes under permits and rate limits, with optimistic concurrency control.
 *
 * The worker first requests a survey: the running and waiting counts of each group, the rate limiter states, and a version
 * (`gate`). It computes each group's share from these, and takes the shares on the condition that the version is unchanged. A
 * stale survey therefore never admits too many jobs.
 */
import type {
  Exchange,
  Share,
  SurveyResult,
  TakeShares,
} from '../../../../core/ports/jobs/job-exchange.ts'
import type { BatchExchangeResult } from '../../../../core/ports/jobs/job-store.ts'
import type { StoredJob } from '../../../../core/ports/jobs/stored-job.ts'
import type { JobClientOptions } from '../internal-types.ts'
import {
  type Admission,
  admit,
  type LocalHandler,
  type RateStates,
  rateStateTtlMs,
  withLocalHandlers,
} from './limits.ts'

export type LeaseTerms = Pick<TakeShares, 'lease' | 'ttlMs' | 'pins' | 'countedAttemptsMax'>
type LimitRequest = Pick<Exchange, 'take' | 'survey'>

export interface LimitPlanner {
  readonly hasRate: boolean
  readonly hasPermits: boolean
  nextRequest(after: string, freeSlots: number): LimitRequest
  /** @returns the pause before the next request. */
  onResponse(request: LimitRequest, response: BatchExchangeResult): number
  onNotStarted(job: StoredJob): void
}

/** The poll interval of a blocked worker. No notification announces a permit that a stopping or crashed process has freed. */
export const blockedPollMs = 1_000
/** Groups that are at their limit are skipped page by page, until one can start a job or the scan is complete. */
const scanPage = 200
const groupCountsFreshMs = 100

interface Scan {
  readonly seen: Set<string>
  readonly after: string
  readonly retryInMs: number
}

/** This worker's last take. Its rate limit tokens can be refunded until another take follows it. */
interface LastTake {
  readonly lease: string
  readonly admission: Admission
  readonly started: Map<string, number>
  needsRefund: boolean
}

export function createLimitPlanner(
  options: JobClientOptions,
  nextLease: () => LeaseTerms,
  listJobsUsingPermits: () => readonly LocalHandler[],
): LimitPlanner {
  const { clock, random } = options.node.runtime
  const hasRate = options.rate !== undefined || options.groups?.rate !== undefined
  const hasPermits = options.permits !== undefined || options.groups?.permits !== undefined
  const rateMs = rateStateTtlMs(options.groups)
  let latest: { readonly survey: SurveyResult; readonly atMs: number } | undefined
  /**
   * Set if the latest survey was requested for an immediate take. It is then used however long a busy event loop delays that
   * take.
   */
  let isTakeNext = false
  let admission: Admission | undefined
  let lastTake: LastTake | undefined
  let scan: Scan | undefined
  let conflicts = 0

  function admitNow(stored: SurveyResult, atMs: number, slots: number): Admission {
    const groupCounts = hasPermits ? withLocalHandlers(stored, listJobsUsingPermits()) : stored
    return admit(
      options,
      groupCounts,
      groupCounts.nowMs + Math.floor(clock.monotonicMs() - atMs),
      slots,
    )
  }

  function nextRequest(after: string, freeSlots: number): LimitRequest {
    const previous = latest
    const refund = lastTake?.needsRefund
      ? lastTake.admission.ratesAfter(lastTake.started)
      : undefined
    latest = lastTake = undefined
    const groupCounts = {
      after: scan?.after ?? after,
      groupsMax: scan === undefined ? freeSlots : scanPage,
      waitingMax: freeSlots,
    }
    if (previous === undefined) return { survey: groupCounts }
    const isStale = !isTakeNext && clock.monotonicMs() - previous.atMs > groupCountsFreshMs
    if (isStale && refund === undefined) return { survey: groupCounts }
    admission = admitNow(withRates(previous.survey, refund), previous.atMs, freeSlots)
    if (admission.shares.length === 0 && refund === undefined) return { survey: groupCounts }
    scan = undefined
    const shares = [...admission.shares, ...refundShares(admission.shares, refund)]
    const largestCount = Math.max(1, ...shares.map(({ count }) => count))
    const last = shares.findLast(({ count }) => count === largestCount)?.group ?? after
    const take = {
      ...nextLease(),
      gate: previous.survey.gate,
      shares,
      rate: admission.rate,
      rateMs,
    }
    return { take, survey: { ...groupCounts, after: last, groupsMax: freeSlots } }
  }

  function onResponse(
    { take, survey: groupCounts }: LimitRequest,
    response: BatchExchangeResult,
  ): number {
    const { surveyed: storedCounts, taken } = response
    isTakeNext = false
    if (take !== undefined) conflicts = taken.length === 0 ? conflicts + 1 : 0
    if (storedCounts === undefined) {
      scan = undefined
      return Number.POSITIVE_INFINITY
    }
    latest = { survey: storedCounts, atMs: clock.monotonicMs() }
    const isLastTake = take !== undefined && 'gate' in take && storedCounts.gate === take.gate + 1
    // If nothing was taken, another worker may have incremented the version.
    if (hasRate && isLastTake && admission !== undefined && taken.length > 0) {
      const started = new Map<string, number>()
      for (const { group } of taken) started.set(group, (started.get(group) ?? 0) + 1)
      const needsRefund = take.shares.some(({ group, count }) => count > (started.get(group) ?? 0))
      lastTake = { lease: take.lease, admission, started, needsRefund }
      if (needsRefund) return 0
    }
    const last = storedCounts.groups.at(-1)
    if (last === undefined) {
      scan = undefined
      return Number.POSITIVE_INFINITY
    }
    const { shares, isExhausted, retryInMs } = admitNow(storedCounts, latest.atMs, 1)
    isTakeNext = take === undefined && shares.length > 0
    if (shares.length > 0)
      return conflicts < 2 ? 0 : Math.min(50, 2 ** conflicts) * random.fraction('job-gate')
    const { seen, retryInMs: earlierMs } = scan ?? { seen: new Set<string>(), retryInMs }
    const soonestMs = Math.min(earlierMs, retryInMs)
    const isComplete =
      storedCounts.groups.length < (groupCounts?.groupsMax ?? 0) ||
      storedCounts.groups.some(({ group }) => seen.has(group))
    for (const { group } of storedCounts.groups) seen.add(group)
    scan = isExhausted || isComplete ? undefined : { seen, after: last.group, retryInMs: soonestMs }
    return scan === undefined ? Math.min(blockedPollMs, soonestMs) : 0
  }

  return {
    hasRate,
    hasPermits,
    nextRequest,
    onResponse,
    onNotStarted({ lease, group }) {
      if (lastTake === undefined || lastTake.lease !== lease) return
      lastTake.started.set(group, (lastTake.started.get(group) ?? 1) - 1)
      lastTake.needsRefund = true
    },
  }
}

function withRates(groupCounts: SurveyResult, rates: RateStates | undefined): SurveyResult {
  if (rates === undefined) return groupCounts
  const groups = groupCounts.groups.map((counts) => ({
    ...counts,
    rate: rates.groups.get(counts.group) ?? counts.rate,
  }))
  return { ...groupCounts, rate: rates.rate, groups }
}

/** Empty shares, which store the corrected rates of the groups that get no jobs now. */
function refundShares(shares: readonly Share[], rates: RateStates | undefined): readonly Share[] {
  if (rates === undefined) return []
  const served = new Set(shares.map(({ group }) => group))
  return [...rates.groups].flatMap(([group, rate]) =>
    rate === undefined || served.has(group) ? [] : [{ group, count: 0, rate }],
  )
}
