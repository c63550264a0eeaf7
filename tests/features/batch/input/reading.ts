/** Reads inputs as the tasks of a job do, from files in memory. */

import type { FileSource } from '../../../../src/core/ports/data/object-store.ts'
import { nodeDisk } from '../../../../src/core/runtime/nodejs/disk.ts'
import { globExpression } from '../../../../src/core/runtime/text/glob.ts'
import { listFiles } from '../../../../src/features/batch/input/files.ts'
import { type Input, toStoredInput } from '../../../../src/features/batch/input/input.ts'
import {
  createInputCounter,
  type InputCounts,
} from '../../../../src/features/batch/input/input-counts.ts'
import { packSplits } from '../../../../src/features/batch/input/pages.ts'
import { scan } from '../../../../src/features/batch/input/scan.ts'
import { computeSplits } from '../../../../src/features/batch/input/splits.ts'

export type Content = string | Uint8Array
export type Row = Record<string, unknown>

interface ReadOptions {
  readonly convert?: (record: Row) => unknown
  readonly splits?: typeof computeSplits
}

/** @param files by path, or the content of the one file that the input names. */
export async function read(
  input: Input,
  files: Content | Record<string, Content>,
  { convert = (record) => ({ ...record }), splits = computeSplits }: ReadOptions = {},
): Promise<InputCounts & { rows: unknown[] }> {
  const named =
    typeof files === 'string' || files instanceof Uint8Array ? { [input.files]: files } : files
  const stored = new Map(
    Object.entries(named).map(([path, content]) => [path, Buffer.from(content)]),
  )
  const source: FileSource = {
    async *find(pattern) {
      for (const [path, { length }] of stored)
        if (globExpression(pattern).test(path)) yield { path, sizeBytes: length, revision: '1' }
    },
    read: async ({ path }, from, length) => stored.get(path)?.subarray(from, from + length),
  }
  const all = splits(toStoredInput(input), await listFiles(source, input))
  const pages = packSplits(all)
  const readPage = async (page: number) => JSON.parse(JSON.stringify(pages[page]))
  const context = { disk: nodeDisk(), source, schema: undefined, pause: () => undefined, readPage }
  const rows: unknown[] = []
  const sink = {
    convert: convert as (record: unknown) => unknown,
    add: (row: unknown) => void rows.push(row),
  }
  const counter = createInputCounter()
  for (const page of pages.keys()) {
    const split = JSON.parse(JSON.stringify({ input: all[0]?.input, page }))
    counter.add(split, await scan(context, split, sink))
  }
  return { ...counter.total, rows }
}

export const rowsOf = async (...given: Parameters<typeof read>): Promise<unknown[]> =>
  (await read(...given)).rows
