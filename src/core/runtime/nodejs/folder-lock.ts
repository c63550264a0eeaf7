/**
 * `Disk.lock` on Node.js: a kernel lock on the empty file `lock` of the folder. It belongs to the open file, so it also keeps
 * out this process, does not depend on pids, paths or namespaces, and ends with the process. The file is never removed: an
 * owner that waits would then lock a file that has no name.
 *
 * Node has no call for it. macOS, the BSDs and Windows lock a file as they open it. On Linux the program `flock` locks a
 * descriptor that it inherits, and the lock stays when the program exits. An image without that program uses an exclusive
 * SQLite transaction on `lock.db`.
 */

import { constants } from 'node:fs'
import { type FileHandle, lstat, open, stat } from 'node:fs/promises'
import { dirname } from 'node:path'
import { errorMessage } from '../../errors/describe-error.ts'
import { type FolderLock, fileMode, folderInUseError, lockFileNames } from '../disk.ts'
import { createPrivateFile } from './private-files.ts'

type Attempt = FolderLock | 'in-use' | { readonly unsupported: string }

/** `O_EXLOCK`, or libuv's `UV_FS_O_EXLOCK`. */
const lockFlags: Readonly<Record<string, number>> = {
  darwin: 0x20,
  freebsd: 0x20,
  netbsd: 0x20,
  openbsd: 0x20,
  win32: 0x1000_0000,
}
/** The kernel frees the memory of a killed process before it closes its files. */
const retryDelaysMs = [20, 80, 200, 400, 800, 1_000]
/** The garbage collector would close the file of a lock that its owner has dropped. */
const lockedFiles = new Set<FileHandle>()

export async function lockExistingFolder(folder: string): Promise<FolderLock> {
  let attempt = await tryLock(folder)
  for (const delayMs of retryDelaysMs) {
    if (attempt !== 'in-use') break
    await new Promise((resolve) => setTimeout(resolve, delayMs))
    attempt = await tryLock(folder)
  }
  if (attempt === 'in-use') throw folderInUseError(folder)
  if ('release' in attempt) return attempt
  process.emitWarning(
    `the folder ${folder} cannot be locked, so a second process on it would corrupt it (${attempt.unsupported}). Use a file system that has locks`,
    { type: 'HoldfastWarning', code: 'HOLDFAST_FOLDER_NOT_LOCKED' },
  )
  return { release: async () => {} }
}

async function tryLock(folder: string): Promise<Attempt> {
  const [path, database] = lockFileNames.map((name) => `${folder}/${name}`) as [string, string]
  const first = await lockFile(path)
  if (first === 'in-use') return first
  if ('unsupported' in first) {
    const second = await lockDatabase(database)
    if (second === 'in-use' || 'release' in second) return second
    return { unsupported: `${first.unsupported}; ${second.unsupported}` }
  }
  // A process without `flock` may have the folder, and the two kinds of lock do not see each other.
  if (!(await stat(database).catch(() => undefined))) return first
  const second = await lockDatabase(database)
  if (second === 'in-use') return first.release().then(() => second)
  if ('unsupported' in second) return first
  return { release: () => second.release().then(first.release) }
}

async function lockFile(path: string): Promise<Attempt> {
  const flag = lockFlags[process.platform]
  let file: FileHandle
  try {
    file = await openLockFile(path, flag === undefined ? 0 : flag | constants.O_NONBLOCK)
  } catch (error) {
    const { code = '' } = error as NodeJS.ErrnoException
    if (code === 'EAGAIN' || code === 'EBUSY') return 'in-use'
    if (code === 'ENOTSUP' || code === 'EROFS') return { unsupported: code }
    throw error
  }
  lockedFiles.add(file)
  await giveToFolderOwner(path, file)
  const lock = {
    async release() {
      if (lockedFiles.delete(file)) await file.close().catch(() => {})
    },
  }
  const result = flag === undefined ? await flockAndVerify(path, file) : 'locked'
  if (result === 'locked') return lock
  await lock.release()
  return result
}

/** A file of another user, or on a read-only mount, can still be locked. NFS needs it open for writing. */
function openLockFile(path: string, flags: number): Promise<FileHandle> {
  return open(path, constants.O_RDWR | constants.O_CREAT | flags, fileMode).catch((error) => {
    if (error.code !== 'EACCES' && error.code !== 'EROFS') throw error
    return open(path, constants.O_RDONLY | flags).catch((second) => {
      throw second.code === 'ENOENT' ? error : second
    })
  })
}

/** The file stays after a command that root has run, and the folder's owner must still be able to open it. */
async function giveToFolderOwner(path: string, file: FileHandle): Promise<void> {
  if (process.geteuid?.() !== 0) return
  const { uid, gid } = await stat(dirname(path))
  const own = await lstat(path)
  // The folder's owner could have put a link to any other file there.
  if (!own.isFile() || own.nlink > 1 || own.uid === uid || own.ino !== (await file.stat()).ino)
    return
  await file.chown(uid, gid).catch(() => {}) // a read-only mount, or NFS that maps root to nobody
}

type FlockResult = 'locked' | Exclude<Attempt, FolderLock>

/** Some file systems and runtimes accept the lock and do not keep it, so a second lock must fail. */
async function flockAndVerify(path: string, file: FileHandle): Promise<FlockResult> {
  try {
    if (!(await flock(file))) return 'in-use'
    const other = await openLockFile(path, 0)
    const isIgnored = await flock(other).finally(() => other.close())
    return isIgnored ? { unsupported: 'flock has no effect' } : 'locked'
  } catch (error) {
    return { unsupported: errorMessage(error) }
  }
}

/** util-linux and BusyBox exit with 1 and print nothing if the file is locked. */
function flock(file: FileHandle): Promise<boolean> {
  const { spawn } = process.getBuiltinModule('node:child_process')
  return new Promise((resolve, reject) => {
    const env = { PATH: `/usr/bin:/bin:${process.env.PATH ?? ''}`.replace(/:$/, '') }
    const child = spawn('flock', ['-n', '0'], { stdio: [file.fd, 'ignore', 'pipe'], env })
    let output = ''
    child.stderr?.on('data', (text) => {
      output += text
    })
    child.on('error', reject).on('close', (code, signal) => {
      if (code === 0 || (code === 1 && output === '')) resolve(code === 0)
      else reject(new Error(output.trim() || `flock ended with ${code ?? signal}`))
    })
  })
}

/** SQLite's calls block, so they get a thread. Any version will do, because nothing is written. */
const databaseLockProgram = `
const { parentPort, workerData: path } = process.getBuiltinModule('node:worker_threads')
const database = new (process.getBuiltinModule('node:sqlite').DatabaseSync)(path)
try { database.exec('PRAGMA journal_mode = MEMORY; BEGIN EXCLUSIVE') }
catch (error) { database.close(); throw error }
parentPort.once('message', () => database.close())
parentPort.postMessage('locked')`

function lockDatabase(path: string): Promise<Attempt> {
  const { Worker } = process.getBuiltinModule('node:worker_threads')
  return new Promise<Attempt>((resolve, reject) => {
    createPrivateFile(path)
    const worker = new Worker(databaseLockProgram, {
      eval: true,
      execArgv: [],
      workerData: path,
    })
    const exited = new Promise<void>((done) => worker.once('exit', () => done()))
    worker.on('error', reject).once('message', () => {
      worker.unref()
      resolve({
        release() {
          worker.ref()
          worker.postMessage('release')
          return exited
        },
      })
    })
  }).catch((error: unknown) => {
    const message = errorMessage(error)
    return message.includes('database is locked') ? 'in-use' : { unsupported: message }
  })
}
