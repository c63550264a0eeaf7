/**
 * File identity: which file holds which stream, through renames, truncations, copies and compression.
 *
 * A stream keeps its file while inode, fingerprint and the bytes before the checkpoint agree. A stream that has lost its
 * file goes on in a copy with the same content. Any other file begins a stream. None of this needs the store.
 */
import type { Runtime } from '../runtime/runtime.ts'
import type { FileCheckpoint } from './checkpoints.ts'
import type { FilePatterns, FoundFile } from './file-patterns.ts'
import { byteText, type FileReader, fingerprintBytes, openReader } from './file-reader.ts'

/** A stream that is followed. */
export interface Tail {
  checkpoint: FileCheckpoint
  /** These two are newer than those of the checkpoint, and go into the next one. */
  fileId: string
  fingerprint: string
  /** As the last scan found it. */
  file?: FoundFile | undefined
  /** An open file can be read to its end after it was deleted. */
  reader?: FileReader | undefined
  /** The revision of `file` in which nothing is left to read. */
  finished?: string | undefined
  /** The most that the stream is known to have had. */
  sizeBytes: number
  /** Where the last read ended, and since when reads end there. Times are monotonic. */
  readEnd?: { readonly position: number; readonly sinceMs: number }
  seenAtMs: number
  /** After a failure nothing is read until then: a damaged gzip file is costly to try. */
  retryAtMs?: number
}

export interface FileTracker {
  /** The oldest first. */
  readonly tails: Set<Tail>
  scan(): Promise<void>
  /** @returns `undefined` if the file has moved or cannot be read. */
  withReader<Result>(
    tail: Tail,
    file: FoundFile | undefined,
    work: (reader: FileReader) => Promise<Result>,
  ): Promise<Result | undefined>
  release(tail: Tail): Promise<void>
}

/** Further files are opened for each read. */
const openFilesMax = 128
const retryAfterMs = 10_000

export const isHeld = ({ file, reader }: Tail): boolean => (file ?? reader) !== undefined

/** A rotated file may be a copy that ends before the checkpoint; a file that is written must reach it. */
async function containsStream(
  { checkpoint: { position, lastBytes }, fingerprint: known }: Tail,
  file: FoundFile,
  fingerprint: string,
  reader: FileReader,
): Promise<boolean> {
  const agree = (actual: string, expected: string): boolean =>
    actual.startsWith(expected) || (file.isRotated && expected.startsWith(actual))
  if (fingerprint === '' || !agree(fingerprint, known)) return false
  if (file.isCompressed) return true
  const actual = await reader.read(position - lastBytes.length, lastBytes.length)
  return agree(byteText(actual), lastBytes)
}

/** A short fingerprint proves little, and no copy is longer than its original. */
function mayBeCopy(tail: Tail, file: FoundFile, fingerprint: string): boolean {
  const isFull = Math.min(fingerprint.length, tail.fingerprint.length) === fingerprintBytes
  if (!file.isRotated) return isFull && !isHeld(tail) && file.name === tail.checkpoint.name
  if (tail.file !== undefined && fingerprint.length > tail.fingerprint.length) return false
  return isFull || file.name === tail.checkpoint.name
}

export function fileTracker(
  { disk, clock, random }: Runtime,
  patterns: FilePatterns,
  stored: readonly FileCheckpoint[],
  onError: (path: string, error: unknown) => undefined,
): FileTracker {
  const createTail = (checkpoint: FileCheckpoint): Tail => {
    const { fileId, fingerprint, finished, intent, position } = checkpoint
    const sizeBytes = intent?.end ?? position
    return { checkpoint, fileId, fingerprint, finished, sizeBytes, seenAtMs: clock.monotonicMs() }
  }
  const tails = new Set(stored.map(createTail))
  let lastNumber = stored.at(-1)?.number ?? 0
  let openFiles = 0
  /** A file was renamed during this scan, so a copy could be taken for an original. */
  let hasMoved = false

  async function release(tail: Tail): Promise<void> {
    const { reader } = tail
    if (reader === undefined) return
    tail.reader = undefined
    openFiles -= 1
    await reader.close().catch((error) => onError(tail.checkpoint.name, error))
  }

  const withReader: FileTracker['withReader'] = async (tail, file, work) => {
    try {
      if (tail.reader === undefined) {
        tail.reader = file && (await openReader(disk, file))
        hasMoved ||= tail.reader === undefined
        if (tail.reader === undefined) return undefined
        openFiles += 1
      }
      return await work(tail.reader)
    } catch (error) {
      tail.retryAtMs = clock.monotonicMs() + retryAfterMs
      await release(tail)
      return onError(file?.path ?? tail.checkpoint.name, error)
    } finally {
      if (openFiles > openFilesMax) await release(tail)
    }
  }

  function assign(tail: Tail, file: FoundFile, fingerprint = ''): void {
    Object.assign(tail, { file, fileId: file.id, seenAtMs: clock.monotonicMs() })
    if (fingerprint.length > tail.fingerprint.length) tail.fingerprint = fingerprint
    if (!file.isCompressed) tail.sizeBytes = Math.max(tail.sizeBytes, file.sizeBytes)
  }

  /** @returns `false` if the inode holds another stream by now. */
  async function keepsStream(tail: Tail, file: FoundFile): Promise<boolean> {
    if (file.revision === (tail.file?.revision ?? tail.finished)) {
      assign(tail, file)
      return true
    }
    if (file.isCompressed) await release(tail)
    const isSame = await withReader(tail, file, async (reader) => {
      const fingerprint = await reader.fingerprint()
      if (!(await containsStream(tail, file, fingerprint, reader))) return false
      assign(tail, file, fingerprint)
      return true
    })
    // A file that is unreadable for the moment does not count as gone.
    if (isSame === undefined) tail.seenAtMs = clock.monotonicMs()
    if (isSame !== false) return true
    Object.assign(tail, { file: undefined, fileId: '', finished: undefined })
    await release(tail)
    return false
  }

  /** @returns a stream without a number, unless the file holds one that is known. */
  async function identify(file: FoundFile, fresh: Iterable<Tail>): Promise<Tail | undefined> {
    const start = { fileId: '', fingerprint: '', position: 0, lastBytes: '', lastMs: 0 }
    const candidate = createTail({ format: 1, number: 0, stream: '', name: file.name, ...start })
    await withReader(candidate, file, async (reader) => {
      const seenBytes = file.isRotated && !file.isCompressed ? file.sizeBytes : fingerprintBytes
      const fingerprint = (await reader.fingerprint()).slice(0, seenBytes)
      let owner = candidate
      for (const tail of [...tails, ...fresh]) {
        if (!mayBeCopy(tail, file, fingerprint)) continue
        if (!(await containsStream(tail, file, fingerprint, reader))) continue
        if (isHeld(tail)) return
        owner = tail
      }
      if (fingerprint === '') return
      owner.finished = undefined
      assign(owner, file, fingerprint)
    })
    if (candidate.file !== undefined) return candidate
    await release(candidate)
    return undefined
  }

  async function scan(attempt = 1): Promise<void> {
    hasMoved = false
    // Links give a file several paths; it is read once.
    const unknown = new Map((await patterns.find()).map((file) => [file.id, file]))
    for (const tail of [...tails].reverse()) {
      const file = unknown.get(tail.fileId)
      if (file === undefined) tail.file = undefined
      else if (await keepsStream(tail, file)) unknown.delete(file.id)
    }
    // Originals are identified before their copies, but the older file gets the smaller number.
    const fresh: Tail[] = []
    for (const file of [...unknown.values()].reverse()) {
      const tail = hasMoved || file.sizeBytes === 0 ? undefined : await identify(file, fresh)
      if (tail !== undefined) fresh.push(tail)
    }
    for (const tail of fresh.reverse()) {
      lastNumber += 1
      const stream = (1e9 - lastNumber).toString(36) + random.id('log-stream').slice(0, 12)
      tail.checkpoint = { ...tail.checkpoint, number: lastNumber, stream }
      tails.add(tail)
    }
    if (hasMoved && attempt < 3) await scan(attempt + 1)
  }

  return { tails, scan, withReader, release }
}
