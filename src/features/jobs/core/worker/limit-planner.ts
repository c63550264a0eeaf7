/**
 * Plans takes under permits, rate limits and exhausted quotas, with optimistic concurrency control.
 *
 * The worker first requests a survey: the running and waiting counts of each group, the rate limiter states, and a version
 * (`gate`). It computes each group's share from these, and takes the shares on the condition that the version is unchanged. A
 * stale survey therefore never admits too many jobs.
 *
 * Surveys go round the groups. When a quota opens a group, every other survey is a *visit*, which begins at that group and
 * leaves the round where it is.
 *
 * `nextRequest` and `onResponse` alternate. Each request has a survey. It also has a take if the previous survey is still fresh and admits a
 * job, so a busy worker needs one round trip for each take. Two more things can be under way:
 * - A *scan*. If no group of a survey can start a job, the next surveys read the other groups in larger pages.
 * - A *refund*. A take pays the rate limit for all its shares. If fewer jobs start, the next take stores the corrected states.
 */
import type {
  Exchange,
  LeaseTerms,
  Share,
  Survey,
  SurveyResult,
  TakeShares,
} from '../../../../core/ports/jobs/job-exchange.ts'
import type { BatchExchangeResult } from '../../../../core/ports/jobs/job-store.ts'
import type { StoredJob } from '../../../../core/ports/jobs/stored-job.ts'
import type { Runtime } from '../../../../core/runtime/runtime.ts'
import type { SharedLimits } from '../internal-types.ts'
import { keyLengthMax } from '../options.ts'
import type { QuotaAdmission } from '../quotas/admission.ts'
import {
  type Admission,
  admit,
  type LocalHandler,
  type RateStates,
  rateStateTtlMs,
  withLocalHandlers,
} from './limits.ts'

type LimitRequest = Pick<Exchange, 'take' | 'survey'>

/** What restricts the takes of a worker. */
export interface Restrictions {
  readonly limits: { readonly current: SharedLimits }
  readonly quotas?: QuotaAdmission | undefined
  listJobsUsingPermits(): readonly LocalHandler[]
}

/** The poll interval of a blocked worker. No notification announces a permit that a stopping or crashed process has freed. */
export const blockedPollMs = 1_000
/** Groups that are at their limit are skipped page by page, until one can start a job or the scan is complete. */
const scanPage = 200
/**
 * Under a quota every start is followed by a scan, which finds the other groups closed. So after such a scan the next one waits,
 * for this long for each full page.
 */
const restPerPageMs = 100
const surveyFreshMs = 100

interface Scan {
  readonly seen: Set<string>
  readonly after: string
  readonly retryInMs: number
}

interface LatestSurvey {
  readonly survey: SurveyResult
  readonly atMs: number
  readonly isVisit: boolean
}

/** This worker's last take. Its rate limit tokens can be refunded until another take follows it. */
interface LastTake {
  readonly lease: string
  readonly admission: Admission
  readonly started: Map<string, number>
  needsRefund: boolean
}

export class LimitPlanner {
  /** Whether the last survey that was acted on was a visit. Its take does not advance the round. */
  wasVisit = false
  readonly #runtime: Runtime
  readonly #restrictions: Restrictions
  readonly #nextLease: (shares: readonly Share[]) => LeaseTerms
  /** The survey from which the next request plans its take. Each is used once. */
  #latest: LatestSurvey | undefined
  /**
   * Set if the latest survey was requested for an immediate take. It is then used however long a busy event loop delays that
   * take.
   */
  #isTakeNext = false
  /** What the take in flight was planned from. */
  #admission: Admission | undefined
  #lastTake: LastTake | undefined
  #scan: Scan | undefined
  /** No scan goes past its first page before this time. See `restPerPageMs`. */
  #restUntilMs = 0
  /** The group at which the survey in flight begins, if it is a visit. */
  #visited: string | undefined
  /** Takes in a row that got nothing, usually because another worker had changed the version first. */
  #conflicts = 0

  constructor(
    runtime: Runtime,
    restrictions: Restrictions,
    nextLease: (shares: readonly Share[]) => LeaseTerms,
  ) {
    this.#runtime = runtime
    this.#restrictions = restrictions
    this.#nextLease = nextLease
  }

  get hasRate(): boolean {
    const { rate, groups } = this.#restrictions.limits.current
    return rate !== undefined || groups?.rate !== undefined
  }

  get hasPermits(): boolean {
    const { permits, groups } = this.#restrictions.limits.current
    return permits !== undefined || groups?.permits !== undefined
  }

  /** @returns `undefined` if nothing restricts the worker now, so that it can take round-robin, without a survey. */
  nextRequest(after: string, freeSlots: number): LimitRequest | undefined {
    const previous = this.#latest
    const lastTake = this.#lastTake
    this.#latest = undefined
    this.#lastTake = undefined
    if (!this.hasRate && !this.hasPermits && !this.#restrictions.quotas?.limitedCount) {
      this.#scan = undefined
      this.wasVisit = false
      return undefined
    }
    const refund = lastTake?.needsRefund
      ? lastTake.admission.ratesAfter(lastTake.started)
      : undefined
    const take = previous && this.#planTake(previous, refund, freeSlots)
    if (take === undefined) return { survey: this.#planSurvey(after, freeSlots) }
    if (this.wasVisit) return { take, survey: this.#planSurvey(after, freeSlots) }
    this.#scan = undefined
    // The shares are dealt round-robin, so the last of the largest ones got the last start. The round goes on after that group.
    const largestCount = Math.max(1, ...take.shares.map(({ count }) => count))
    const last = take.shares.findLast(({ count }) => count === largestCount)?.group ?? after
    return { take, survey: this.#planSurvey(last, freeSlots) }
  }

  /** @returns the pause before the next request. */
  onResponse({ take, survey: request }: LimitRequest, response: BatchExchangeResult): number {
    const { surveyed: survey, taken } = response
    const visited = this.#visited
    this.#isTakeNext = false
    if (take !== undefined) this.#conflicts = taken.length === 0 ? this.#conflicts + 1 : 0
    if (survey === undefined) {
      this.#scan = undefined
      return Number.POSITIVE_INFINITY
    }
    const atMs = this.#runtime.clock.monotonicMs()
    this.#latest = { survey, atMs, isVisit: visited !== undefined }
    if (take !== undefined && 'gate' in take) this.#recordTake(take, survey, taken)
    if (this.#lastTake?.needsRefund) return 0
    const admission = this.#admitNow(survey, atMs, 1)
    const canStart = admission.shares.length > 0
    if (visited !== undefined) {
      const hasJobs = [...taken, ...survey.groups].some(({ group }) => group === visited)
      if (!hasJobs) this.#restrictions.quotas?.onVisited(visited, 'nothing')
      else this.#restrictions.quotas?.onVisited(visited, canStart ? 'jobs' : 'blocked')
    }
    if (canStart) {
      this.#isTakeNext = take === undefined
      // Workers that keep conflicting pause for a random time, so that one of them wins.
      if (this.#conflicts < 2) return 0
      return Math.min(50, 2 ** this.#conflicts) * this.#runtime.random.fraction('job-gate')
    }
    this.wasVisit = visited !== undefined
    // The round follows a visit, because the request may have been meant for another group.
    if (this.wasVisit) return 0
    const pauseMs = this.#advanceScan(survey, request?.groupsMax ?? 0, admission)
    return this.#restrictions.quotas?.groupToVisit === undefined ? pauseMs : 0
  }

  onNotStarted({ lease, group }: StoredJob): void {
    const lastTake = this.#lastTake
    if (lastTake === undefined || lastTake.lease !== lease) return
    lastTake.started.set(group, (lastTake.started.get(group) ?? 1) - 1)
    lastTake.needsRefund = true
  }

  #planTake(
    { survey, atMs, isVisit }: LatestSurvey,
    refund: RateStates | undefined,
    freeSlots: number,
  ): TakeShares | undefined {
    const isStale = !this.#isTakeNext && this.#runtime.clock.monotonicMs() - atMs > surveyFreshMs
    if (isStale && refund === undefined) return undefined
    const admission = this.#admitNow(withRates(survey, refund), atMs, freeSlots)
    if (admission.shares.length === 0 && refund === undefined) return undefined
    this.#admission = admission
    this.wasVisit = isVisit
    const shares = [...admission.shares, ...refundShares(admission.shares, refund)]
    return {
      ...this.#nextLease(shares),
      gate: survey.gate,
      shares,
      rate: admission.rate,
      rateMs: rateStateTtlMs(this.#restrictions.limits.current.groups),
    }
  }

  #planSurvey(after: string, freeSlots: number): Survey {
    this.#visited = this.wasVisit ? undefined : this.#restrictions.quotas?.groupToVisit
    if (this.#visited !== undefined)
      return { after: justBefore(this.#visited), groupsMax: freeSlots, waitingMax: freeSlots }
    if (this.#scan === undefined) return { after, groupsMax: freeSlots, waitingMax: freeSlots }
    return { after: this.#scan.after, groupsMax: scanPage, waitingMax: freeSlots }
  }

  #admitNow(stored: SurveyResult, atMs: number, slots: number): Admission {
    const { limits, quotas, listJobsUsingPermits } = this.#restrictions
    let survey = this.hasPermits ? withLocalHandlers(stored, listJobsUsingPermits()) : stored
    if (quotas !== undefined) survey = withinQuotas(survey, quotas)
    const nowMs = survey.nowMs + Math.floor(this.#runtime.clock.monotonicMs() - atMs)
    return admit(limits.current, survey, nowMs, slots)
  }

  /** Keeps a take for a refund, provided that the stored rates are still those which it wrote. */
  #recordTake(take: TakeShares, survey: SurveyResult, taken: readonly StoredJob[]): void {
    const admission = this.#admission
    // If nothing was taken, another worker may have incremented the version.
    const isLastTake = survey.gate === take.gate + 1 && taken.length > 0
    if (!this.hasRate || !isLastTake || admission === undefined) return
    const started = new Map<string, number>()
    for (const { group } of taken) started.set(group, (started.get(group) ?? 0) + 1)
    const needsRefund = take.shares.some(({ group, count }) => count > (started.get(group) ?? 0))
    this.#lastTake = { lease: take.lease, admission, started, needsRefund }
  }

  /** Handles a page of groups of which none can start a job. @returns the pause before the next request. */
  #advanceScan({ groups }: SurveyResult, groupsMax: number, admission: Admission): number {
    const earlier = this.#scan
    const last = groups.at(-1)
    this.#scan = undefined
    if (last === undefined) return Number.POSITIVE_INFINITY
    const nowMs = this.#runtime.clock.monotonicMs()
    const seen = earlier?.seen ?? new Set<string>()
    const retryInMs = Math.min(earlier?.retryInMs ?? Number.POSITIVE_INFINITY, admission.retryInMs)
    const pauseMs = Math.min(blockedPollMs, retryInMs)
    if (admission.isExhausted) return pauseMs
    if (nowMs < this.#restUntilMs) return Math.min(pauseMs, this.#restUntilMs - nowMs)
    const isComplete = groups.length < groupsMax || groups.some(({ group }) => seen.has(group))
    for (const { group } of groups) seen.add(group)
    if (!isComplete) {
      this.#scan = { seen, after: last.group, retryInMs }
      return 0
    }
    const closedPages = Math.floor((this.#restrictions.quotas?.limitedCount ?? 0) / scanPage)
    this.#restUntilMs = nowMs + closedPages * restPerPageMs
    return pauseMs
  }
}

function withinQuotas(survey: SurveyResult, quotas: QuotaAdmission): SurveyResult {
  const groups = survey.groups.map((counts) => ({
    ...counts,
    waiting: Math.min(counts.waiting, quotas.slotsFor(counts.group)),
  }))
  return { ...survey, groups }
}

const lastCharacter = '\u{10FFFF}'

/** A cursor after which this group is the first, unless other groups have names that end in the last character of Unicode. */
function justBefore(group: string): string {
  const characters = [...group]
  const code = characters.pop()?.codePointAt(0)
  // A survey wraps around to the empty group.
  if (code === undefined) return lastCharacter
  // No store accepts NUL, or a surrogate, which is what precedes U+E000.
  if (code === 1) return characters.join('')
  characters.push(String.fromCodePoint(code === 0xe000 ? 0xd7ff : code - 1))
  if (characters.length < keyLengthMax) characters.push(lastCharacter)
  return characters.join('')
}

function withRates(survey: SurveyResult, rates: RateStates | undefined): SurveyResult {
  if (rates === undefined) return survey
  const groups = survey.groups.map((counts) => ({
    ...counts,
    rate: rates.groups.get(counts.group) ?? counts.rate,
  }))
  return { ...survey, rate: rates.rate, groups }
}

/** Empty shares, which store the corrected rates of the groups that get no jobs now. */
function refundShares(shares: readonly Share[], rates: RateStates | undefined): readonly Share[] {
  if (rates === undefined) return []
  const served = new Set(shares.map(({ group }) => group))
  return [...rates.groups].flatMap(([group, rate]) =>
    rate === undefined || served.has(group) ? [] : [{ group, count: 0, rate }],
  )
}
