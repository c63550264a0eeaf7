/**
 * Keeps SQLite's write-ahead log short. SQLite checkpoints it every 1,000 pages but does not shrink it, so an oversized log is
 * truncated here. A log of the usual size is kept, because a commit that overwrites it syncs faster than one that extends it.
 * A failed checkpoint loses nothing and is retried. An idle file also returns its free pages to the file system (incremental
 * vacuum).
 */
import { statSync } from 'node:fs'
import type { SyncDatabase } from '../../sqlite/sqlite.ts'

export interface WalCheckpointer {
  onCommit(): void
  truncate(): void
  /** Also disables SQLite's own checkpoints, for a replicator such as Litestream that makes them itself. */
  disableCheckpoints(): void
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
const commitsPerCheck = 128
/** This many free pages (8 MB) are kept for later writes. The rest are freed in steps, so that others can write in between. */
const sparePages = 2_048
const stepPages = 1_024
const stepPauseMs = 50

export function walCheckpointer(path: string, database: () => SyncDatabase): WalCheckpointer {
  let quietTimer: NodeJS.Timeout | undefined
  let commits = 0
  let isExternal = false

  function configure(connection: SyncDatabase): void {
    if (isExternal) connection.exec('PRAGMA wal_autocheckpoint = 0')
  }

  function truncate(): boolean {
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
    quietTimer = setTimeout(() => {
      quietTimer = undefined
      if (shrink()) {
        truncate()
        waitForQuiet(stepPauseMs, triesLeft)
        return
      }
      if (sizeBytes() <= quietBytes || truncate() || triesLeft === 0) return
      waitForQuiet(delayMs * 2, triesLeft - 1)
    }, delayMs)
  }

  const sizeBytes = (): number => statSync(`${path}-wal`, { throwIfNoEntry: false })?.size ?? 0

  return {
    onCommit() {
      commits++
      if (commits % commitsPerCheck === 0 && sizeBytes() > largeBytes) truncate()
      if (quietTimer) quietTimer.refresh()
      else waitForQuiet(quietMs, triesMax)
    },
    configure,
    disableCheckpoints() {
      isExternal = true
      configure(database())
    },
    truncate: () => void truncate(),
    stop: () => clearTimeout(quietTimer),
  }
}
