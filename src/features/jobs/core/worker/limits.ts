/**
 * Pure functions that compute, from the store's counts and rate limiter states, how many jobs of each group may start now.
 */
import type { Share, SurveyResult } from '../../../../core/ports/jobs/job-exchange.ts'
import type { RateRule } from '../../../../core/ports/rate-store.ts'
import type { SharedLimits } from '../internal-types.ts'

export interface Admission {
  readonly shares: readonly Share[]
  /** The new state of the name's rate limit. */
  readonly rate: string | undefined
  /** Whether the limits of the whole name allow no start, so that other groups need not be looked at. */
  readonly isExhausted: boolean
  /** When a rate limit that holds a job back allows the next start. */
  readonly retryInMs: number
  /** Computes the rate limiter states for the jobs that actually started in each group, for a refund. */
  ratesAfter(started: ReadonlyMap<string, number>): RateStates
}

export interface RateStates {
  readonly rate: string | undefined
  /** The states of the groups that had a share. */
  readonly groups: ReadonlyMap<string, string | undefined>
}

/** After this time without a start, a rate limiter's state has no effect and can be deleted. */
export function rateStateTtlMs(limits: SharedLimits | undefined): number {
  if (limits?.rate === undefined) return 0
  const { count, everyMs, burst = count } = limits.rate.rule
  return Math.min(3_153_600_000_000, Math.ceil(everyMs * Math.max(2, burst / count)) + 1_000)
}

export interface LocalHandler {
  readonly job: { readonly group: string }
  readonly hasLeaseEnded: boolean
}

/**
 * Adds this worker's handlers that the store no longer counts, because their jobs were cancelled or lost. The worker may not
 * have learned that yet, so a count is also never below the number of its handlers.
 */
export function withLocalHandlers(
  groupCounts: SurveyResult,
  handlers: readonly LocalHandler[],
): SurveyResult {
  const byGroup = new Map(groupCounts.groups.map(({ group }) => [group, [] as LocalHandler[]]))
  for (const handler of handlers) byGroup.get(handler.job.group)?.push(handler)
  const count = (stored: number, local: readonly LocalHandler[] = []): number =>
    Math.max(local.length, stored + local.filter(({ hasLeaseEnded }) => hasLeaseEnded).length)
  const groups = groupCounts.groups.map((counts) => ({
    ...counts,
    running: count(counts.running, byGroup.get(counts.group)),
  }))
  return { ...groupCounts, running: count(groupCounts.running, handlers), groups }
}

/** Shares the free slots among the groups, within the limits of each group and those of the whole name. */
export function admit(
  options: SharedLimits,
  groupCounts: SurveyResult,
  nowMs: number,
  slots: number,
): Admission {
  const overall = computeCapacity(options, groupCounts, nowMs)
  const capacities = groupCounts.groups.map((group) =>
    computeCapacity(options.groups ?? {}, group, nowMs),
  )
  const startable = groupCounts.groups.map(({ waiting }, index) =>
    Math.min(waiting, capacities[index]?.starts ?? 0),
  )
  const counts = startable.map(() => 0)
  const total = Math.min(
    slots,
    overall.starts,
    startable.reduce((sum, count) => sum + count, 0),
  )
  // Round-robin, one start at a time, past the groups that have all they can start.
  for (let left = total, index = 0; left > 0; index = (index + 1) % startable.length) {
    if (counts[index] === startable[index]) continue
    counts[index] = (counts[index] ?? 0) + 1
    left -= 1
  }
  const shares = groupCounts.groups.flatMap(({ group }, index) => {
    const count = counts[index] ?? 0
    return count === 0 ? [] : [{ group, count, rate: capacities[index]?.stateAfter(count) }]
  })
  const isExhausted = overall.starts === 0
  const retryInMs = Math.min(
    ...(isExhausted ? [overall] : capacities).map(({ nextInMs }) => nextInMs),
  )
  const ratesAfter = (started: ReadonlyMap<string, number>): RateStates => ({
    rate: overall.stateAfter([...started.values()].reduce((sum, count) => sum + count, 0)),
    groups: new Map(
      groupCounts.groups.flatMap(({ group }, index) =>
        counts[index] === 0
          ? []
          : [[group, capacities[index]?.stateAfter(started.get(group) ?? 0)]],
      ),
    ),
  })
  return { shares, rate: overall.stateAfter(total), isExhausted, retryInMs, ratesAfter }
}

interface Capacity {
  readonly starts: number
  /** The time until the rate limit allows a start, or infinity if it is not what blocks. */
  readonly nextInMs: number
  stateAfter(starts: number): string | undefined
}

function computeCapacity(
  limits: SharedLimits,
  used: { running: number; rate: string | undefined },
  nowMs: number,
): Capacity {
  const free = Math.max(0, (limits.permits ?? Number.POSITIVE_INFINITY) - used.running)
  if (limits.rate === undefined)
    return { starts: free, nextInMs: Number.POSITIVE_INFINITY, stateAfter: () => undefined }
  const { rule } = limits.rate
  const state = parseRateState(rule, used.rate, nowMs)
  const rate =
    rule.algorithm === 'bucket'
      ? bucketCapacity(rule, state, nowMs)
      : windowCapacity(rule, state, nowMs)
  return {
    starts: Math.min(free, rate.starts),
    nextInMs: rate.starts > 0 ? Number.POSITIVE_INFINITY : Math.max(1, Math.ceil(rate.nextInMs)),
    stateAfter: (starts) => [rule.algorithm, ...rate.stateAfter(starts)].join(' '),
  }
}

/** Converts a state that another algorithm stored, so that old and new workers share one limit during a deploy. */
function parseRateState(
  rule: RateRule,
  stored: string | undefined,
  nowMs: number,
): readonly number[] {
  if (!stored) return []
  const { count, everyMs, burst = count } = rule
  const [algorithm, ...texts] = stored.split(' ')
  const state = texts.map(Number)
  if ((algorithm === 'bucket') === (rule.algorithm === 'bucket')) return state
  if (algorithm === 'bucket') {
    const [atMs = nowMs, , missing = 0] = state
    return [atMs - (atMs % everyMs), Math.ceil(missing - 1e-9), 0]
  }
  const [beganMs = nowMs, used = 0, , lastMs = beganMs] = state
  return [lastMs, Math.max(0, burst - used)]
}

type RateCapacity = Omit<Capacity, 'stateAfter'> & { stateAfter(starts: number): readonly number[] }

/** The state is a time, the tokens at that time, and how many were missing then. */
function bucketCapacity(rule: RateRule, state: readonly number[], nowMs: number): RateCapacity {
  const { count, everyMs, burst = count } = rule
  const [atMs = nowMs, storedTokens = burst] = state
  const tokens = Math.min(burst, storedTokens + (Math.max(0, nowMs - atMs) * count) / everyMs)
  return {
    starts: Math.max(0, Math.floor(tokens + 1e-9)),
    nextInMs: ((1 - tokens) * everyMs) / count,
    stateAfter: (starts) => [Math.max(atMs, nowMs), tokens - starts, burst - tokens + starts],
  }
}

/** The state is the start of a window, the starts in it, those in the window before, and the time of the last. */
function windowCapacity(
  { algorithm, count, everyMs }: RateRule,
  state: readonly number[],
  nowMs: number,
): RateCapacity {
  const [storedMs = 0, stored = 0, storedBefore = 0] = state
  const beganMs = Math.max(storedMs, nowMs - (nowMs % everyMs))
  const used = beganMs === storedMs ? stored : 0
  // The stored window may be the current one, the previous one, or too old to count.
  let previous = 0
  if (beganMs === storedMs) previous = storedBefore
  else if (beganMs - storedMs <= everyMs) previous = stored
  const before = Math.min(count, previous)
  const leftMs = beganMs - (beganMs % everyMs) + everyMs - nowMs
  // A sliding window counts the previous window's starts by the share of that window which it still covers.
  const carried =
    algorithm === 'sliding-window' ? (before * Math.min(leftMs, everyMs)) / everyMs : 0
  const excess = used + carried + 1 - count
  return {
    starts: Math.max(0, Math.floor(count - used - carried + 1e-9)),
    nextInMs: carried > 0 ? Math.min(leftMs, (excess * everyMs) / before) : leftMs,
    stateAfter: (starts) => [beganMs, used + starts, before, nowMs],
  }
}
