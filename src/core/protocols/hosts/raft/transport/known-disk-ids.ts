/**
 * Pins each peer's disk id on first contact. A member whose disk was wiped has lost its vote and its acknowledged entries, and
 * could help to undo a commit. It is therefore rejected under its old name, and must join as a new member.
 */
import { CorruptDataError } from '../../../../errors/errors.ts'
import type { Disk } from '../../../../runtime/disk.ts'
import { byteReader, byteWriter } from '../../../raft/log/bytes.ts'
import type { MemberId } from '../../../raft/log/entry.ts'
import { readId, writeId } from '../../../raft/log/entry-codec.ts'
import { crc32c } from '../../wal/checksum.ts'

export interface KnownDiskIds {
  /**
   * Pins the id durably on first contact.
   * @returns Whether it matches the pinned id.
   * @throws {UnavailableError | OutcomeUnknownError} It could not be stored.
   */
  approve(peer: MemberId, diskId: string): Promise<boolean>
  close(): Promise<void>
}

const version = 1
/** Members that a cluster has had, over all its lifetime. */
const knownIdsMax = 4_096
const fileName = 'peers'

/** @throws {CorruptDataError} the file is damaged. */
export async function openKnownDiskIds(disk: Disk, folder: string): Promise<KnownDiskIds> {
  const path = `${folder}/${fileName}`
  const diskIds = await read(disk, folder)
  let writing: Promise<unknown> = Promise.resolve()

  async function remember(peer: MemberId, diskId: string): Promise<boolean> {
    const knownId = diskIds.get(peer)
    if (knownId !== undefined) return knownId === diskId
    if (diskIds.size >= knownIdsMax) return false
    await write(disk, path, [...diskIds, [peer, diskId]])
    await disk.syncDirectory(folder)
    diskIds.set(peer, diskId)
    return true
  }

  return {
    approve(peer, diskId) {
      const knownId = diskIds.get(peer)
      if (knownId !== undefined) return Promise.resolve(knownId === diskId)
      const next = writing.then(() => remember(peer, diskId))
      writing = next.catch(() => {})
      return next
    },
    async close() {
      await writing
    },
  }
}

async function write(
  disk: Disk,
  path: string,
  entries: readonly (readonly [MemberId, string])[],
): Promise<void> {
  const writer = byteWriter()
  writer.byte(version)
  writer.number(entries.length)
  for (const [peer, diskId] of entries) {
    writeId(writer, peer)
    writer.text(diskId)
  }
  const body = writer.take()
  const bytes = new Uint8Array(body.length + 4)
  bytes.set(body)
  new DataView(bytes.buffer).setUint32(body.length, crc32c(body))
  const file = await disk.open(`${path}.new`, 'create')
  try {
    await file.truncate(0)
    await file.writeAt(0, bytes)
    await file.sync()
  } finally {
    await file.close()
  }
  await disk.rename(`${path}.new`, path)
}

async function read(disk: Disk, folder: string): Promise<Map<MemberId, string>> {
  const diskIds = new Map<MemberId, string>()
  if (!(await disk.list(folder)).includes(fileName)) return diskIds
  const path = `${folder}/${fileName}`
  const file = await disk.open(path, 'read')
  let bytes: Uint8Array
  try {
    bytes = await file.readAt(0, await file.sizeBytes())
  } finally {
    await file.close()
  }
  const body = bytes.subarray(0, Math.max(0, bytes.length - 4))
  const sum = new DataView(bytes.buffer, bytes.byteOffset).getUint32(body.length)
  if (bytes.length < 6 || sum !== crc32c(body)) {
    throw new CorruptDataError(`${path} is damaged: its checksum does not fit`)
  }
  const reader = byteReader(body)
  reader.version(path, version)
  for (let left = reader.count('peers', knownIdsMax); left > 0; left--) {
    diskIds.set(readId(reader), reader.text('a disk id', 64))
  }
  reader.end(path)
  return diskIds
}
