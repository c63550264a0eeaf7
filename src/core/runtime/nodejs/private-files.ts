/**
 * Every file and folder that Holdfast creates is private to its owner, whatever the umask. One that exists keeps its mode.
 */
import { appendFileSync, chmodSync, existsSync, mkdirSync, statSync, writeFileSync } from 'node:fs'
import { fileMode, folderMode } from '../disk.ts'

/** Also creates its parents. */
export function makePrivateFolder(path: string): void {
  mkdirSync(path, { recursive: true, mode: folderMode })
  restrictDefaultFolder(path)
}

export function writePrivateFile(path: string, content: string | Uint8Array): void {
  writeFileSync(path, content, { mode: fileMode })
}

export function appendPrivateFile(path: string, content: string): void {
  appendFileSync(path, content, { mode: fileMode })
}

/**
 * Creates an empty file for a library that would use the umask. It does not open an existing file, because closing it would
 * release the locks that this process holds on it.
 */
export function createPrivateFile(path: string): void {
  if (!existsSync(path)) appendPrivateFile(path, '')
}

/** What the usual umasks, 022 and 002, give a folder. The group's write access may be in use, so it stays. */
const restrictedModes = new Map([
  [0o755, folderMode],
  [0o775, 0o770],
])

/**
 * Releases up to 0.6 created `.holdfast` and its files for all to read. If `path` is in such a folder, this closes the folder,
 * which protects all its files. Any other mode is the user's choice.
 */
export function restrictDefaultFolder(path: string): void {
  const folder = /^(?:.*\/)?\.holdfast(?=\/|$)/.exec(path)?.[0]
  if (folder === undefined) return
  const { mode, uid } = statSync(folder)
  const restricted = restrictedModes.get(mode & 0o7777)
  if (restricted === undefined || uid !== process.geteuid?.()) return
  try {
    chmodSync(folder, restricted)
  } catch {
    // A read-only mount, or a file system without modes. The store works as before.
  }
}
