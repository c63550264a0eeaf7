/**
 * File access with explicit durability. A write is only in the page cache until `sync` returns, and a new or renamed file is
 * not durable until `syncDirectory` of its folder returns. After a machine crash, unsynced sectors may be missing, torn or
 * reordered.
 *
 * Paths use `/`. An `UnavailableError` (not found, no space, access denied) means that nothing changed. An
 * `OutcomeUnknownError` means that a write or sync failed midway, and any part of it may be on disk. Never retry a failed
 * `sync`, because the kernel may have dropped the pages.
 */
import { ConfigurationError } from '../errors/errors.ts'

/** Every file and folder that Holdfast creates is private to its owner. */
export const fileMode = 0o600
export const folderMode = 0o700

export interface Disk {
  /** Opens a file. */
  open(path: string, mode: OpenMode): Promise<DiskFile>
  /** Replaces the target atomically. */
  rename(source: string, target: string): Promise<void>
  /** @returns `false` if there was no such file. */
  remove(path: string): Promise<boolean>
  /** Names in the folder, sorted; empty if there is no such folder. */
  list(path: string): Promise<readonly string[]>
  /** Creates the folder and its parents. */
  makeDirectory(path: string): Promise<void>
  /** Makes the creation, renaming and removal of the folder's files durable. */
  syncDirectory(path: string): Promise<void>
  /** Follows links. @returns `undefined` if there is no regular file. */
  stat(path: string): Promise<FileStatus | undefined>
  /** The path at the end of a chain of symbolic links, which need not exist. @returns `undefined` if `path` is no link. */
  linkTarget?(path: string): Promise<string | undefined>
  /** Whether a process is known to have the file with this `FileStatus.id` open for writing, even if it is deleted. */
  hasWriter?(id: string): Promise<boolean>
  /**
   * Creates the folder if necessary, and makes the caller its only owner until `release` or the end of the process. A paused
   * process keeps the lock. The folder may gain the empty files `lock` and `lock.db`. Without this method nothing is locked.
   * @throws {ConfigurationError} the folder has an owner, in this process or in another.
   */
  lock?(folder: string): Promise<FolderLock>
  /**
   * The content of a gzip file in pieces, as far as the file is written. With `isWhole`, a missing end is an error.
   * Absent in the simulator.
   */
  readonly gunzip?: (
    file: Pick<DiskFile, 'readAt'>,
    options?: { readonly isWhole?: boolean },
  ) => AsyncIterableIterator<Uint8Array>
}

export interface FolderLock {
  /** Call it after the last write to the folder. Safe to repeat, and never rejects. */
  release(): Promise<void>
}

export interface FileStatus {
  /** The device and inode. It survives a rename, and a new file can reuse that of a deleted one. */
  readonly id: string
  readonly sizeBytes: number
  /** Changes when the file is written. */
  readonly revision: string
  /** When the file was last written, by the clock of its file system. Absent in the simulator. */
  readonly modifiedMs?: number
}

/** `read` and `update` need an existing file. `create` creates a missing file and keeps an existing one. */
export type OpenMode = 'read' | 'update' | 'create'

export interface DiskFile {
  /** Reads up to `length` bytes; fewer only at the end of the file. */
  readAt(position: number, length: number): Promise<Uint8Array>
  /**
   * Writes all bytes or throws. Past the end, the gap reads as zeros.
   * @param hints With `syncsNext`, the file may do the work of the next `sync` in the same step. The caller still calls it.
   */
  writeAt(
    position: number,
    bytes: Uint8Array,
    hints?: { readonly syncsNext: boolean },
  ): Promise<void>
  /** Makes earlier writes durable. */
  sync(): Promise<void>
  /** Sets the length of the file. */
  truncate(sizeBytes: number): Promise<void>
  /** Returns the length of the file. */
  sizeBytes(): Promise<number>
  /** Closes the file. */
  close(): Promise<void>
}

/** The files that a lock may leave in its folder. They hold no data. */
export const lockFileNames: readonly string[] = ['lock', 'lock.db']

/**
 * Takes the lock of a folder. An owner calls it before it reads or repairs a file.
 * @throws {ConfigurationError} the folder has an owner.
 */
export async function lockFolder(disk: Disk, folder: string): Promise<FolderLock> {
  return disk.lock?.(folder) ?? { release: async () => {} }
}

/** Opens something under the lock of its folder. The lock ends if `open` fails, and when `close` has finished. */
export async function openLocked<Opened extends { close(): Promise<void> }>(
  disk: Disk,
  folder: string,
  open: () => Promise<Opened>,
): Promise<Opened> {
  const lock = await lockFolder(disk, folder)
  try {
    const opened = await open()
    return { ...opened, close: () => opened.close().finally(() => lock.release()) }
  } catch (error) {
    await lock.release()
    throw error
  }
}

export function folderInUseError(folder: string): ConfigurationError {
  return new ConfigurationError(
    `the folder ${folder} is already in use by another process, or by another part of this one; stop that one first, or give this one a folder of its own. Do not delete the lock file: the lock ends with its process`,
    { details: { folder } },
  )
}
