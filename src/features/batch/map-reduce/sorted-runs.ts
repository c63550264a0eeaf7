/**
 * External merge sort: writes sorted runs in blocks, and merges them with one block of each in memory. The merge is stable:
 * entries of one key keep the order of their runs.
 */
import type { Attempt } from '../tasks/types.ts'
import type { BlockStore } from './block-store.ts'
import type { UserFunctions } from './values.ts'

/** Stored as one line: the key as JSON, a tab, and `json`. A key can have several entries. */
export interface Entry {
  readonly key: string
  /** A list of values, or a result. */
  readonly json: string
}

/** A run is stored inline if it fits into the record of its task, and otherwise as blocks numbered from 0. */
export type SortedRun =
  { readonly text: string } | { readonly prefix: string; readonly blocks: number }

export type WriteRun = (
  batches: AsyncIterable<Iterable<Entry>> | Iterable<Entry>[],
) => Promise<SortedRun>

export interface TaskContext {
  readonly attempt: Attempt
  readonly functions: UserFunctions
  readonly blocks: BlockStore
  readonly write: WriteRun
}

/** Never yields an empty batch. */
type Batches = AsyncGenerator<readonly Entry[], undefined>

/** The most runs in one merge. With `blockBytes`, it bounds a merge to 32 MiB. */
export const fanInMax = 64
/** What the entries of a block take in memory. */
const blockBytes = 2 ** 19
const entryBytes = 96
/** The limit for all inline runs of one task together. */
const inlineBytesMax = 16_000

export function createRunWriter(
  store: BlockStore,
  attempt: Pick<Attempt, 'id' | 'pause'>,
): WriteRun {
  let runs = 0
  let inlineBytes = 0
  function fitsInline(text: string): boolean {
    if (text.length > inlineBytesMax) return false
    const { length } = new TextEncoder().encode(JSON.stringify(text))
    if (inlineBytes + length > inlineBytesMax) return false
    inlineBytes += length
    return true
  }
  return async (batches) => {
    const prefix = `${attempt.id}-${runs++}-`
    let blocks = 0
    let lines: string[] = []
    let sizeBytes = 0
    for await (const entries of batches) {
      for (const { key, json } of entries) {
        lines.push(`${JSON.stringify(key)}\t${json}`)
        sizeBytes += entryBytes + key.length + json.length
        const pause = attempt.pause()
        if (pause) await pause
        if (sizeBytes < blockBytes) continue
        await store.write(prefix + blocks++, lines.join('\n'))
        lines = []
        sizeBytes = 0
      }
    }
    const text = lines.join('\n')
    if (blocks === 0 && fitsInline(text)) return { text }
    if (text !== '') await store.write(prefix + blocks++, text)
    return { prefix, blocks }
  }
}

/** @param runs at most `fanInMax`. */
export async function* mergeRuns(store: BlockStore, runs: readonly SortedRun[]): Batches {
  const [run] = runs
  if (run === undefined) return
  if (runs.length > 1) {
    const half = runs.length >> 1
    yield* mergePair(mergeRuns(store, runs.slice(0, half)), mergeRuns(store, runs.slice(half)))
  } else if ('prefix' in run) {
    for (let block = 0; block < run.blocks; block++)
      yield parseEntries(await store.read(run.prefix + block))
  } else if (run.text !== '') yield parseEntries(run.text)
}

/** Merges neighbouring runs until at most `runsMax` are left. */
export async function compactRuns(
  context: TaskContext,
  runs: readonly SortedRun[],
  runsMax: number,
): Promise<readonly SortedRun[]> {
  if (runs.length <= runsMax) return runs
  const fewer: SortedRun[] = []
  for (let at = 0; at < runs.length; at += fanInMax) {
    fewer.push(await context.write(mergeRuns(context.blocks, runs.slice(at, at + fanInMax))))
  }
  return compactRuns(context, fewer, runsMax)
}

function parseEntries(text: string): Entry[] {
  return text.split('\n').map((line) => {
    const tab = line.indexOf('\t')
    return { key: JSON.parse(line.slice(0, tab)), json: line.slice(tab + 1) }
  })
}

async function* mergePair(earlier: Batches, later: Batches): Batches {
  let [{ value: left }, { value: right }] = await Promise.all([earlier.next(), later.next()])
  while (left && right) {
    const batch: Entry[] = []
    let leftAt = 0
    let rightAt = 0
    while (leftAt < left.length && rightAt < right.length) {
      const isLeft = (left[leftAt] as Entry).key <= (right[rightAt] as Entry).key
      batch.push((isLeft ? left[leftAt++] : right[rightAt++]) as Entry)
    }
    yield batch
    left = leftAt < left.length ? left.slice(leftAt) : (await earlier.next()).value
    right = rightAt < right.length ? right.slice(rightAt) : (await later.next()).value
  }
  const rest = left ?? right
  if (rest) yield rest
  yield* left ? earlier : later
}
