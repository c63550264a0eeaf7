/**
 * Turns the lines of the reduce tasks into the stored results of a map-reduce. Each partition is sorted, so each becomes a sorted
 * run, and readers merge them as they do for the local engine. A sort on Spark would run `reduce` twice, once for its sample.
 */
import { UnavailableError } from '../../../core/errors/errors.ts'
import { createInputCounter, type InputCounts } from '../input/input-counts.ts'
import type { TaskInput } from '../input/pages.ts'
import type { Entry, SortedRun, WriteRun } from '../map-reduce/sorted-runs.ts'
import type { SqlRow } from '../sql/sql-engine.ts'
import { unwrapOutput } from '../tasks/task-table.ts'
import { decodeKey, type MapSummary, type ReduceSummary } from './task-lines.ts'

export interface SparkResults {
  readonly counts: InputCounts
  readonly runs: readonly SortedRun[]
}

/** @throws the first failure in the order of the input, as the local engine does. */
export async function storeResults(
  batches: AsyncIterable<readonly SqlRow[]>,
  splits: readonly TaskInput[],
  write: WriteRun,
): Promise<SparkResults> {
  const maps = new Map<number, MapSummary>()
  const reduces: ReduceSummary[] = []
  let results = 0

  /** `undefined` stands between two runs. */
  async function* pieces(): AsyncGenerator<Entry[] | undefined> {
    let last = ''
    for await (const rows of batches) {
      let piece: Entry[] = []
      for (const { k: line, v: json } of rows as readonly { k: string; v: string }[]) {
        if (line[0] === 'm') maps.set(Number(line.slice(1)), JSON.parse(json))
        else if (line[0] === 'r') reduces.push(JSON.parse(json))
        else {
          if (line < last) {
            yield piece
            yield undefined
            piece = []
          }
          last = line
          results += 1
          piece.push({ key: decodeKey(line.slice(1)), json })
        }
      }
      yield piece
    }
  }

  const all = pieces()
  const runs: SortedRun[] = []
  let isDone = false
  async function* nextRun(): AsyncGenerator<Entry[]> {
    for (;;) {
      const { done = false, value } = await all.next()
      isDone = done
      if (value === undefined) return
      yield value
    }
  }
  try {
    while (!isDone) runs.push(await write(nextRun()))
  } finally {
    await all.return(undefined)
  }
  return { counts: verifyCounts(splits, maps, reduces, results), runs }
}

function verifyCounts(
  splits: readonly TaskInput[],
  maps: ReadonlyMap<number, MapSummary>,
  reduces: readonly ReduceSummary[],
  results: number,
): InputCounts {
  const incomplete = () =>
    new UnavailableError('the output of a task on Spark is incomplete; it may have been killed')
  const counter = createInputCounter()
  let unreduced = 0
  let unexplained = results
  for (const [index, split] of splits.entries()) {
    const summary = maps.get(index)
    if (summary === undefined) throw incomplete()
    if ('failure' in summary) return unwrapOutput(summary)
    counter.add(split, summary.counts)
    unreduced += summary.entries
  }
  for (const summary of reduces) {
    if ('failure' in summary) return unwrapOutput(summary)
    unreduced -= summary.entries
    unexplained -= summary.results
  }
  if (unreduced !== 0 || unexplained !== 0) throw incomplete()
  return counter.total
}
