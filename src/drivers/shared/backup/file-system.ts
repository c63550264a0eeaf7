/**
 * File system work that backups and restores share: scratch folders, durable names and typed errors.
 */

import { mkdtemp, open, readdir, rm } from 'node:fs/promises'
import { hostname, tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import process from 'node:process'
import { errorMessage } from '../../../core/errors/describe-error.ts'
import {
  isHoldfastError,
  OutcomeUnknownError,
  UnavailableError,
} from '../../../core/errors/errors.ts'

export const codeOf = (cause: unknown): unknown => (cause as { code?: unknown } | null)?.code

/** An I/O error can occur midway, so its outcome is unknown. Other errors occur before any change. */
export function fileError(cause: unknown): Error {
  if (isHoldfastError(cause)) return cause
  const Failure = codeOf(cause) === 'EIO' ? OutcomeUnknownError : UnavailableError
  return new Failure(errorMessage(cause), { cause })
}

export async function syncFolder(path: string): Promise<void> {
  if (process.platform === 'win32') return
  const folder = await open(path, 'r')
  await folder.sync().finally(() => folder.close())
}

/** Runs `work` in a new folder that only its owner can enter. Also removes the folders that dead processes have left. */
export async function inScratchFolder<Result>(
  parent: string | undefined,
  work: (folder: string) => Promise<Result>,
): Promise<Result> {
  const parentPath = resolve(parent ?? tmpdir())
  const prefix = `holdfast-scratch-${hostname().slice(-16)}-`
  const remove = (path: string) => rm(path, { recursive: true, force: true })
  try {
    for (const name of await readdir(parentPath)) {
      const pid = name.startsWith(prefix) && /^(\d+)-\w+$/.exec(name.slice(prefix.length))?.[1]
      if (pid && isDead(Number(pid))) await remove(join(parentPath, name)).catch(() => {}) // it belongs to another user
    }
    const folder = await mkdtemp(join(parentPath, `${prefix}${process.pid}-`))
    return await work(folder).finally(() => remove(folder))
  } catch (cause) {
    throw fileError(cause)
  }
}

function isDead(pid: number): boolean {
  try {
    return !process.kill(pid, 0)
  } catch (cause) {
    return codeOf(cause) === 'ESRCH'
  }
}
