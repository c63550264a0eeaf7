/**
 * A backup file: a header line, the text of a snapshot, and a line with the CRC-32C of both. It is written and read in pieces.
 */
import { CorruptDataError } from '../../../core/errors/errors.ts'
import { parentOf } from '../../../core/protocols/hosts/raft/storage/recovery.ts'
import { crc32c } from '../../../core/protocols/hosts/wal/checksum.ts'
import type { Disk, DiskFile } from '../../../core/runtime/disk.ts'

const header = 'holdfast-backup 1\n'
const readBytes = 262_144
const lastLineBytes = lastLine(0).length

/**
 * Writes a temporary file, then syncs and renames it.
 * @returns Its size in bytes.
 */
export async function writeBackup(
  disk: Disk,
  path: string,
  pieces: AsyncIterable<Uint8Array> | Iterable<Uint8Array>,
): Promise<number> {
  const encoder = new TextEncoder()
  const temporary = `${path}.new`
  await disk.remove(temporary)
  const file = await disk.open(temporary, 'create')
  let position = 0
  let checksum = 0
  async function write(bytes: Uint8Array): Promise<void> {
    checksum = crc32c(bytes, checksum)
    await file.writeAt(position, bytes)
    position += bytes.length
  }
  try {
    await write(encoder.encode(header))
    for await (const piece of pieces) await write(piece)
    await write(encoder.encode(lastLine(checksum)))
    await file.sync()
  } catch (error) {
    await file.close()
    // The first error says more, and the next backup removes a leftover.
    await disk.remove(temporary).catch(() => {})
    throw error
  }
  await file.close()
  await disk.rename(temporary, path)
  await disk.syncDirectory(parentOf(path))
  return position
}

/**
 * Yields the text of the snapshot, split at any point. Only the end of the iteration proves that it was intact.
 * @throws {CorruptDataError} The file is not a backup, or not as it was written.
 */
export async function* readBackup(file: DiskFile, path: string): AsyncGenerator<string> {
  const decoder = new TextDecoder('utf-8', { ignoreBOM: true })
  const start = await file.readAt(0, header.length)
  if (decoder.decode(start) !== header) throw new CorruptDataError(`"${path}" is not a backup`)
  const end = (await file.sizeBytes()) - lastLineBytes
  let checksum = crc32c(start)
  for (let at = header.length; at < end; at += readBytes) {
    const bytes = await file.readAt(at, Math.min(readBytes, end - at))
    checksum = crc32c(bytes, checksum)
    yield decoder.decode(bytes, { stream: true })
  }
  if (decoder.decode(await file.readAt(end, lastLineBytes)) === lastLine(checksum)) return
  throw new CorruptDataError(`"${path}" is damaged or incomplete: its checksum does not match`)
}

function lastLine(checksum: number): string {
  return `crc32c ${(checksum >>> 0).toString(16).padStart(8, '0')}\n`
}
