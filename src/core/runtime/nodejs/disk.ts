/**
 * `Disk` on `node:fs`. Errors say whether the operation was applied. After a failed sync, every later sync of that file fails
 * too, because the kernel may have dropped the pages and would report success.
 */

import { constants } from 'node:fs'
import {
  type FileHandle,
  mkdir,
  open,
  readdir,
  readlink,
  rename,
  stat,
  unlink,
} from 'node:fs/promises'
import {
  InvalidArgumentError,
  isHoldfastError,
  OutcomeUnknownError,
  UnavailableError,
} from '../../errors/errors.ts'
import type { Disk, DiskFile, OpenMode } from '../disk.ts'
import { fileMode, folderMode } from '../disk.ts'
import { writerFinder } from './file-writers.ts'
import { restrictDefaultFolder } from './private-files.ts'

const readLengthMax = 2 ** 30
const linkHopsMax = 8

const flags: Readonly<Record<OpenMode, number>> = {
  read: constants.O_RDONLY,
  update: constants.O_RDWR,
  create: constants.O_RDWR | constants.O_CREAT,
}

/** On macOS `O_DSYNC` does not flush the drive's cache, and other runtimes may ignore the flag. */
const hasSyncedWrites =
  process.platform === 'linux' && !('Bun' in globalThis || 'Deno' in globalThis)

export function nodeDisk(): Disk {
  return {
    open: async (path, mode) =>
      diskFile(path, await withDiskErrors(`open ${path}`, open(path, flags[mode], fileMode))),
    rename: (source, target) => withDiskErrors(`rename ${source}`, rename(source, target)),
    async remove(path) {
      try {
        await unlink(path)
        return true
      } catch (cause) {
        if (codeOf(cause) === 'ENOENT') return false
        throw toDiskError(`remove ${path}`, cause)
      }
    },
    async list(path) {
      try {
        return (await readdir(path)).sort()
      } catch (cause) {
        if (codeOf(cause) === 'ENOENT') return []
        throw toDiskError(`list ${path}`, cause)
      }
    },
    async stat(path) {
      try {
        const status = await stat(path, { bigint: true })
        if (!status.isFile()) return undefined
        const { dev, ino, size, mtimeNs, mtimeMs } = status
        const revision = `${size}@${mtimeNs}`
        return {
          id: `${dev}:${ino}`,
          sizeBytes: Number(size),
          revision,
          modifiedMs: Number(mtimeMs),
        }
      } catch (cause) {
        if (codeOf(cause) === 'ENOENT') return undefined
        throw toDiskError(`stat ${path}`, cause)
      }
    },
    linkTarget,
    hasWriter: writerFinder(),
    gunzip,
    async lock(folder) {
      await withDiskErrors(`make ${folder}`, makeFolder(folder))
      const { lockExistingFolder } = await import('./folder-lock.ts')
      return lockExistingFolder(folder).catch((cause: unknown) => {
        throw isHoldfastError(cause) ? cause : toDiskError(`lock ${folder}`, cause)
      })
    },
    async makeDirectory(path) {
      await withDiskErrors(`make ${path}`, makeFolder(path))
    },
    async syncDirectory(path) {
      // Windows cannot open a folder; its file systems write names in order by themselves.
      if (process.platform === 'win32') return
      const handle = await withDiskErrors(`open ${path}`, open(path, constants.O_RDONLY))
      try {
        await handle.sync().catch((cause: unknown) => {
          throw new OutcomeUnknownError(`the sync of ${path} failed: ${describe(cause)}`, { cause })
        })
      } finally {
        await handle.close()
      }
    },
  }
}

async function makeFolder(path: string): Promise<void> {
  await mkdir(path, { recursive: true, mode: folderMode })
  restrictDefaultFolder(path)
}

async function linkTarget(path: string): Promise<string | undefined> {
  let current = path
  for (let hops = 0; hops < linkHopsMax; hops++) {
    const next = await readlink(current).catch(() => undefined) // no link, or missing
    if (next === undefined) break
    const target = process.platform === 'win32' ? next.replaceAll('\\', '/') : next
    const isAbsolute = /^(?:[A-Za-z]:)?\//.test(target)
    current = isAbsolute ? target : current.slice(0, current.lastIndexOf('/') + 1) + target
  }
  return current === path ? undefined : current
}

async function* gunzip(
  file: Pick<DiskFile, 'readAt'>,
  { isWhole = false } = {},
): AsyncGenerator<Uint8Array> {
  const [zlib, { pipeline }] = await Promise.all([import('node:zlib'), import('node:stream')])
  async function* compressed(): AsyncGenerator<Uint8Array> {
    for (let position = 0; ;) {
      const bytes = await file.readAt(position, 65_536)
      if (bytes.length === 0) return
      position += bytes.length
      yield bytes
    }
  }
  const { Z_FINISH, Z_SYNC_FLUSH } = zlib.constants
  const options = { chunkSize: 262_144, finishFlush: isWhole ? Z_FINISH : Z_SYNC_FLUSH }
  // A failure destroys the last stream, and so reaches the reader.
  yield* pipeline(compressed, zlib.createGunzip(options), () => {})
}

/**
 * An open file. A write that is about to be synced goes through a second descriptor with `O_DSYNC`, which saves a system call
 * and a trip through the thread pool. The `sync` that follows then has nothing to do.
 *
 * `O_DSYNC` covers only its own bytes, so that shortcut is safe only if all earlier changes are durable. Changes are numbered
 * to know that: the file is clean when `syncedChanges` equals `changes`.
 */
function diskFile(path: string, handle: FileHandle): DiskFile {
  let syncFailure: OutcomeUnknownError | undefined
  let closing: Promise<void> | undefined
  /** The descriptor with `O_DSYNC`, opened on first use. */
  let dsyncHandle: Promise<FileHandle | undefined> | undefined
  /** Counts the writes and truncations that have begun. It starts at 1, because an earlier process may have left unsynced ones. */
  let changes = 1
  let changesUnderWay = 0
  /** All changes up to this number are durable. */
  let syncedChanges = 0
  /** A write with `O_DSYNC` has done the work of the next `sync`. */
  let isSyncDone = false

  async function writeAt(
    position: number,
    bytes: Uint8Array,
    hints?: { readonly syncsNext: boolean },
  ): Promise<void> {
    requireRange('position', position, Number.MAX_SAFE_INTEGER)
    const isClean = syncedChanges === changes
    const maySync = hasSyncedWrites && hints?.syncsNext && isClean && !closing
    const change = beginChange()
    try {
      if (maySync) dsyncHandle ??= reopenSyncing(handle)
      const target = maySync ? await dsyncHandle : undefined
      if (target === undefined) return await writeAll(handle, path, position, bytes)
      await writeAll(target, path, position, bytes).catch(failSyncedWrite)
      syncedChanges = change
      isSyncDone = true
    } finally {
      changesUnderWay -= 1
    }
  }

  function beginChange(): number {
    changesUnderWay += 1
    return ++changes
  }

  /** The bytes may be in the page cache although the call failed. Only a full disk leaves the file usable. */
  function failSyncedWrite({ cause }: Error): never {
    const error = new OutcomeUnknownError(
      `the write and sync of ${path} failed: ${describe(cause)}`,
      { cause },
    )
    if (!['ENOSPC', 'EDQUOT'].includes(codeOf(cause))) syncFailure = error
    throw error
  }

  async function readAt(position: number, length: number): Promise<Uint8Array> {
    requireRange('position', position, Number.MAX_SAFE_INTEGER)
    requireRange('length', length, readLengthMax)
    const bytes = new Uint8Array(length)
    let done = 0
    while (done < length) {
      const { bytesRead } = await withDiskErrors(
        `read ${path}`,
        handle.read(bytes, done, length - done, position + done),
      )
      if (bytesRead === 0) break
      done += bytesRead
    }
    return done === length ? bytes : bytes.slice(0, done)
  }

  return {
    readAt,
    writeAt,
    async sync() {
      if (syncFailure) throw syncFailure
      const isDone = isSyncDone && syncedChanges === changes
      isSyncDone = false
      if (isDone) return
      // A change that is still under way may reach the kernel after this sync, so the file does not count as clean then.
      const covered = changesUnderWay === 0 ? changes : 0
      try {
        await handle.datasync()
        syncedChanges = covered
      } catch (cause) {
        syncFailure = new OutcomeUnknownError(`the sync of ${path} failed: ${describe(cause)}`, {
          cause,
        })
        throw syncFailure
      }
    },
    async truncate(sizeBytes) {
      requireRange('sizeBytes', sizeBytes, Number.MAX_SAFE_INTEGER)
      beginChange()
      await withDiskErrors(`truncate ${path}`, handle.truncate(sizeBytes)).finally(() => {
        changesUnderWay -= 1
      })
    },
    async sizeBytes() {
      return (await withDiskErrors(`stat ${path}`, handle.stat())).size
    },
    close() {
      closing ??= Promise.resolve(dsyncHandle)
        .then((second) => second?.close())
        .finally(() => handle.close())
      return closing
    },
  }
}

async function writeAll(
  handle: FileHandle,
  path: string,
  position: number,
  bytes: Uint8Array,
): Promise<void> {
  let done = 0
  while (done < bytes.length) {
    try {
      const { bytesWritten } = await handle.write(bytes, done, bytes.length - done, position + done)
      done += bytesWritten
    } catch (cause) {
      if (done === 0) throw toDiskError(`write ${path}`, cause)
      throw new OutcomeUnknownError(
        `the write of ${path} stopped after ${done} of ${bytes.length} bytes: ${describe(cause)}`,
        { cause },
      )
    }
  }
}

/** By its descriptor, because the file may have been renamed. Without `/proc`, writes and syncs stay separate. */
function reopenSyncing({ fd }: FileHandle): Promise<FileHandle | undefined> {
  return open(`/proc/self/fd/${fd}`, constants.O_WRONLY | constants.O_DSYNC).catch(() => undefined)
}

async function withDiskErrors<Value>(action: string, work: Promise<Value>): Promise<Value> {
  try {
    return await work
  } catch (cause) {
    throw toDiskError(action, cause)
  }
}

/** An I/O error can occur midway, so its outcome is unknown. Other errors occur before any change. */
function toDiskError(action: string, cause: unknown): UnavailableError | OutcomeUnknownError {
  const code = codeOf(cause)
  const message = `could not ${action}: ${describe(cause)}`
  return code === 'EIO'
    ? new OutcomeUnknownError(message, { cause })
    : new UnavailableError(message, { cause, details: { system: code } })
}

function describe(cause: unknown): string {
  const code = codeOf(cause)
  return code === 'ENOSPC' ? 'ENOSPC (the disk is full)' : code
}

function codeOf(cause: unknown): string {
  return String((cause as { readonly code?: unknown } | undefined)?.code ?? cause)
}

function requireRange(subject: string, value: number, max: number): void {
  if (Number.isSafeInteger(value) && value >= 0 && value <= max) return
  throw new InvalidArgumentError(`${subject} is ${value}; expected a whole number from 0 to ${max}`)
}
