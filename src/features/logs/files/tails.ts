/**
 * Tails: the streams that are followed, and their open files.
 *
 * A tail is in one of these states, which a scan (`file-tracker.ts`) moves it between:
 *
 * | state    | fields                                    | meaning                                                    |
 * | -------- | ----------------------------------------- | ---------------------------------------------------------- |
 * | assigned | `file` is set                             | the last scan found the stream in that file                |
 * | lost     | no `file`, and not `isMissing`            | its file is gone, and the search for a successor is due    |
 * | missing  | no `file`, and `isMissing`                | the search found none; the stream is forgotten a day later |
 *
 * `reader` is independent of these: a file that is open stays readable after its deletion.
 */
import type { Runtime } from '../../../core/runtime/runtime.ts'
import type { FileCheckpoint } from '../checkpoints.ts'
import { type Beginning, beginningOf, continues } from './content.ts'
import type { FoundFile } from './file-patterns.ts'
import { byteText, type FileReader, openReader } from './file-reader.ts'

/** A stream that is followed. Its fields are newer than those of the checkpoint, and go into the next one. */
export interface Tail {
  checkpoint: FileCheckpoint
  name: string
  fileId: string
  beginning: Beginning
  /** Its last file was read to the end after a rotation, so nothing is lost when that file is deleted. */
  isDrained: boolean
  /** As the last scan found it. */
  file?: FoundFile | undefined
  isCompressed: boolean
  /** An open file can be read to its end after it was deleted. Until then `file` may already be a copy of it. */
  reader?: FileReader | undefined
  /** The revision of `file` in which nothing is left to read. */
  finished?: string | undefined
  /** The most that the stream is known to have had. */
  sizeBytes: number
  /** If `file` was taken over as a copy and has not grown since: its length. */
  copyBytes?: number | undefined
  /** No file holds the stream, although all siblings were searched. */
  isMissing: boolean
  /** By the wall clock: the bytes behind the checkpoint were written after this moment. */
  newSinceMs?: number | undefined
  /** Where the last read ended, and since when reads end there. Times are monotonic. */
  readEnd?: { readonly position: number; readonly sinceMs: number }
  /** After a failure nothing is read until then: a damaged gzip file is costly to try. */
  retryAtMs?: number
  /** Until then, further lines with bad bytes are not reported. */
  garbledQuietUntilMs?: number
}

type Work<Result> = (reader: FileReader) => Promise<Result>

/** A result is `undefined` if the file has moved or cannot be read. */
export interface OpenFiles {
  /** Uses the reader of the tail, which stays open. */
  withReader<Result>(
    tail: Tail,
    file: FoundFile | undefined,
    work: Work<Result>,
  ): Promise<Result | undefined>
  /** Opens the file only for this work. */
  peek<Result>(file: FoundFile, work: Work<Result>): Promise<Result | undefined>
  release(tail: Tail): Promise<void>
}

/** Further files are opened for each read. */
const openFilesMax = 128
const retryAfterMs = 10_000

/** Whether the stream can still be read, from a listed file or from an open one. */
export const isHeld = ({ file, reader }: Tail): boolean => (file ?? reader) !== undefined

export function createTail(checkpoint: FileCheckpoint): Tail {
  const { name, fileId, fingerprint, outline = '', finished, intent, position } = checkpoint
  return {
    checkpoint,
    name,
    fileId,
    finished,
    beginning: { fingerprint, outline },
    isCompressed: finished !== undefined,
    isDrained: checkpoint.isDrained ?? finished !== undefined,
    isMissing: checkpoint.goneAtMs !== undefined,
    sizeBytes: intent?.end ?? position,
  }
}

/** @returns the beginning of a plain file, if the file has all that is known of the stream. */
export async function verifyStream(tail: Tail, reader: FileReader): Promise<Beginning | undefined> {
  const { position, lastBytes } = tail.checkpoint
  const beginning = beginningOf(await reader.head())
  if (reader.isCompressed || !continues(beginning, tail.beginning)) return undefined
  const actual = await reader.read(position - lastBytes.length, lastBytes.length)
  return byteText(actual) === lastBytes ? beginning : undefined
}

export function openFiles(
  { disk, clock }: Runtime,
  onError: (path: string, error: unknown) => undefined,
  onMoved: () => void,
): OpenFiles {
  let count = 0

  async function open(file: FoundFile | undefined): Promise<FileReader | undefined> {
    const reader = file && (await openReader(disk, file))
    if (reader === undefined) onMoved()
    return reader
  }

  async function release(tail: Tail): Promise<void> {
    const { reader } = tail
    if (reader === undefined) return
    tail.reader = undefined
    count -= 1
    await reader.close().catch((error) => onError(tail.name, error))
  }

  return {
    release,
    async withReader(tail, file, work) {
      try {
        if (tail.reader === undefined) {
          tail.reader = await open(file)
          if (tail.reader === undefined) return undefined
          count += 1
        }
        return await work(tail.reader)
      } catch (error) {
        tail.retryAtMs = clock.monotonicMs() + retryAfterMs
        await release(tail)
        return onError(file?.path ?? tail.name, error)
      } finally {
        if (count > openFilesMax) await release(tail)
      }
    },
    async peek(file, work) {
      try {
        const reader = await open(file)
        return await (reader && work(reader).finally(() => reader.close()))
      } catch (error) {
        return file.role === 'sibling' ? undefined : onError(file.path, error)
      }
    },
  }
}
