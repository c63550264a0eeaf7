/**
 * Counts the jobs of one or more names, and lists them by creation. A listing first reads positions, and then only the jobs
 * that it yields.
 */
import { CapabilityMissingError, InvalidArgumentError } from '../../../../core/errors/errors.ts'
import { requireInteger, shownValue } from '../../../../core/options/arguments.ts'
import type {
  CreationPosition,
  JobSearch,
  StoredJobFilter,
} from '../../../../core/ports/jobs/job-search.ts'
import type { JobStore } from '../../../../core/ports/jobs/job-store.ts'
import type { StoredJob, StoredStatus } from '../../../../core/ports/jobs/stored-job.ts'
import { abortedWaitError } from '../../../../core/runtime/lifecycle/until-aborted.ts'
import { compareIds, toPages } from '../listing.ts'
import { isInvalidId } from '../options.ts'
import { createPageSize, jobLengths } from '../store/page-size.ts'
import type { PagedListOptions } from '../types.ts'

export interface Position extends CreationPosition {
  readonly name: string
}

export interface Query {
  readonly subject: string
  /** `undefined` if no status is selected. */
  readonly filter: StoredJobFilter | undefined
  readonly isNewestFirst: boolean
  readonly offset: number
  readonly limit: number
  readonly signal: AbortSignal | undefined
}

export interface Source {
  readonly store: JobStore
  readonly names: readonly string[]
}

/** Leaves connections of the pool to the application. */
const readsMax = 4
const positionCounts = { first: 1_000, growth: 8, max: 50_000 } as const
/** The newest jobs are sought in these spans first, so that a page does not read a long history. */
const spansMs = [60_000, 1_800_000, 21_600_000]
/** A job gets its status after its creation, unless the store's clock is set back. */
const clockToleranceMs = 60_000

/** @throws {InvalidArgumentError} */
export function toQuery(
  subject: string,
  validStatuses: readonly StoredStatus[],
  options: PagedListOptions<StoredStatus>,
): Query {
  const pages = toPages(subject, validStatuses, options)
  const { offset = 0, limit = Number.POSITIVE_INFINITY, order, signal } = options
  requireInteger('offset', offset, 0, Number.MAX_SAFE_INTEGER)
  const statuses = pages.map(({ status }) => status)
  const [filter] = pages.map(({ group, tags, fromMs, toMs }) => ({
    statuses,
    group,
    tags,
    fromMs,
    toMs,
  }))
  return { subject, filter, isNewestFirst: order !== 'oldest', offset, limit, signal }
}

const toCursor = ({ createdAtMs, name, id }: Position): string =>
  `c${createdAtMs}:${name.length}:${name}${id}`

/** @throws {InvalidArgumentError} */
export function parseCursor(cursor: string | undefined): Position | undefined {
  if (cursor === undefined) return undefined
  const [, time, length, rest = ''] =
    (typeof cursor === 'string' && /^c(\d{1,15}):(\d{1,3}):(.+)$/s.exec(cursor)) || []
  const id = rest.slice(Number(length))
  if (!isInvalidId(id))
    return { createdAtMs: Number(time), name: rest.slice(0, Number(length)), id }
  throw new InvalidArgumentError(
    `after is ${shownValue(cursor)}; expected the cursor of a job that was listed by creation`,
  )
}

function requireSearch({ search }: JobStore, subject: string): JobSearch {
  if (search !== undefined) return search
  throw new CapabilityMissingError(
    `${subject} needs a newer driver for the port jobs; update that driver`,
  )
}

/** Reads a few names at a time. */
export async function* readNames<Result>(
  names: readonly string[],
  signal: AbortSignal | undefined,
  read: (name: string) => Promise<Result>,
): AsyncIterable<readonly [name: string, result: Result]> {
  for (let at = 0; at < names.length; at += readsMax) {
    if (signal?.aborted) throw abortedWaitError(signal)
    const some = names.slice(at, at + readsMax)
    yield* await Promise.all(some.map(async (name) => [name, await read(name)] as const))
  }
}

export async function countJobs(
  { store, names }: Source,
  { subject, filter, signal }: Query,
): Promise<number> {
  const search = requireSearch(store, subject)
  if (filter === undefined) return 0
  let sum = 0
  for await (const [, count] of readNames(names, signal, (name) => search.count(name, filter)))
    sum += count
  return sum
}

/** Returns the first `count` positions after `start`. `nowMs` affects only the cost. */
async function readPositions(
  { store, names }: Source,
  query: Query,
  start: Position | undefined,
  count: number,
  nowMs: number,
): Promise<Position[]> {
  const { subject, filter, isNewestFirst, signal } = query
  const search = requireSearch(store, subject)
  if (filter === undefined) return []
  const compare = (a: Position, b: Position): number =>
    (isNewestFirst ? -1 : 1) *
    (a.createdAtMs - b.createdAtMs || compareIds(a.id, b.id) || compareIds(a.name, b.name))

  const readCreatedSince = async (sinceMs: number): Promise<Position[]> => {
    const fromMs = Math.max(filter.fromMs, sinceMs - clockToleranceMs)
    const page = { ...filter, fromMs, isNewestFirst, start, limit: count + 1 }
    let first: Position[] = []
    for await (const [name, found] of readNames(names, signal, (one) =>
      search.byCreation(one, page),
    )) {
      const positions = found
        .map((position) => ({ ...position, name }))
        .filter((one) => one.createdAtMs >= sinceMs && (!start || compare(start, one) < 0))
      first = first.concat(positions).sort(compare).slice(0, count)
    }
    return first
  }

  if (!isNewestFirst) return readCreatedSince(start?.createdAtMs ?? 0)
  // A search by tags reads all jobs of a tag, whatever the span.
  for (const spanMs of filter.tags === undefined ? spansMs : []) {
    const positions = await readCreatedSince((start?.createdAtMs ?? Math.floor(nowMs)) - spanMs)
    if (positions.length === count) return positions
  }
  return readCreatedSince(0)
}

const stillMatches = (job: StoredJob, { statuses, tags = {}, toMs }: StoredJobFilter): boolean =>
  statuses.includes(job.status) &&
  job.changedAtMs <= toMs &&
  Object.entries(tags).every(([name, value]) => job.tags?.[name] === value)

export interface Match {
  readonly name: string
  readonly job: StoredJob
  readonly cursor: string
}

/** Leaves out jobs that were deleted or have stopped matching since their positions were read. */
async function readMatches(
  store: JobStore,
  { filter, signal }: Query,
  positions: readonly Position[],
): Promise<Match[]> {
  const names = [...new Set(positions.map(({ name }) => name))]
  const idsOf = (name: string) => positions.filter((one) => one.name === name).map(({ id }) => id)
  const matches = new Map<string, Match>()
  for await (const [name, jobs] of readNames(names, signal, (one) => store.get(one, idsOf(one)))) {
    for (const job of jobs) {
      const cursor = toCursor({ name, id: job.id, createdAtMs: job.createdAtMs })
      if (filter && stillMatches(job, filter)) matches.set(cursor, { name, job, cursor })
    }
  }
  return positions.flatMap((position) => matches.get(toCursor(position)) ?? [])
}

export async function* listByCreation(
  source: Source,
  query: Query,
  after: Position | undefined,
  nowMs: number,
): AsyncIterable<Match> {
  const size = createPageSize(200)
  let { offset, limit: left } = query
  let start = after
  for (let ahead: number = positionCounts.first; left > 0; ahead *= positionCounts.growth) {
    const count = Math.min(positionCounts.max, offset + Math.min(left, ahead))
    const positions = await readPositions(source, query, start, count, nowMs)
    for (let at = offset; at < positions.length;) {
      const some = positions.slice(at, at + size.current)
      const reading = readMatches(source.store, query, some)
      const matches = await size.read(reading, (all) => jobLengths(all.map(({ job }) => job)))
      yield* matches
      left -= matches.length
      at += some.length
    }
    if (positions.length < count) return
    offset = Math.max(0, offset - count)
    start = positions.at(-1)
  }
}
