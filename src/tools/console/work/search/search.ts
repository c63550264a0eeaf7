/**
 * Serves one list request for any kind of work. It applies the filters that stores lack, and counts entries on request.
 */
import type { Clock } from '../../../../core/runtime/clock.ts'
import { textMatcher } from '../../../../core/runtime/text/text-match.ts'
import type { WorkEntry, WorkFilter, WorkPage, WorkQuery, WorkSource } from '../types.ts'
import { errorPattern } from './error-pattern.ts'
import { addCounts, groupsMax, mergeGroups, type Tally } from './report.ts'

/** A request reads no more after this time, which leaves the rest of a second for its last read. */
const requestMs = 300
const pagesMax = 10
const pageSize = 500
const exampleLengthMax = 300

/** @returns a function that reports whether the request's time budget is spent. */
export function startDeadline(clock: Clock): () => boolean {
  const endMs = clock.monotonicMs() + requestMs
  return () => clock.monotonicMs() >= endMs
}

/** The test for `text` and `error` of a filter. */
export function createMatcher({ text, error }: WorkFilter): (entry: WorkEntry) => boolean {
  const contains = text === undefined ? () => true : textMatcher(text)
  return (entry) =>
    [entry.id, entry.summary ?? '', entry.error ?? ''].some(contains) &&
    (error === undefined || errorPattern(entry) === error)
}

export async function searchPage(
  source: WorkSource,
  name: string,
  query: WorkQuery,
  clock: Clock,
): Promise<WorkPage> {
  const { text, error, tally } = query
  const request = tally === undefined ? query : { ...query, limit: groupsMax, hasPreviews: false }
  const isDirect = source.isSearchable || (text ?? error ?? tally) === undefined
  const page = await (isDirect
    ? source.list(name, request)
    : listFiltered(source, name, request, clock))
  if (tally === undefined) return page
  return { ...page, entries: [], tally: countEntries(page.entries, tally === 'errors') }
}

/** Returns whole pages of the source, so it can return more than `limit`. */
async function listFiltered(
  source: WorkSource,
  name: string,
  query: WorkQuery,
  clock: Clock,
): Promise<WorkPage> {
  const [isLate, isWanted] = [startDeadline(clock), createMatcher(query)]
  const entries: WorkEntry[] = []
  let [next, read] = [query.after, 0]
  for (let pages = 0; pages < pagesMax && entries.length < query.limit; pages += 1) {
    // The first page is small, in case that most entries match.
    const limit = pages === 0 ? Math.min(query.limit, pageSize) : pageSize
    const page = await source.list(name, { ...query, after: next, limit })
    entries.push(...page.entries.filter(isWanted))
    read += page.entries.length
    next = page.next
    if (next === undefined || isLate()) break
  }
  return { entries, next, progress: { read, unsearched: 0 } }
}

function countEntries(entries: readonly WorkEntry[], hasGroups: boolean): Tally {
  const countOf = ({ atMs }: WorkEntry) => ({ count: 1, firstMs: atMs, lastMs: atMs })
  const groups = (hasGroups ? entries : []).flatMap((entry) => {
    const pattern = errorPattern(entry)
    const example = entry.error?.slice(0, exampleLengthMax) ?? ''
    return pattern === undefined ? [] : { ...countOf(entry), pattern, example }
  })
  return { ...entries.map(countOf).reduce(addCounts, { count: 0 }), groups: mergeGroups(groups) }
}
