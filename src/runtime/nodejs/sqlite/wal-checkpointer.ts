/**
 * Checkpoints SQLite's write-ahead log, which keeps it short. SQLite copies it into the file every
 * 1,000 pages but never makes it smaller; here a log that has outgrown that size is cut back to
 * nothing. One of the usual size stays, because a commit that overwrites it syncs faster than one
 * that makes it grow. A failure loses nothing: the log stays, and the next look tries again.
 * A quiet file also gives its free pages back to the file system (incremental vacuum).
 */
import { statSync } from 'node:fs'
import type { SyncDatabase } from '../../sqlite/sqlite.ts'

export interface WalCheckpointer {
  /** A commit was made. */
  grew(): void
  cutBack(): void
  /** Makes no more checkpoints, nor lets SQLite: a program that replicates the log, such as Litestream, does them. */
  leaveToOthers(): void
  /** For a new connection. */
  configure(connection: SyncDatabase): void
  stop(): void
}

/** Cut back when the file has been quiet this long and the log is larger than this (twice its usual size) … */
const quietMs = 500
const quietBytes = 8_388_608
/** … tried again after twice the time, this often, while a reader elsewhere is in the way; */
const triesMax = 8
/** … and between two commits when it is larger than this, looked at every so many commits. */
const largeBytes = 67_108_864
const commitsBetweenLooks = 128
/** So many free pages (8 MB) stay for the next writes. The rest goes in steps, between which others can write. */
const sparePages = 2_048
const stepPages = 1_024
const stepPauseMs = 50

export function walCheckpointer(path: string, database: () => SyncDatabase): WalCheckpointer {
  let quiet: NodeJS.Timeout | undefined
  let commits = 0
  let isExternal = false

  function configure(connection: SyncDatabase): void {
    if (isExternal) connection.exec('PRAGMA wal_autocheckpoint = 0')
  }

  function cutBack(): boolean {
    if (isExternal) return true
    try {
      // A reader of another process keeps it from finishing; it does not wait for one.
      const [row] = database().prepare('PRAGMA wal_checkpoint(TRUNCATE)').run([]).rows
      return Number(row?.busy) === 0
    } catch {
      return false // busy or no space: the log stays as it is, and everything is still in it
    }
  }

  const freePages = (): number =>
    Number(database().prepare('PRAGMA freelist_count').run([]).rows[0]?.freelist_count)

  /** @returns whether pages were given back. */
  function shrink(): boolean {
    try {
      const before = freePages()
      if (before <= sparePages) return false
      database().exec(`PRAGMA incremental_vacuum(${stepPages})`)
      return freePages() < before
    } catch {
      return false // busy or no space: the next quiet moment tries again
    }
  }

  function waitForQuiet(delayMs: number, triesLeft: number): void {
    quiet = setTimeout(() => {
      quiet = undefined
      if (shrink()) {
        cutBack()
        waitForQuiet(stepPauseMs, triesLeft)
        return
      }
      if (sizeBytes() <= quietBytes || cutBack() || triesLeft === 0) return
      waitForQuiet(delayMs * 2, triesLeft - 1)
    }, delayMs)
  }

  const sizeBytes = (): number => statSync(`${path}-wal`, { throwIfNoEntry: false })?.size ?? 0

  return {
    grew() {
      commits++
      if (commits % commitsBetweenLooks === 0 && sizeBytes() > largeBytes) cutBack()
      if (quiet) quiet.refresh()
      else waitForQuiet(quietMs, triesMax)
    },
    configure,
    leaveToOthers() {
      isExternal = true
      configure(database())
    },
    cutBack: () => void cutBack(),
    stop: () => clearTimeout(quiet),
  }
}
