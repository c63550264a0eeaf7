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

export interface Occurrences {
  readonly count: number
  /** The least and the greatest `atMs`. */
  readonly firstMs?: number | undefined
  readonly lastMs?: number | undefined
}

export interface ErrorGroup extends Occurrences {
  /** The value for a filter's `error`. */
  readonly pattern: string
  /** The start of one of its errors. */
  readonly example: string
}

export interface Tally extends Occurrences {
  /** Most frequent first. Entries without an error are in none. */
  readonly groups: readonly ErrorGroup[]
  /** One for each entry, if they were asked for and there are at most `digestsMax`. */
  readonly digests?: readonly string[] | undefined
}

export interface SearchReport {
  readonly progress?: SearchProgress | undefined
  readonly tally?: Tally | undefined
}

/** The rarest groups beyond these are dropped. Their entries stay in the tally's `count`. */
export const groupsMax = 2_000

/** So many fit the body of one request. */
export const digestsMax = 5_000

export function addCounts(a: Occurrences, b: Occurrences): Occurrences {
  const times = [a.firstMs, a.lastMs, b.firstMs, b.lastMs].filter((atMs) => atMs !== undefined)
  const count = a.count + b.count
  if (times.length === 0) return { count }
  return { count, firstMs: Math.min(...times), lastMs: Math.max(...times) }
}

export function mergeGroups(groups: readonly ErrorGroup[]): ErrorGroup[] {
  const byPattern = new Map<string, ErrorGroup>()
  for (const group of groups) {
    const existing = byPattern.get(group.pattern)
    byPattern.set(group.pattern, existing ? { ...existing, ...addCounts(existing, group) } : group)
  }
  return [...byPattern.values()].sort((a, b) => b.count - a.count).slice(0, groupsMax)
}

export function addReports(earlier: SearchReport, later: SearchReport): SearchReport {
  const progress = combine(earlier.progress, later.progress, (a, b) => ({
    read: a.read + b.read,
    unsearched: a.unsearched + b.unsearched,
    reachedMs: b.reachedMs ?? a.reachedMs,
  }))
  const tally = combine(earlier.tally, later.tally, (a, b) => ({
    ...addCounts(a, b),
    groups: mergeGroups([...a.groups, ...b.groups]),
    ...(a.digests &&
      b.digests &&
      a.count + b.count <= digestsMax && { digests: [...a.digests, ...b.digests] }),
  }))
  return { ...(progress && { progress }), ...(tally && { tally }) }
}

function combine<Part>(
  a: Part | undefined,
  b: Part | undefined,
  add: (a: Part, b: Part) => Part,
): Part | undefined {
  return a === undefined || b === undefined ? (a ?? b) : add(a, b)
}
