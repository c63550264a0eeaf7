/**
 * Decides what a worker asks the store for, and when: a round-robin take, or a survey and then the shares that the limits
 * admit. It keeps the worker's place among the groups.
 */
import type { Exchange, ExchangeResult, SurveyResult } from '../../../ports/jobs/job-exchange.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import type { CoreOptions } from '../core-contract.ts'
import { hintBackoff } from './hint-backoff.ts'
import { admit, isLimited, rateLifeMs } from './limits.ts'

export type Search = Omit<Exchange, 'writes'>

export interface Seeker {
  /** Jobs may have become available. */
  stir(): void
  /** The same, by a hint of the store, which the other workers get too. */
  hinted(): void
  /** Monotonic: when the store should be asked even if there is nothing to write. */
  dueAtMs(slots: number): number
  /** @param frees the exchange ends leases, which may admit other jobs. */
  ask(slots: number, frees: boolean): Search
  heard(asked: Search, answer: ExchangeResult): void
}

/** Due jobs are looked for at most this often. */
const tendEveryMs = 20
/** No hint tells of a permit that a stopping or crashed process has freed. */
const blockedPollMs = 1_000
const surveyFreshMs = 100
const takeMax = 500
const lapPage = 200

export function seeker(options: CoreOptions, ttlMs: number, pollMs: () => number): Seeker {
  const { runtime } = options.node
  const { clock } = runtime
  const lease = leases(runtime, ttlMs, options.kind === 'workflow')
  const limits = isLimited(options) ? limited(options, lease) : undefined
  let after = ''
  let takeAtMs = 0
  let tendAtMs = 0
  let tendedAtMs = Number.NEGATIVE_INFINITY
  /** Whether there was a hint since the last question. */
  let isStirred = false
  const hints = hintBackoff(runtime)

  function stir(): void {
    isStirred = true
    takeAtMs = 0
    tendAtMs = Math.min(tendAtMs, tendedAtMs + tendEveryMs)
  }

  return {
    stir,
    hinted: hints.heard,
    dueAtMs(slots) {
      const atMs = Math.min(tendAtMs, hints.dueAtMs())
      return slots > 0 ? Math.min(takeAtMs, atMs) : Math.max(atMs, tendedAtMs + blockedPollMs)
    },
    ask(slots, frees) {
      const nowMs = clock.monotonicMs()
      if (hints.follow(nowMs)) stir()
      const tends = nowMs >= tendAtMs
      if (tends) {
        tendedAtMs = nowMs
        tendAtMs = nowMs + Math.min(pollMs(), Math.max(ttlMs, tendEveryMs))
      }
      if (slots <= 0) {
        if (tends) takeAtMs = 0
        return { tends }
      }
      if (!tends && !frees && nowMs < takeAtMs) return {}
      isStirred = false
      const limit = Math.min(slots, takeMax)
      return { tends, ...(limits?.ask(after, limit) ?? { take: { ...lease(), limit, after } }) }
    },
    heard({ take, survey }, answer) {
      const { taken, nextInMs } = answer
      const nowMs = clock.monotonicMs()
      if (nextInMs !== undefined) {
        tendAtMs = Math.min(tendAtMs, Math.max(nowMs + nextInMs, tendedAtMs + tendEveryMs))
      }
      if (take === undefined && survey === undefined) return
      hints.searched(taken.length > 0 || Boolean(answer.surveyed?.groups.length))
      after = taken.at(-1)?.group ?? after
      let pauseMs = Number.POSITIVE_INFINITY
      if (survey !== undefined)
        pauseMs = limits?.heard(survey.groupsMax, answer, take !== undefined) ?? 0
      else if (take !== undefined && 'limit' in take) {
        // Each group offers an equal part, so a take from several can be short although more jobs wait.
        if (taken.length === take.limit || taken.some(({ group }) => group !== after)) pauseMs = 0
      }
      takeAtMs = isStirred ? 0 : nowMs + pauseMs
    },
  }
}

type Lease = () => { readonly lease: string; readonly ttlMs: number; readonly pins: boolean }

function leases({ random }: Runtime, ttlMs: number, pins: boolean): Lease {
  const prefix = random.id('job-lease').slice(0, 20)
  let count = 0
  return () => ({ lease: `${prefix}.${(count++).toString(36)}`, ttlMs, pins })
}

/** Groups that are at their limit are skipped page by page, until one can start a job or the lap is complete. */
function limited(options: CoreOptions, lease: Lease) {
  const { clock, random } = options.node.runtime
  let latest: { readonly survey: SurveyResult; readonly atMs: number } | undefined
  let lap: { readonly seen: Set<string>; after: string; retryInMs: number } | undefined
  let misses = 0
  const admitted = ({ survey, atMs }: NonNullable<typeof latest>, slots: number) =>
    admit(options, survey, survey.nowMs + Math.floor(clock.monotonicMs() - atMs), slots)

  return {
    ask(after: string, slots: number): Search {
      const known = latest
      latest = undefined
      const survey = {
        after: lap?.after ?? after,
        groupsMax: lap === undefined ? slots : lapPage,
        waitingMax: slots,
      }
      if (known === undefined || clock.monotonicMs() - known.atMs > surveyFreshMs) return { survey }
      const { shares, rate } = admitted(known, slots)
      if (shares.length === 0) return { survey }
      lap = undefined
      const rateMs = rateLifeMs(options.groups)
      const most = Math.max(...shares.map(({ count }) => count))
      const last = shares.findLast(({ count }) => count === most)?.group ?? after
      const take = { ...lease(), gate: known.survey.gate, shares, rate, rateMs }
      return { take, survey: { ...survey, after: last, groupsMax: slots } }
    },
    /** @returns the pause before the next question. */
    heard(groupsMax: number, { surveyed, taken }: ExchangeResult, didTake: boolean): number {
      if (didTake) misses = taken.length === 0 ? misses + 1 : 0
      const last = surveyed?.groups.at(-1)
      if (surveyed === undefined || last === undefined) {
        lap = undefined
        return Number.POSITIVE_INFINITY
      }
      latest = { survey: surveyed, atMs: clock.monotonicMs() }
      const { shares, isExhausted, retryInMs } = admitted(latest, 1)
      // Other workers passed the gate first.
      if (shares.length > 0)
        return misses < 2 ? 0 : Math.min(50, 2 ** misses) * random.fraction('job-gate')
      const { seen, retryInMs: earlierMs } = lap ?? { seen: new Set<string>(), retryInMs }
      const soonestMs = Math.min(earlierMs, retryInMs)
      const isComplete =
        surveyed.groups.length < groupsMax || surveyed.groups.some(({ group }) => seen.has(group))
      for (const { group } of surveyed.groups) seen.add(group)
      lap =
        isExhausted || isComplete ? undefined : { seen, after: last.group, retryInMs: soonestMs }
      return lap === undefined ? Math.min(blockedPollMs, soonestMs) : 0
    },
  }
}
