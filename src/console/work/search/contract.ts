/**
 * What a search reports beside its entries, and how the reports of several requests add up. The page uses this too.
 */

/** The `status` of a filter that lists jobs or runs of every status. */
export const anyStatus = 'all'

export interface SearchProgress {
  /** The entries that were read, whether they match or not. */
  readonly read: number
  /** Those of them whose input could not be searched, or only in part. */
  readonly unsearched: number
  /** The time of the last one. */
  readonly reachedMs?: number | undefined
}

export interface Counted {
  readonly count: number
  /** The least and the greatest `atMs`. */
  readonly firstMs?: number | undefined
  readonly lastMs?: number | undefined
}

export interface ErrorGroup extends Counted {
  /** The value for a filter's `error`. */
  readonly pattern: string
  /** The start of one of its errors. */
  readonly example: string
}

export interface Tally extends Counted {
  /** Most frequent first. Entries without an error are in none. */
  readonly groups: readonly ErrorGroup[]
}

export interface SearchReport {
  readonly progress?: SearchProgress | undefined
  readonly tally?: Tally | undefined
}

/** The rarest groups beyond these are dropped. Their entries stay in the tally's `count`. */
export const groupsMax = 2_000

export function addCounts(one: Counted, other: Counted): Counted {
  const times = [one.firstMs, one.lastMs, other.firstMs, other.lastMs].filter(
    (atMs) => atMs !== undefined,
  )
  const count = one.count + other.count
  if (times.length === 0) return { count }
  return { count, firstMs: Math.min(...times), lastMs: Math.max(...times) }
}

export function mergeGroups(groups: readonly ErrorGroup[]): ErrorGroup[] {
  const byPattern = new Map<string, ErrorGroup>()
  for (const group of groups) {
    const known = byPattern.get(group.pattern)
    byPattern.set(group.pattern, known ? { ...known, ...addCounts(known, group) } : group)
  }
  return [...byPattern.values()].sort((one, other) => other.count - one.count).slice(0, groupsMax)
}

export function addReports(earlier: SearchReport, later: SearchReport): SearchReport {
  const progress = both(earlier.progress, later.progress, (one, other) => ({
    read: one.read + other.read,
    unsearched: one.unsearched + other.unsearched,
    reachedMs: other.reachedMs ?? one.reachedMs,
  }))
  const tally = both(earlier.tally, later.tally, (one, other) => ({
    ...addCounts(one, other),
    groups: mergeGroups([...one.groups, ...other.groups]),
  }))
  return { ...(progress && { progress }), ...(tally && { tally }) }
}

function both<Part>(
  one: Part | undefined,
  other: Part | undefined,
  add: (one: Part, other: Part) => Part,
): Part | undefined {
  return one === undefined || other === undefined ? (one ?? other) : add(one, other)
}
