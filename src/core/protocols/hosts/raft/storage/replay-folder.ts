/**
 * Reads the folder of a stopped member without changing it. It runs the ordinary recovery, on a disk that ignores the repairs.
 */

import type { Disk, DiskFile } from '../../../../runtime/disk.ts'
import type { Runtime } from '../../../../runtime/runtime.ts'
import type { MemberId } from '../../../raft/log/entry.ts'
import type { ReplicatedMachine } from '../types.ts'
import { findIdentity } from './identity.ts'
import { loadSnapshot } from './snapshot-files.ts'
import { raftStorage } from './storage.ts'

export interface ReplayedFolder {
  readonly id: MemberId
  /** The term of the last entry. */
  readonly term: number
  readonly lastIndex: number
  readonly commitIndex: number
}

/**
 * Gives the machine the snapshot and every command after it, committed or not.
 * @returns `undefined` if no member has begun a log there.
 * @throws {ConfigurationError} A process holds the folder. @throws {CorruptDataError}
 */
export async function replayFolder(
  runtime: Runtime,
  folder: string,
  machine: ReplicatedMachine,
): Promise<ReplayedFolder | undefined> {
  const identity = await findIdentity(runtime.disk, folder)
  if (identity?.begun !== true) return undefined
  const { id, bootstrap } = identity
  const disk = withoutWrites(runtime.disk)
  const storage = await raftStorage({ ...runtime, disk }, { folder, id, bootstrap })
  try {
    const { snapshot, entries, commit } = storage.restored
    const stored = await storage.readSnapshot()
    const finish = stored && (await loadSnapshot(stored, machine))
    finish?.()
    for (const entry of entries) {
      if (entry.kind === 'command') machine.apply(entry.index, entry.data)
    }
    const { term, index } = entries.at(-1) ?? snapshot
    return { id, term, lastIndex: index, commitIndex: commit }
  } finally {
    await storage.close()
  }
}

const ignore = async (): Promise<void> => {}

/** Recovery reads nothing that it has written, but it does open a snapshot that it has renamed. */
function withoutWrites(disk: Disk): Disk {
  const sources = new Map<string, string>()
  return {
    ...disk,
    async open(path): Promise<DiskFile> {
      const file = await disk.open(sources.get(path) ?? path, 'read')
      return {
        readAt: (position, length) => file.readAt(position, length),
        sizeBytes: () => file.sizeBytes(),
        close: () => file.close(),
        writeAt: ignore,
        truncate: ignore,
        sync: ignore,
      }
    },
    rename: async (source, target) => void sources.set(target, source),
    remove: async () => true,
    makeDirectory: ignore,
    syncDirectory: ignore,
  }
}
