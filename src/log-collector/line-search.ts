/**
 * Log search: the index names the chunks that may match, and their lines are filtered and merged by time here.
 */
import type { Waiting } from '../ports/node.ts'
import { type ChunkSummary, minuteMs, parseChunk, type StoredLine, timeOfId } from './chunk.ts'
import type { ChunkQuery, ChunkStore } from './chunk-store.ts'
import { type LogLevel, levels, processOf } from './line-parser.ts'
import { hashTerm, wordFilter } from './terms.ts'

export interface LineQuery extends Omit<ChunkQuery, 'equal'> {
  readonly words: readonly string[]
  /** One of the words. */
  readonly trace: string | undefined
  readonly level: LogLevel | undefined
  readonly process: string | undefined
}

export type LevelCounts = Record<LogLevel, number>

function toChunkQuery(query: LineQuery): ChunkQuery {
  const equal = query.words.map((word): [string, string] => ['w', hashTerm(word)])
  if (query.level !== undefined) equal.push(['level', query.level])
  if (query.process !== undefined) equal.push(['process', hashTerm(query.process)])
  const { sinceMs, untilMs, signal, trace } = query
  return { equal, sinceMs, untilMs, signal, isSelective: trace !== undefined }
}

/** A chunk without a body has expired since it was listed. */
function lineFilter(query: LineQuery): (body: string | undefined) => StoredLine[] {
  const hasWords = wordFilter(query.words)
  const matches = ({ orderMs, level, file, raw }: StoredLine): boolean =>
    orderMs >= query.sinceMs &&
    level === (query.level ?? level) &&
    (query.process === undefined || query.process === processOf(file)) &&
    hasWords(raw)
  return (body) => (body === undefined ? [] : parseChunk(body, query.trace).filter(matches))
}

/** The newest first. Holds one chunk for each stream that was written at the same time. @param after the id of a line. */
export async function* findLines(
  store: ChunkStore,
  query: LineQuery,
  after = '',
): AsyncGenerator<StoredLine[]> {
  const matching = lineFilter(query)
  const afterMs = after === '' ? query.untilMs : timeOfId(after)
  const untilMs = afterMs - (afterMs % minuteMs) + minuteMs - 1
  let held: StoredLine[] = []
  for await (const listed of store.list(toChunkQuery({ ...query, untilMs }))) {
    const chunks = listed.filter(({ firstMs }) => firstMs <= afterMs)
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

/** By the start of each minute that has a match. */
export async function countLines(
  store: ChunkStore,
  query: LineQuery,
): Promise<Map<number, LevelCounts>> {
  const matching = lineFilter(query)
  const needsLines = ({ firstMs }: ChunkSummary): boolean =>
    query.words.length > 0 || query.process !== undefined || firstMs < query.sinceMs
  const minutes = new Map<number, LevelCounts>()
  for await (const chunks of store.list(toChunkQuery(query))) {
    const bodies = await store.fetch(chunks.filter(needsLines), query.signal)
    for (const chunk of chunks) {
      const startMs = chunk.lastMs - (chunk.lastMs % minuteMs)
      const counts = minutes.get(startMs) ?? { debug: 0, info: 0, warn: 0, error: 0 }
      minutes.set(startMs, counts)
      for (const { level } of matching(bodies.get(chunk.id))) counts[level] += 1
      if (needsLines(chunk)) continue
      for (const level of query.level ? [query.level] : levels) {
        counts[level] += chunk.counts[levels.indexOf(level)] ?? 0
      }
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
  /** The name of the file without folder and extension. */
  readonly process: string
  readonly machine: string
  readonly file: string
  /** In bytes from the start of the file. */
  readonly position: number
}

export interface LogFilter extends Waiting {
  /** Only lines from this time on. */
  readonly since?: Date | undefined
  /** Only lines of exactly this level. */
  readonly level?: LogLevel | undefined
  /** 32 hex digits. */
  readonly trace?: string | undefined
  /** Only lines of this process. */
  readonly process?: string | undefined
}
