/**
 * An object store in a folder, for backups: `to: files('/mnt/backups')`. Each object is a file that only its owner can read.
 */

import { randomUUID } from 'node:crypto'
import { link, mkdir, open, opendir, readFile, rm, rmdir, stat } from 'node:fs/promises'
import { dirname, join, resolve } from 'node:path'
import { ConfigurationError } from '../../core/errors/errors.ts'
import { requireText } from '../../core/options/arguments.ts'
import type { ObjectStorage, ObjectStore } from '../../core/ports/data/object-store.ts'
import { fileMode, folderMode } from '../../core/runtime/disk.ts'
import { codeOf, fileError, syncFolder } from '../shared/backup/file-system.ts'

/**
 * Creates an object store in a local folder, as a target for backups. Only the owner can read its files.
 * @param folder An existing folder on a file system with hard links. Choose another disk than that of the database.
 * @example
 * const target = files('/mnt/backups')
 */
export function files(folder: string): ObjectStorage {
  requireText('folder of files()', folder, 4_096)
  return {
    async objectStore() {
      // To create it would put the backups on the wrong disk whenever the right one is not mounted.
      const stats = await stat(folder).catch(() => undefined)
      if (stats?.isDirectory()) return fileStore(resolve(folder))
      throw new ConfigurationError(`"${folder}" is not a folder; expected an existing folder`)
    },
  }
}

function fileStore(root: string): ObjectStore {
  async function makeFolder(folder: string): Promise<void> {
    if (folder === root || (await stat(folder).catch(() => undefined))) return
    await makeFolder(dirname(folder))
    await mkdir(folder, { mode: folderMode }).catch((cause: unknown) => {
      if (codeOf(cause) !== 'EEXIST') throw cause
    })
    await syncFolder(dirname(folder))
  }

  async function create(path: string, bytes: Uint8Array): Promise<boolean> {
    await makeFolder(dirname(path))
    const partial = `${path}.${randomUUID()}.partial`
    const file = await open(partial, 'wx', fileMode)
    try {
      await file.writeFile(bytes)
      await file.datasync()
      await link(partial, path) // unlike a rename, it never replaces
      return true
    } catch (cause) {
      if (codeOf(cause) === 'EEXIST') return false
      throw cause
    } finally {
      await file.close()
      await rm(partial, { force: true })
      await syncFolder(dirname(path))
    }
  }

  const throwFileError = (cause: unknown): never => {
    throw fileError(cause)
  }
  const ignoreMissing = (cause: unknown): undefined =>
    codeOf(cause) === 'ENOENT' ? undefined : throwFileError(cause)

  return {
    location: root,
    create: (key, bytes) => create(join(root, key), bytes).catch(throwFileError),
    get: (key) => readFile(join(root, key)).catch(ignoreMissing),
    async *list(folder) {
      const entries = await opendir(join(root, folder)).catch(ignoreMissing)
      for await (const { name } of entries ?? []) yield name
    },
    async delete(key) {
      await rm(join(root, key), { force: true }).catch(throwFileError)
      if (key.includes('/')) await rmdir(dirname(join(root, key))).catch(() => {}) // it has other objects
    },
  }
}
