/**
 * Keeps SQLite's write-ahead log short. SQLite checkpoints it every 1,000 pages but does not shrink it, so an oversized log is
 * truncated here. A log of the usual size is kept, because a commit that overwrites it syncs faster than one that extends it.
 * A failed checkpoint loses nothing and is retried. An idle file also returns its free pages to the file system (incremental
 * vacuum).
 */
import { statSync } from 'node:fs'
import type { SyncDatabase } from '../../sqlite/sqlite.ts'

export interface WalCheckpointer {
  grew(): void
  cutBack(): void
  /** Also disables SQLite's own checkpoints, for a replicator such as Litestream that makes them itself. */
  leaveToOthers(): void
  /** Applies that setting to a new connection. */
  configure(connection: SyncDatabase): void
  stop(): void
}

/** The log is truncated when the file has been idle for `quietMs` and the log exceeds `quietBytes`, twice its usual size. */
const quietMs = 500
const quietBytes = 8_388_608
/** While a reader in another process prevents that, it is retried this often, with a doubling delay. */
const triesMax = 8
/** A log above this size is truncated even between two commits. */
const largeBytes = 67_108_864
const commitsBetweenLooks = 128
/** This many free pages (8 MB) are kept for later writes. The rest are freed in steps, so that others can write in between. */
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

  /** @returns whether any pages were freed. */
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
