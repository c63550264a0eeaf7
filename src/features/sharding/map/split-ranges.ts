/**
 * Split ranges. A split retires the bucket of a range and appends one bucket for each part, so a bucket never changes its
 * meaning. A process with an outdated map meets the retired bucket, and reads the map again.
 */
import { InvalidArgumentError, UnavailableError } from '../../../core/errors/errors.ts'
import type { Shard, Steps } from '../database/shard.ts'
import { type Placement, type Range, rangeBucket } from './placement.ts'
import type { KeyKind } from './shard-key.ts'

export interface Splits {
  /** The range of each bucket. `null`: the bucket is retired. */
  readonly ranges: readonly (Range | null)[]
  /** The placements by which ranges were split. A process may be configured with any of them. */
  readonly placements: readonly string[]
}

export interface SplitPlan extends Splits {
  /** For each appended bucket, the one that it is a part of. */
  readonly parents: readonly number[]
}

/** The `peer` of a retired bucket. No database can have this name. */
export const splitPeer = '(split)'

/** The router has the new buckets by now, so the caller only has to try again. */
export class RangeSplitError extends UnavailableError {}

/** MySQL stores the splits in a TEXT. */
const bytesMax = 60_000
const bucketsMax = 4_096

export const isRetired = (splits: Splits | undefined, bucket: number): boolean =>
  splits?.ranges[bucket] === null

export function bucketFinder(placement: Placement, splits?: Splits): Placement['bucketOf'] {
  return splits === undefined ? placement.bucketOf : ([key = '']) => rangeBucket(splits.ranges, key)
}

function keyOrder([kind]: readonly KeyKind[]) {
  const read = kind === 'integer' ? BigInt : String
  const isBelow = (one: string, other: string): boolean => read(one) < read(other)
  /** Returns whether the range contains the key `bound`, where `''` is below all keys. */
  function has([from, before]: Range, bound: string): boolean {
    if (bound === '') return !from
    if (from && isBelow(bound, from)) return false
    return !before || isBelow(bound, before)
  }
  return { isBelow, has }
}

/** Cuts the present ranges at the bounds of `wanted`. @throws {InvalidArgumentError} */
export function planSplit(
  present: Splits,
  wanted: Placement,
  kinds: readonly KeyKind[],
): SplitPlan {
  const { isBelow, has } = keyOrder(kinds)
  const requested = wanted.rangesFor?.(kinds[0] === 'integer' ? 'bigint' : 'string') ?? []
  const live = present.ranges.filter((range) => range !== null)
  const covers = (all: readonly Range[], bound: string) => all.some((range) => has(range, bound))
  const mismatch = ['', ...live.flat(), ...requested.flat()].find(
    (bound) => covers(live, bound) !== covers(requested, bound),
  )
  if (mismatch !== undefined) {
    throw new InvalidArgumentError(
      `the new ranges differ from the present ones in whether they cover ${mismatch ? `"${mismatch}"` : 'the lowest keys'}; expected ranges that cover the same keys`,
    )
  }
  const splitPoints = requested.map(([from]) => from).filter(Boolean)
  splitPoints.sort((one, other) => (isBelow(one, other) ? -1 : 1))
  const ranges = [...present.ranges]
  const parents: number[] = []
  for (const [bucket, range] of present.ranges.entries()) {
    if (range === null) continue
    const inside = splitPoints.filter(
      (splitPoint) => has(range, splitPoint) && (!range[0] || isBelow(range[0], splitPoint)),
    )
    if (inside.length === 0) continue
    ranges[bucket] = null
    for (const [at, from] of [range[0], ...inside].entries()) {
      ranges.push([from, inside[at] ?? range[1]])
      parents.push(bucket)
    }
  }
  const splits = { ranges, placements: [...new Set([...present.placements, wanted.placement])] }
  const { length } = new TextEncoder().encode(JSON.stringify(splits))
  if (ranges.length <= bucketsMax && length <= bytesMax) return { ...splits, parents }
  throw new InvalidArgumentError(
    `the split gives ${ranges.length} buckets with ${length} bytes of bounds; expected at most ${bucketsMax} and ${bytesMax}`,
  )
}

/** The database of each bucket by `placement`, whose ranges are unions of these. A retired bucket gets any. */
export function assignRanges(
  { ranges }: Splits,
  placement: Placement,
  databases: readonly string[],
  kinds: readonly KeyKind[],
): readonly string[] {
  const { has } = keyOrder(kinds)
  const wide = placement.rangesFor?.(kinds[0] === 'integer' ? 'bigint' : 'string') ?? []
  const names = placement.assign(databases, [])
  return ranges.map((range) => {
    const bucket = range === null ? 0 : wide.findIndex((one) => has(one, range[0]))
    return names[bucket] ?? ''
  })
}

/** Each database has a copy, for the recovery of a lost map. It is a second row of the head, which needs no migration. */
const scopeOfSplits = ({ scope }: Shard): string => `${scope}#splits`

export function* saveSplits(shard: Shard, splits: Splits): Steps<void> {
  const { sql, name } = shard
  yield sql('DELETE FROM holdfast_shard WHERE scope = ?', scopeOfSplits(shard))
  const insert = "INSERT INTO holdfast_shard (scope, name, placement, scanned) VALUES (?, ?, '', ?)"
  yield sql(insert, scopeOfSplits(shard), name, JSON.stringify(splits))
}

export async function findSplits(shard: Shard): Promise<Splits | undefined> {
  const select = shard.sql(
    'SELECT scanned FROM holdfast_shard WHERE scope = ?',
    scopeOfSplits(shard),
  )
  const [row] = (await shard.run(select)).rows
  return row && JSON.parse(String(row.scanned))
}
