/**
 * Compares a restore with the live SQLite file. Writers are blocked for a few WAL samples, so that a snapshot of the file and
 * a point in the archive hold the same state.
 */
import { join } from 'node:path'
import { CorruptDataError, UnavailableError } from '../../../core/errors/errors.ts'
import type { ArchivedMoment, BackupEngine } from '../../../core/ports/data/backup-engine.ts'
import { inScratchFolder } from '../../shared/backup/file-system.ts'
import { withReader } from './reader-process.ts'
import { restoreFile } from './restore.ts'

/** How long writers are blocked. If no sample fell within a pause, the next longer one is tried. */
const pausesMs = [50, 250, 1_000]

export async function compareFile(
  path: string,
  scratchFolder: string,
  archived: ArchivedMoment,
  signal: AbortSignal,
): ReturnType<BackupEngine['compare']> {
  for (const pauseMs of pausesMs) {
    const live = await withReader(path, signal, async (call) => ({
      ...(await call('snapshot', pauseMs)),
      tables: await call('digests'),
    }))
    const recovery = await archived(live.untilMs)
    const restored = await inScratchFolder(scratchFolder, async (folder) => {
      const copy = join(folder, 'drill.db')
      const reachedMs = await restoreFile(recovery, copy)
      if (reachedMs < live.fromMs) return undefined
      return withReader(copy, signal, async (call) => {
        await call('checkIntegrity')
        return { reachedMs, tables: await call('digests') }
      })
    })
    if (restored === undefined) continue
    const differing = [...new Set([...live.tables.keys(), ...restored.tables.keys()])].filter(
      (name) => live.tables.get(name)?.digest !== restored.tables.get(name)?.digest,
    )
    if (differing.length > 0) {
      const message = `the restored database differs from "${path}" in ${differing.slice(0, 20).join(', ')}`
      throw new CorruptDataError(message, { details: { tables: differing } })
    }
    const counts = [...live.tables].flatMap(([name, { rows }]) =>
      name.startsWith('sqlite_') ? [] : rows,
    )
    const rows = counts.reduce((sum, count) => sum + count, 0)
    return { reachedMs: restored.reachedMs, tables: counts.length, rows, incomplete: [] }
  }
  throw new UnavailableError(
    `the backup took no sample of "${path}" for ${pausesMs.at(-1)} ms; verify again`,
  )
}
