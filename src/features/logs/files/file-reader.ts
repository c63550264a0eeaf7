/**
 * File readers: the bytes of a plain or a gzip file by position. The content tells which it is.
 */
import { CapabilityMissingError } from '../../../core/errors/errors.ts'
import type { Disk, DiskFile } from '../../../core/runtime/disk.ts'
import type { FoundFile } from './file-patterns.ts'

export interface FileReader {
  /** Of the file that was opened. */
  readonly id: string
  readonly isCompressed: boolean
  /** The first `headBytes`. */
  head(): Promise<Uint8Array>
  /** Fewer bytes only at the end. In a gzip file, `position` must never go back. */
  read(position: number, length: number): Promise<Uint8Array>
  close(): Promise<void>
}

const headBytes = 16_384

/** One character for each byte, so that beginnings can be compared and stored as JSON. */
export const byteText = (bytes: Uint8Array): string => String.fromCharCode(...bytes)

/** @returns `undefined` if the path has come to name another file, or none. */
export async function openReader(disk: Disk, entry: FoundFile): Promise<FileReader | undefined> {
  const isSameFile = async () => (await disk.stat(entry.path))?.id === entry.id
  let file: DiskFile | undefined
  let reader: FileReader | undefined
  try {
    file = await disk.open(entry.path, 'read')
    const isGzip = byteText(await file.readAt(0, 2)) === '\x1f\x8b'
    if (await isSameFile()) reader = await (isGzip ? gzipReader : plainReader)(entry.id, file, disk)
  } catch (error) {
    if (await isSameFile()) throw error
  } finally {
    if (reader === undefined) await file?.close()
  }
  return reader
}

function plainReader(id: string, file: DiskFile): FileReader {
  return {
    id,
    isCompressed: false,
    head: () => file.readAt(0, headBytes),
    async read(position, length) {
      const leftBytes = Math.max(0, (await file.sizeBytes()) - position)
      return file.readAt(position, Math.min(length, leftBytes))
    },
    close: () => file.close(),
  }
}

async function gzipReader(id: string, file: DiskFile, disk: Disk): Promise<FileReader> {
  if (disk.gunzip === undefined) throw new CapabilityMissingError('this runtime cannot read gzip')
  const pieces = disk.gunzip(file)
  /** The last bytes that were decompressed, and the position behind them. */
  let window = new Uint8Array(0)
  let end = 0
  const from = (position: number) => window.subarray(Math.max(0, window.length - (end - position)))

  async function read(position: number, length: number): Promise<Uint8Array> {
    while (end < position + length) {
      const { done, value } = await pieces.next()
      if (done) break
      const kept = from(position)
      window = new Uint8Array(kept.length + value.length)
      window.set(kept)
      window.set(value, kept.length)
      end += value.length
    }
    return from(position).subarray(0, length)
  }

  const head = (await read(0, headBytes)).slice()
  return {
    id,
    isCompressed: true,
    head: async () => head,
    read,
    async close() {
      await pieces.return?.()
      await file.close()
    },
  }
}
