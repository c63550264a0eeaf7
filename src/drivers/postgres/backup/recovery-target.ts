/**
 * Finds where a recovery must stop. With `recovery_target_time`, Postgres replays everything up to the first commit after the
 * target time. That includes what cannot be rolled back, such as the files that `DROP DATABASE` removes before it commits. The
 * target is therefore an LSN: that of the last transaction that ended before the target time.
 */
import { readdir, readFile, symlink } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { createInterface } from 'node:readline'
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { CorruptDataError } from '../../../core/errors/errors.ts'
import type { Recovery } from '../../../core/ports/data/backup-engine.ts'
import { inScratchFolder } from '../../shared/backup/file-system.ts'
import { startProgram } from './programs.ts'
import { parseLsn } from './timelines.ts'

export interface RecoveryTarget {
  readonly recovery_target_lsn: string
  readonly recovery_target_inclusive: boolean
  readonly recovery_target_timeline: number
}

interface ScanResult {
  /** The end time of the first transaction that was read. */
  readonly firstMs: number
  readonly lastLsn: string | undefined
}

/** A commit gets its timestamp before its LSN, so the two orders differ slightly. */
const reorderedMaxMs = 10_000
const recordPattern =
  /^rmgr: Transaction .*? lsn: (\w+\/\w+), prev \S+ desc: (COMMIT|ABORT|PREPARE)(.*)/
const timePattern = /(\d{4}-\d\d-\d\d) (\d\d:\d\d:\d\d\.\d{3})\d* (?:UTC|GMT)/

/** @param data an unpacked base backup, with its log in `pg_wal`. */
export async function findRecoveryTarget(
  programs: string,
  data: string,
  recovery: Recovery,
): Promise<RecoveryTarget> {
  const folder = join(data, 'pg_wal')
  const files = (await readdir(folder)).filter((name) => /^[0-9A-F]{24}$/.test(name)).sort()
  const timeline = files.at(-1)?.slice(0, 8) ?? ''
  // pg_waldump reads one timeline, and a record can span the files of two. Of a segment that has two, the later file counts.
  const links = new Map(files.map((file) => [timeline + file.slice(8), file]))
  return inScratchFolder(dirname(data), async (linked) => {
    for (const [name, file] of links) await symlink(join(folder, file), join(linked, name))
    const log = { folder: linked, files: [...links.keys()] }
    return {
      ...(await findTargetLsn(programs, data, log, recovery)),
      recovery_target_timeline: Number.parseInt(timeline, 16),
    }
  })
}

async function findTargetLsn(
  programs: string,
  data: string,
  { folder, files }: { readonly folder: string; readonly files: readonly string[] },
  recovery: Recovery,
): Promise<Omit<RecoveryTarget, 'recovery_target_timeline'>> {
  const manifest = await readFile(join(data, 'backup_manifest'), 'latin1')
  const baseEnd = /"End-LSN": "(\w+\/\w+)"/.exec(
    manifest.slice(manifest.lastIndexOf('"WAL-Ranges"')),
  )?.[1]
  if (baseEnd === undefined)
    throw new CorruptDataError('the base backup does not say where its log ends')
  // The target is near the end and a day of WAL is long, so the scan starts with the last files.
  for (let count = 4; ; count *= 4) {
    const isAll = count >= files.length
    const scanned = await scan(programs, folder, files.slice(-count), recovery).catch((error) => {
      // A large transaction may fill these files, in which case the commit is in an earlier one.
      if (isAll || !(error instanceof CorruptDataError)) throw error
    })
    // Read more files, unless these begin well before the target.
    if (!scanned || (!isAll && scanned.firstMs > recovery.atMs - reorderedMaxMs)) continue
    const { lastLsn = baseEnd } = scanned
    const isAfterBase = scanned.lastLsn !== undefined && parseLsn(lastLsn) >= parseLsn(baseEnd)
    return {
      recovery_target_lsn: isAfterBase ? lastLsn : baseEnd,
      recovery_target_inclusive: isAfterBase,
    }
  }
}

/**
 * Reads the transaction records of `files` until one ended at or after `atMs`, and returns the LSN of the record before
 * it. Throws `CorruptDataError` if the log ends first.
 */
async function scan(
  programs: string,
  folder: string,
  files: readonly string[],
  { atMs, signal }: Recovery,
): Promise<ScanResult> {
  const args = ['--rmgr=Transaction', `--path=${folder}`, files[0] ?? '', files.at(-1) ?? '']
  const { child, ended } = startProgram(join(programs, 'pg_waldump'), args, {
    env: { TZ: 'UTC' },
    signal,
  })
  let firstMs = Infinity
  let lastLsn: string | undefined
  try {
    for await (const line of createInterface({ input: child.stdout })) {
      const [, lsn, kind, rest = ''] = recordPattern.exec(line) ?? []
      if (lsn === undefined) continue
      const [, day, clock] = timePattern.exec(rest) ?? []
      const endedMs = Date.parse(`${day}T${clock}Z`)
      const isPrepare = kind === 'PREPARE'
      if (!isPrepare && firstMs === Infinity) firstMs = endedMs
      // A record without a time gives NaN, and counts as earlier. A PREPARE ends no transaction, so it never stops the
      // scan.
      if (!(endedMs >= atMs)) lastLsn = lsn
      else if (!isPrepare) return { firstMs, lastLsn }
    }
    signal.throwIfAborted()
    const cause = await ended.catch((error: unknown) => error)
    const reason = cause === undefined ? '' : `: ${errorMessage(cause)}`
    throw new CorruptDataError(`the log ends before ${new Date(atMs).toISOString()}${reason}`, {
      cause,
    })
  } finally {
    child.kill()
    child.stdout.resume()
  }
}
