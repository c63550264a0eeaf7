/**
 * Restores an SQLite file. It writes the base backup, and then the pages of each sample before the target time.
 */

import { existsSync } from 'node:fs'
import { link, open } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import {
  CorruptDataError,
  InvalidArgumentError,
  UnavailableError,
} from '../../../core/errors/errors.ts'
import type { Recovery } from '../../../core/ports/data/backup-engine.ts'
import { fileMode } from '../../../core/runtime/disk.ts'
import { inScratchFolder, syncFolder } from '../../shared/backup/file-system.ts'
import { decodeRecords } from './page-log.ts'

/** Samples are normally 10 ms apart. After a stall this long, the previous sample no longer stands in for the target time. */
const sampleGapMaxMs = 5_000

function sampleGapError(afterMs: number, beforeMs: number): Error {
  const [after, before] = [afterMs, beforeMs].map((ms) => new Date(ms).toISOString())
  return new CorruptDataError(
    `the backup has a gap after ${after} and before ${before}: its process stalled, so the commits between have no times`,
    { details: { after, before } },
  )
}

/**
 * The file appears atomically.
 * @returns the time that the restore reached.
 */
export async function restoreFile(
  recovery: Recovery,
  path: string,
  finish?: (staged: string) => Promise<void>,
): Promise<number> {
  // SQLite would apply an old log to the new file.
  const existing = ['', '-wal', '-journal'].map((suffix) => path + suffix).find(existsSync)
  if (existing !== undefined) {
    throw new InvalidArgumentError(`"${existing}" exists; expected a new file to restore into`)
  }
  return inScratchFolder(dirname(path), async (folder) => {
    const staged = join(folder, 'restored.db')
    const reachedMs = await replay(recovery, staged)
    await finish?.(staged)
    await link(staged, path)
    await syncFolder(dirname(path))
    return reachedMs
  })
}

async function replay({ base, log, atMs }: Recovery, path: string): Promise<number> {
  const file = await open(path, 'wx', fileMode)
  let sizeBytes: number | undefined
  let reachedMs = 0
  try {
    for await (const chunk of base) await file.writeFile(chunk)
    for await (const chunk of log) {
      const latest = new Map<number, Uint8Array>()
      for (const { afterMs, seenMs, pageBytes, databasePages, pages } of decodeRecords(chunk)) {
        reachedMs = Math.min(afterMs, atMs)
        if (seenMs >= atMs) {
          if (databasePages > 0 && atMs - afterMs > sampleGapMaxMs)
            throw sampleGapError(afterMs, seenMs + 1)
          break
        }
        for (const [number, page] of pages) latest.set((number - 1) * pageBytes, page)
        if (databasePages > 0) sizeBytes = databasePages * pageBytes
      }
      const writes = [...latest].map(async ([position, page]) => {
        const { bytesWritten } = await file.write(page, 0, page.length, position)
        if (bytesWritten < page.length) throw new UnavailableError(`no space for "${path}"`)
      })
      await Promise.all(writes)
    }
    if (sizeBytes !== undefined) await file.truncate(sizeBytes)
    await file.sync()
    return reachedMs
  } finally {
    await file.close()
  }
}
