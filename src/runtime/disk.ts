/**
 * File access with explicit durability. A write is only in the page cache until `sync` returns, and a new or renamed file is
 * not durable until `syncDirectory` of its folder returns. After a machine crash, unsynced sectors may be missing, torn or
 * reordered.
 *
 * Paths use `/`. An `UnavailableError` (not found, no space, access denied) means that nothing changed. An
 * `OutcomeUnknownError` means that a write or sync failed midway, and any part of it may be on disk. Never retry a failed
 * `sync`, because the kernel may have dropped the pages.
 */
export interface Disk {
  open(path: string, mode: OpenMode): Promise<DiskFile>
  /** Replaces the target atomically. */
  rename(source: string, target: string): Promise<void>
  /** @returns `false` if there was no such file. */
  remove(path: string): Promise<boolean>
  /** Names in the folder, sorted; empty if there is no such folder. */
  list(path: string): Promise<readonly string[]>
  /** Creates the folder and its parents. */
  makeDirectory(path: string): Promise<void>
  syncDirectory(path: string): Promise<void>
  /** Follows links. @returns `undefined` if there is no regular file. */
  stat(path: string): Promise<FileStatus | undefined>
  /**
   * The content of a gzip file in pieces, as far as the file is written. With `isWhole`, a missing end is an error.
   * Absent in the simulator.
   */
  readonly gunzip?: (
    file: Pick<DiskFile, 'readAt'>,
    options?: { readonly isWhole?: boolean },
  ) => AsyncIterableIterator<Uint8Array>
}

export interface FileStatus {
  /** The device and inode. It survives a rename, and a new file can reuse that of a deleted one. */
  readonly id: string
  readonly sizeBytes: number
  /** Changes when the file is written. */
  readonly revision: string
}

/** `read` and `update` need an existing file. `create` creates a missing file and keeps an existing one. */
export type OpenMode = 'read' | 'update' | 'create'

export interface DiskFile {
  /** Reads up to `length` bytes; fewer only at the end of the file. */
  readAt(position: number, length: number): Promise<Uint8Array>
  /** Writes all bytes or throws. Past the end, the gap reads as zeros. */
  writeAt(position: number, bytes: Uint8Array): Promise<void>
  sync(): Promise<void>
  truncate(sizeBytes: number): Promise<void>
  sizeBytes(): Promise<number>
  close(): Promise<void>
}
