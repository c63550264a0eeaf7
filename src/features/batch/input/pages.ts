/**
 * Packs the splits of an input into pages, one for each task. A page holds one range of a large file, or several small files.
 * Pages are stored apart from the job and its tasks, so the number of files does not make those records larger.
 */
import type { Input } from './input.ts'
import type { Split } from './splits.ts'

/** What is stored of a split. All splits of a job have the same input. */
export type FileRange = Omit<Split, 'input'>

export interface Page {
  readonly input: Input
  /** Counted from 0. */
  readonly page: number
}

/** What one task reads. */
export type TaskInput = Split | Page

/** Opening a file counts like reading this much, so about 1_000 tiny files fill a task of the default size. */
const openingBytes = 2 ** 14
/** Packing leaves about this many tasks, so that a small input with a slow function still runs in parallel. */
const tasksMin = 32
const tasksMax = 4_096
/** Every engine takes a record of this size, also when it is encrypted. */
export const listBytesMax = 400_000

const encoder = new TextEncoder()
export const jsonBytes = (value: unknown): number => encoder.encode(JSON.stringify(value)).length

const costOf = ({ start, end }: FileRange): number => openingBytes + end - start

/** Keeps the order of the splits. */
export function packSplits(splits: readonly Split[]): FileRange[][] {
  const total = splits.reduce((sum, split) => sum + costOf(split), 0)
  const splitBytes = splits[0]?.input.splitBytes ?? 0
  const costMax =
    splits.length <= tasksMin
      ? 0
      : Math.max(Math.min(splitBytes, total / tasksMin), total / tasksMax)
  const pages: FileRange[][] = []
  let cost = Infinity
  let listBytes = 0
  for (const { input: _, ...range } of splits) {
    const isWhole = range.start === 0 && range.end === range.file.sizeBytes
    const ownCost = isWhole ? costOf(range) : Infinity
    const ownBytes = jsonBytes(range) + 1
    if (cost + ownCost > costMax || listBytes + ownBytes > listBytesMax) {
      pages.push([])
      cost = 0
      listBytes = 0
    }
    pages.at(-1)?.push(range)
    cost += ownCost
    listBytes += ownBytes
  }
  return pages
}
