/**
 * The result of a statement in the shuffle: blocks with one row of JSON on each line. One block is in memory at a time.
 */

import type { BlockStore } from '../map-reduce/block-store.ts'
import type { Attempt } from '../tasks/types.ts'
import type { SqlRow } from './sql-engine.ts'
import { decodeValue, encodeValue } from './stored-value.ts'

export interface StoredRows {
  readonly count: number
  /** Each block is named by this prefix and a number that starts at 0. */
  readonly prefix: string
  readonly blocks: number
  /** The only block, if it is short enough for the record of the job. */
  readonly text?: string
}

const blockLength = 2 ** 20
const inlineBytesMax = 16_000

export async function storeRows(
  store: BlockStore,
  attempt: Pick<Attempt, 'id' | 'pause'>,
  batches: AsyncIterable<readonly SqlRow[]>,
  onRowCount: (rows: number) => void,
): Promise<StoredRows> {
  const prefix = `${attempt.id}-rows-`
  let count = 0
  let blocks = 0
  let lines: string[] = []
  let length = 0
  for await (const rows of batches) {
    for (const row of rows) {
      const line = JSON.stringify(encodeValue(row))
      lines.push(line)
      length += line.length + 1
      if (length < blockLength) continue
      await store.write(prefix + blocks++, lines.join('\n'))
      lines = []
      length = 0
    }
    count += rows.length
    onRowCount(count)
    await attempt.pause()
  }
  if (lines.length === 0) return { count, prefix, blocks }
  const text = lines.join('\n')
  if (blocks === 0 && new TextEncoder().encode(JSON.stringify(text)).length <= inlineBytesMax)
    return { count, prefix, blocks: 1, text }
  await store.write(prefix + blocks++, text)
  return { count, prefix, blocks }
}

/** Reads the rows of the blocks from `start` (inclusive) to `end` (exclusive). */
export async function* readRows(
  store: BlockStore,
  { prefix, blocks, text }: StoredRows,
  start = 0,
  end: number = blocks,
): AsyncGenerator<SqlRow[]> {
  for (let block = start; block < end; block++) {
    const lines = (text ?? (await store.read(prefix + block))).split('\n')
    yield lines.map((line) => decodeValue(JSON.parse(line)) as SqlRow)
  }
}
