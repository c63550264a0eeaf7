/**
 * Samples of calls: counts and a histogram of durations that can be added up over callers. Each caller keeps its own sums
 * in a record of its own, so a write that is repeated counts nothing twice.
 */
import type { RecordStore } from '../../../core/ports/record-store.ts'
import { decodeRecord } from './traffic-split.ts'

export interface Sample {
  calls: number
  errors: number
  /** Calls that were cancelled before their answer. They are not among `calls`. */
  cancelled?: number
  /** Those of `errors` that only lost against a hedged attempt. */
  overtaken?: number
  /** Those of `calls` that were due for a hedged attempt, but got none. */
  unhedged?: number
  /** Those of `calls` that were rejected, as with HTTP 4xx. */
  unserved?: number
  /** Those of `calls` whose caller gave up on the body. */
  abandoned?: number
  /** Calls by the bucket of their duration. Each bucket ends 9 % above the one before. */
  readonly buckets: Record<number, number>
}

export interface Samples {
  readonly next: Sample
  readonly present: Sample
}

const space = 'rollout-calls'
const firstBucketMs = 0.1
const bucketsPerDoubling = 8
/** With more callers, only this many are read. Their keys are random, so that is a fair sample. */
const callersMax = 1_000
/** After the last write of a caller. */
const retainMs = 86_400_000

export function emptySamples(): Samples {
  const empty = (): Sample => ({
    calls: 0,
    errors: 0,
    cancelled: 0,
    overtaken: 0,
    unhedged: 0,
    unserved: 0,
    abandoned: 0,
    buckets: {},
  })
  return { next: empty(), present: empty() }
}

export function countCall(sample: Sample, isError: boolean, tookMs: number): void {
  const bucket = Math.ceil(bucketsPerDoubling * Math.log2(Math.max(1, tookMs / firstBucketMs)))
  sample.buckets[bucket] = (sample.buckets[bucket] ?? 0) + 1
  sample.calls += 1
  if (isError) sample.errors += 1
}

/** The duration within which this share of the calls ended; 0 without calls. */
export function quantileMs({ calls, buckets }: Sample, share: number): number {
  let seen = 0
  // Keys that are whole numbers come in rising order.
  for (const [bucket, count] of Object.entries(buckets)) {
    seen += count
    if (seen >= calls * share) return firstBucketMs * 2 ** (Number(bucket) / bucketsPerDoubling)
  }
  return 0
}

export async function storeSamples(
  records: RecordStore,
  window: string,
  caller: string,
  samples: Samples,
): Promise<void> {
  const key = `${window}/${caller}`
  const expected = (await records.get(space, key))?.version ?? 'absent'
  const value = JSON.stringify({ format: 1, ...samples })
  await records.put({ space, key, expected, value, expiresInMs: retainMs })
}

/** The sum of what the callers have stored. */
export async function readSamples(records: RecordStore, window: string): Promise<Samples> {
  const sum = emptySamples()
  const limit = 100
  let after = `${window}/`
  for (let read = 0; read < callersMax; read += limit) {
    const page = await records.list(space, { after, limit })
    const inWindow = page.filter(({ key }) => key.startsWith(`${window}/`))
    for (const { key, value } of inWindow) {
      const { next, present } = decodeRecord<Samples>(`the sample "${key}"`, value)
      addSample(sum.next, next)
      addSample(sum.present, present)
      after = key
    }
    if (inWindow.length < limit) break
  }
  return sum
}

export function addSample(target: Sample, source: Sample): void {
  target.calls += source.calls
  target.errors += source.errors
  for (const count of ['cancelled', 'overtaken', 'unhedged', 'unserved', 'abandoned'] as const)
    target[count] = (target[count] ?? 0) + (source[count] ?? 0)
  for (const [bucket, count] of Object.entries(source.buckets)) {
    target.buckets[Number(bucket)] = (target.buckets[Number(bucket)] ?? 0) + count
  }
}
