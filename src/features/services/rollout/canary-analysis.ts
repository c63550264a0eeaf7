/**
 * Canary analysis: a pure function that decides from two samples whether a release advances, rolls back or waits.
 *
 * Small differences in small samples prove nothing, so the user's rule is applied to the ends of confidence intervals. A
 * release rolls back if it fails even with the optimistic estimate, and advances if it passes even with the pessimistic one.
 * The error rate uses the Wilson score interval. The p99 uses the interval of its rank, which assumes no distribution.
 */
import { quantileMs, type Sample, type Samples } from './call-samples.ts'

/** The measurements of one release, at one end of their confidence interval. */
export interface Health {
  readonly calls: number
  /** The share of attempts that failed or timed out, 0 to 1. That includes invalid input and output, broken streams and one-way handlers that threw, but no refusals. Cancellations, lost hedges, abandoned bodies and rejections such as HTTP 404 count only where the canary has clearly more of them. An upstream and the gateway measure no retries of delivered calls. */
  readonly errorShare: number
  /** The 99th percentile of latency. The histogram overstates it by up to 9%. */
  readonly p99Ms: number
}

export interface AnalysisRules {
  readonly healthy: (next: Health, present: Health) => boolean
  readonly everyMs: number
  readonly callsMin: number
}

export type Verdict = 'passed' | 'failed' | 'too-few-calls' | 'too-early' | 'inconclusive'

/** In standard deviations. The interval for failing is wider, because it is tested on every poll. */
const zToFail = 2.6
const zToPass = 1.645
const callsToFail = 20
/** One user can cause many rejections, and a good release may validate more strictly. Neither affects most calls. */
const unservedShareMin = 0.5
const manyCalls = 1_000_000_000
/** A rule without tolerance never passes the pessimistic estimate. From this many calls on, the measured values are used. */
const conclusiveCalls = 50_000

export function analyse(
  { healthy, everyMs, callsMin }: AnalysisRules,
  samples: Samples,
  elapsedMs: number,
): Verdict {
  const { present } = samples
  const next = canarySample(samples)
  const atBest = canarySample(samples, zToFail)
  const calls = Math.min(next.calls, present.calls)
  /**
   * A positive `z` assumes the worst of the canary and the best of the present release. A negative one does the
   * opposite.
   */
  const passes = (z: number) =>
    healthy(estimateHealth(z < 0 ? atBest : next, z), estimateHealth(present, -z))
  /** A rule may ask for more calls than there have been, which is no failure yet. */
  const passesLater = (): boolean =>
    healthy(
      { ...estimateHealth(atBest, -zToFail), calls: manyCalls },
      { ...estimateHealth(present, zToFail), calls: manyCalls },
    )
  if (calls >= callsToFail && !passes(-zToFail) && !passesLater()) return 'failed'
  if (calls < callsMin) return 'too-few-calls'
  if (elapsedMs < everyMs) return 'too-early'
  return passes(calls < conclusiveCalls ? zToPass : 0) ? 'passed' : 'inconclusive'
}

/**
 * Some ends of a call are no errors by themselves: a cancellation, a lost hedge, an abandoned body, a rejection. Ordinary use
 * causes them equally on both releases, so only an excess on the canary counts as errors.
 * Cancelled calls count as slow as the slowest call.
 * @param z how many standard deviations of an excess are put down to chance.
 */
export function canarySample({ next, present }: Samples, z = 0): Sample {
  function excessOf(
    count: 'cancelled' | 'overtaken' | 'unserved' | 'abandoned',
    shareMin = 0,
  ): number {
    const own = next[count]
    const counted = present[count]
    if (!own || counted === undefined || present.calls === 0) return 0
    // A release with one process loses no hedges, however slow it is, because it gets none.
    const other = counted + (count === 'overtaken' ? (present.unhedged ?? 0) : 0)
    const nextTotal = next.calls + (count === 'cancelled' ? own : 0)
    const presentTotal = present.calls + (count === 'cancelled' ? other : 0)
    // A two-proportion z-test.
    const pooled = (own + other) / (nextTotal + presentTotal)
    const deviation = Math.sqrt(pooled * (1 - pooled) * (1 / nextTotal + 1 / presentTotal))
    const excess = own / nextTotal - other / presentTotal
    if (!(excess > Math.max(shareMin, zToFail * deviation))) return 0
    return Math.floor((excess - z * deviation) * nextTotal)
  }
  const added = excessOf('cancelled')
  const errors =
    next.errors +
    added +
    excessOf('overtaken') +
    excessOf('abandoned') +
    excessOf('unserved', unservedShareMin)
  if (added === 0) return { ...next, errors }
  const slowest = Math.max(0, ...Object.keys(next.buckets).map(Number))
  const buckets = { ...next.buckets, [slowest]: (next.buckets[slowest] ?? 0) + added }
  return { ...next, calls: next.calls + added, errors, buckets }
}

/** @param z how many standard deviations worse than measured the estimate is. A negative value makes it better. */
export function estimateHealth(sample: Sample, z = 0): Health {
  const { calls } = sample
  // Servers report failures of one-way calls, maybe before the callers have reported those calls.
  const errors = Math.min(sample.errors - (sample.overtaken ?? 0), calls)
  if (calls === 0) return { calls, errorShare: 0, p99Ms: 0 }
  const p99Ms = quantileMs(sample, wilsonBound(0.99, calls, z))
  // Rounding must not make an error out of none.
  const errorShare = errors === 0 && z < 0 ? 0 : wilsonBound(errors / calls, calls, z)
  return { calls, errorShare, p99Ms }
}

function wilsonBound(share: number, count: number, z: number): number {
  const spread = z * Math.sqrt((share * (1 - share)) / count + (z / count / 2) ** 2)
  return Math.min(1, (share + z ** 2 / count / 2 + spread) / (1 + z ** 2 / count))
}
