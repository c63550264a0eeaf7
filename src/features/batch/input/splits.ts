/**
 * Input splits: cuts the files of an input into ranges of bytes. A record belongs to the split in which it begins.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import type { FileSource, SourceFile } from '../../../core/ports/data/object-store.ts'
import { type Partition, parsePartitions } from './files.ts'
import type { Input, StoredInput } from './input.ts'

export interface Split {
  readonly input: Input
  readonly file: SourceFile
  readonly start: number
  /** The first byte of the next split. */
  readonly end: number
  /** The columns that the file's folders name. Absent only if 0.2 made the split. */
  readonly partition?: Partition
}

/** Reads from the file of a split; fewer bytes only at its end. */
export type ReadAt = (position: number, length: number) => Promise<Uint8Array>

const splitPointsMax = 4_096

/**
 * The ranges depend only on names and sizes, and are part of the stored format. If a file turns out to be readable only from its start,
 * its first split reads all of it.
 */
export function computeSplits(stored: StoredInput, files: readonly SourceFile[]): Split[] {
  const input = inputOfSplits(stored)
  const totalBytes = files.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0)
  const splitBytes = Math.max(input.splitBytes, Math.ceil(totalBytes / splitPointsMax))
  const partitions = stored.reading ? parsePartitions(input, files) : []
  const splits: Split[] = []
  for (const [index, file] of files.entries()) {
    const step = input.multiline || file.path.endsWith('.gz') ? file.sizeBytes : splitBytes
    const partition = partitions[index]
    for (let start = 0; start < file.sizeBytes; start += step) {
      const end = Math.min(start + step, file.sizeBytes)
      splits.push({ input, file, start, end, ...(partition && { partition }) })
    }
  }
  return splits
}

export function inputOfSplits({ input, reading }: StoredInput): Input {
  const { delimiter: _, ...detecting } = input
  return reading?.detectsDelimiter ? detecting : input
}

/** A job that release 0.2 started keeps that release's defaults, so that its remaining tasks agree with its finished ones. */
export function withLegacyOptions(split: Split): Split {
  if (split.partition !== undefined) return split
  const old = { bigIntegers: 'number', array: false, totalRow: 'keep', headerLine: 1 } as const
  return { ...split, input: { ...old, ...split.input } }
}

export function createReader(source: Pick<FileSource, 'read'>, file: SourceFile): ReadAt {
  return async (position, lengthMax) => {
    const length = Math.min(lengthMax, file.sizeBytes - position)
    const bytes = length > 0 ? await source.read(file, position, length) : new Uint8Array()
    if (bytes?.length === Math.max(0, length)) return bytes
    throw new InvalidArgumentError(
      `${file.path} is gone or has changed since the job began; expected the same file for every worker`,
    )
  }
}
