/**
 * The snapshot folder. A file gets its final name only when it is complete, verified and durable. Before that it ends in
 * `.new` while it is written, `.incoming` while it is received, and `.received` until it is adopted.
 */
import { CorruptDataError } from '../../../../errors/errors.ts'
import type { Disk, DiskFile } from '../../../../runtime/disk.ts'
import type { SnapshotMark } from '../../../raft/log/entry.ts'
import type { ReplicatedMachine } from '../types.ts'
import {
  blockBytes,
  checkBlock,
  readSnapshot,
  type SnapshotReader,
  snapshotId,
} from './snapshot-format.ts'
import type { StoredSnapshot } from './types.ts'

export type Suffix = '' | '.new' | '.incoming' | '.received'

export type LogPosition = Pick<SnapshotMark, 'index' | 'term'>

export function snapshotPath(
  folder: string,
  { index, term }: LogPosition,
  suffix: Suffix = '',
): string {
  return `${folder}/${digits(index)}-${digits(term)}.snapshot${suffix}`
}

function digits(value: number): string {
  return String(value).padStart(16, '0')
}

/** Those with their final name, the newest first. */
export async function listSnapshots(disk: Disk, folder: string): Promise<readonly LogPosition[]> {
  return (await disk.list(folder))
    .map((name) => /^(\d{16})-(\d{16})\.snapshot$/.exec(name))
    .flatMap((match) => (match ? [{ index: Number(match[1]), term: Number(match[2]) }] : []))
    .sort((a, b) => b.index - a.index)
}

/** Removes temporary files that a crash left behind. */
export async function removeLeftovers(
  disk: Disk,
  folder: string,
  shouldKeep: (name: string) => boolean,
): Promise<void> {
  for (const name of await disk.list(folder)) {
    if (/\.snapshot\.(new|incoming|received)$/.test(name) && !shouldKeep(name)) {
      await disk.remove(`${folder}/${name}`)
    }
  }
}

export async function removeOlder(disk: Disk, folder: string, newest: number): Promise<void> {
  for (const at of await listSnapshots(disk, folder)) {
    if (at.index < newest) await disk.remove(snapshotPath(folder, at))
  }
}

/** Reads all of it. @returns its mark. @throws {CorruptDataError} it is not whole. */
export async function checkSnapshot(
  disk: Disk,
  path: string,
  at: LogPosition,
): Promise<SnapshotMark> {
  const file = await disk.open(path, 'read')
  try {
    return await checkOpenSnapshot(file, path, at)
  } finally {
    await file.close()
  }
}

export async function checkOpenSnapshot(
  file: DiskFile,
  path: string,
  at: LogPosition,
): Promise<SnapshotMark> {
  const reader = await readSnapshot(file, path)
  const { mark } = reader
  if (mark.index !== at.index || mark.term !== at.term) {
    throw new CorruptDataError(`${path} is the snapshot at ${mark.index} of term ${mark.term}`)
  }
  while ((await reader.next()) !== undefined);
  return mark
}

export async function openSnapshot(disk: Disk, path: string): Promise<StoredSnapshot> {
  const file = await disk.open(path, 'read')
  let reader: SnapshotReader
  try {
    reader = await readSnapshot(file, path)
  } catch (error) {
    await file.close()
    throw error
  }
  const sizeBytes = await file.sizeBytes()
  const id = await snapshotId(file, path)
  return {
    mark: reader.mark,
    sizeBytes,
    async readAt(position, length) {
      const end = Math.min(sizeBytes, position + length)
      const start = Math.floor(position / blockBytes) * blockBytes
      if (end <= position) return new Uint8Array(0)
      const blocks = await file.readAt(start, Math.ceil((end - start) / blockBytes) * blockBytes)
      for (let at = 0; at < blocks.length; at += blockBytes) {
        checkBlock(blocks.subarray(at, at + blockBytes), id, (start + at) / blockBytes, path)
      }
      return blocks.subarray(position - start, end - start)
    },
    async *pieces() {
      const fromStart = await readSnapshot(file, path)
      for (let piece = await fromStart.next(); piece; piece = await fromStart.next()) yield piece
    },
    close: () => file.close(),
  }
}

/**
 * Reads a snapshot for the machine, and closes it. Each read of the disk lets the event loop run.
 * @returns A function that replaces the machine's state.
 */
export async function loadSnapshot(
  stored: StoredSnapshot,
  machine: ReplicatedMachine,
  signal?: AbortSignal,
): Promise<() => void> {
  const pieces: Uint8Array[] = []
  try {
    const restore = machine.beginRestore?.() ?? {
      add: (piece: Uint8Array) => void pieces.push(piece),
      finish: () => machine.restore(pieces),
    }
    for await (const piece of stored.pieces()) {
      signal?.throwIfAborted()
      restore.add(piece)
    }
    return () => restore.finish()
  } finally {
    await stored.close()
  }
}
