/**
 * Log search: the index names the chunks that may match, and their lines are filtered and merged by time here.
 */
import { type ChunkSummary, minuteMs, parseChunk, type StoredLine, timeOfId } from './chunk.ts'
import type { ChunkQuery, ChunkStore } from './chunk-store.ts'
import { type LogLevel, levels, processOf } from './line-parser.ts'
import { hashTerm } from './terms.ts'

export interface LineQuery extends Omit<ChunkQuery, 'equal'> {
  /** What the index is asked for. */
  readonly words: readonly string[]
  /** A line must pass them all. */
  readonly tests: readonly ((raw: string) => boolean)[]
  /** One of the words. */
  readonly trace: string | undefined
  readonly levels: readonly LogLevel[]
  readonly process: string | undefined
  readonly machine: string | undefined
}

export type LevelCounts = Record<LogLevel, number>

/** A chunk has the time of its last line, which is in the same minute as its others. */
function toChunkQuery(query: LineQuery): ChunkQuery {
  const equal = query.words.map((word): [string, string] => ['w', hashTerm(word)])
  if (query.levels.length === 1) equal.push(['level', query.levels[0] as LogLevel])
  if (query.process !== undefined) equal.push(['process', hashTerm(query.process)])
  const { sinceMs, signal, trace } = query
  const untilMs = query.untilMs - (query.untilMs % minuteMs) + minuteMs - 1
  return { equal, sinceMs, untilMs, signal, isSelective: trace?.length === 32 }
}

const countIn = ({ counts }: ChunkSummary, level: LogLevel): number =>
  counts[levels.indexOf(level)] ?? 0

const mayMatch = (query: LineQuery, chunk: ChunkSummary): boolean =>
  chunk.firstMs <= query.untilMs && query.levels.some((level) => countIn(chunk, level) > 0)

/** A chunk without a body has expired since it was listed. */
function lineFilter(query: LineQuery): (body: string | undefined) => StoredLine[] {
  const matches = ({ orderMs, level, machine, process, file, raw }: StoredLine): boolean =>
    orderMs >= query.sinceMs &&
    orderMs <= query.untilMs &&
    query.levels.includes(level) &&
    machine === (query.machine ?? machine) &&
    (process === (query.process ?? process) || query.process === processOf(file)) &&
    query.tests.every((test) => test(raw))
  return (body) => (body === undefined ? [] : parseChunk(body, query.trace).filter(matches))
}

/**
 * Yields the matching lines, newest first, which is the ascending order of their ids. Chunks are listed by their newest
 * line, and those of different streams overlap in time. So a line is `held` until no chunk that is listed later can
 * have a newer one.
 * @param after the id of the last line of the previous page.
 */
export async function* findLines(
  store: ChunkStore,
  query: LineQuery,
  after = '',
): AsyncGenerator<StoredLine[]> {
  const matching = lineFilter(query)
  const earlier = {
    ...query,
    untilMs: Math.min(query.untilMs, after === '' ? query.untilMs : timeOfId(after)),
  }
  let held: StoredLine[] = []
  for await (const listed of store.list(toChunkQuery(earlier))) {
    const chunks = listed.filter((chunk) => mayMatch(earlier, chunk))
    const bodies = await store.fetch(chunks, query.signal)
    const merged = held
      .concat(chunks.flatMap(({ id }) => matching(bodies.get(id)).reverse()))
      .sort((a, b) => (a.id < b.id ? -1 : 1))
      // A batch that was repeated from a shorter copy of its file overlaps the first attempt.
      .filter(({ id }, index, all) => id > after && id !== all[index - 1]?.id)
    const { lastLineId } = listed.at(-1) as ChunkSummary
    held = merged.filter(({ id }) => id > lastLineId)
    yield merged.slice(0, merged.length - held.length)
  }
  yield held
}

/**
 * Counts the matching lines by the start of their minute. A chunk is fetched only if the counts in its summary do not
 * suffice.
 */
export async function countLines(
  store: ChunkStore,
  query: LineQuery,
): Promise<Map<number, LevelCounts>> {
  const matching = lineFilter(query)
  const needsLines = ({ firstMs, lastMs }: ChunkSummary): boolean =>
    query.tests.length > 0 ||
    (query.process ?? query.machine) !== undefined ||
    firstMs < query.sinceMs ||
    lastMs > query.untilMs
  const minutes = new Map<number, LevelCounts>()
  for await (const listed of store.list(toChunkQuery(query))) {
    const chunks = listed.filter((chunk) => mayMatch(query, chunk))
    const bodies = await store.fetch(chunks.filter(needsLines), query.signal)
    for (const chunk of chunks) {
      const startMs = chunk.lastMs - (chunk.lastMs % minuteMs)
      const counts = minutes.get(startMs) ?? { debug: 0, info: 0, warn: 0, error: 0 }
      minutes.set(startMs, counts)
      for (const { level } of matching(bodies.get(chunk.id))) counts[level] += 1
      if (needsLines(chunk)) continue
      for (const level of query.levels) counts[level] += countIn(chunk, level)
    }
  }
  return minutes
}

export interface LogLine {
  /** Pass it as `after` to get the next page. */
  readonly id: string
  /** The line's own time; without one, that of its neighbour or of its collection. */
  readonly at: Date
  readonly level: LogLevel
  /** The message of a JSON line, or else `raw`. */
  readonly text: string
  readonly raw: string
  readonly trace: string | undefined
  /** The `service` of its file, or else the file's name without folder and extension. */
  readonly process: string
  readonly machine: string
  readonly file: string
  /** In bytes from the start of the file. */
  readonly position: number
}
