/**
 * Serves one list request for any kind of work. It applies the filters that stores lack, and counts entries on request.
 */
import { crc32c } from '../../../../core/protocols/hosts/wal/checksum.ts'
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

export const digestText = (text: string): string =>
  crc32c(new TextEncoder().encode(text)).toString(36)

/** Stands for an entry in its present revision. */
export const digestOf = ({ id, revision }: WorkEntry): string => digestText(`${revision} ${id}`)

/** The test for `text`, `tags` and `error` of a filter. */
export function createMatcher({
  text,
  tags = {},
  error,
}: WorkFilter): (entry: WorkEntry) => boolean {
  const contains = text === undefined ? () => true : textMatcher(text)
  return (entry) =>
    [entry.id, entry.summary ?? '', entry.error ?? ''].some(contains) &&
    Object.entries(tags).every(([name, value]) => entry.tags?.[name] === value) &&
    (error === undefined || errorPattern(entry) === error)
}

export async function searchPage(
  source: WorkSource,
  name: string,
  query: WorkQuery,
  clock: Clock,
): Promise<WorkPage> {
  const { text, tags, error, tally } = query
  const request = tally === undefined ? query : { ...query, limit: groupsMax, hasPreviews: false }
  const isDirect = source.isSearchable || (text ?? tags ?? error ?? tally) === undefined
  const page = await (isDirect
    ? source.list(name, request)
    : listFiltered(source, name, request, clock))
  if (tally === undefined) return page
  const counts = countEntries(page.entries, tally === 'errors')
  const digests = query.hasDigests && { digests: page.entries.map(digestOf) }
  return { ...page, entries: [], tally: { ...counts, ...digests } }
}

/** Returns whole pages of the source, so it can return more than `limit`. */
async function listFiltered(
  source: WorkSource,
  name: string,
  query: WorkQuery,
  clock: Clock,
): Promise<WorkPage> {
  const isLate = startDeadline(clock)
  const isWanted = createMatcher(query)
  const entries: WorkEntry[] = []
  let next = query.after
  let read = 0
  let isPartial = false
  for (let pages = 0; pages < pagesMax && entries.length < query.limit; pages += 1) {
    // The first page is small, in case that most entries match.
    const limit = pages === 0 ? Math.min(query.limit, pageSize) : pageSize
    const page = await source.list(name, { ...query, after: next, limit })
    entries.push(...page.entries.filter(isWanted))
    read += page.entries.length
    next = page.next
    isPartial ||= page.isPartial === true
    if (next === undefined || isLate()) break
  }
  return { entries, next, progress: { read, unsearched: 0 }, ...(isPartial && { isPartial }) }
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
