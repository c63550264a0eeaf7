/**
 * Physical backup of SQLite: a copy of the file, and the pages of its write-ahead log. The database gains one table,
 * `holdfast_backup_source`, with a random id, because a file has no identity that survives a restore.
 *
 * Unlike Postgres, SQLite keeps no log for an absent reader. Each start of the backup therefore begins a new generation, and
 * the time during which no backup ran cannot be restored.
 */

import { realpath, stat } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { errorMessage } from '../../../core/errors/describe-error.ts'
import {
  ConfigurationError,
  CorruptDataError,
  InvalidArgumentError,
  UnavailableError,
} from '../../../core/errors/errors.ts'
import type {
  ArchivedMoment,
  BackupContext,
  BackupEngine,
  LogFollower,
  Recovery,
} from '../../../core/ports/data/backup-engine.ts'
import { refuseWalResetBug } from '../../../core/runtime/nodejs/sqlite/sqlite-library.ts'
import type { SyncSqlite } from '../../../core/runtime/sqlite/sqlite.ts'
import { fileError, inScratchFolder } from '../../shared/backup/file-system.ts'
import { type CopyConnection, skipCounters } from '../../shared/backup/restored-tables.ts'
import { advanceAllPositions } from '../logs/advance-positions.ts'
import { type ReaderProcess, startReaderProcess, withReader } from './reader-process.ts'
import { restoreFile } from './restore.ts'

/** @param mayCreate if `false`, no table is created, and a file without an id is identified by its path. */
export function sqliteBackup(
  source: string | SyncSqlite,
  context: BackupContext,
  mayCreate = true,
): BackupEngine {
  const { scratchFolder = tmpdir() } = context
  const sourcePath = (): string => (typeof source === 'string' ? source : requireBackupPath(source))
  const realPath = () => realpath(sourcePath()).catch((cause) => Promise.reject(fileError(cause)))
  let cached: { readonly file: string; readonly id: string } | undefined
  return {
    name: 'sqlite',
    async identify() {
      const path = await realPath()
      const { dev, ino, birthtimeNs } = await stat(path, { bigint: true }).catch((cause) =>
        Promise.reject(fileError(cause)),
      )
      // Processes that share a file are on one machine, though perhaps in containers with other paths and host names.
      const branch = `${context.runtime.clock.bootId}/${dev}/${ino}`
      const file = `${branch}/${birthtimeNs}`
      if (cached?.file !== file) {
        const id = await withReader(path, undefined, (call) => call('identify', mayCreate))
        cached = { file, id: `sqlite:${id ?? path}` }
      }
      return { id: cached.id, branch, path }
    },
    async isCopyOf(original) {
      if (original.path === undefined) return false
      const path = await realPath()
      const [current, other] = await Promise.all(
        [path, original.path].map((filePath) =>
          stat(filePath, { bigint: true }).catch(() => undefined),
        ),
      )
      if (!current || !other || !original.branch.endsWith(`/${other.ino}`)) return false
      if (current.dev === other.dev && current.ino === other.ino) return false
      return !(await withReader(path, undefined, (call) => call('isRestored')))
    },
    identityAt: () => undefined,
    compare: async (archived, signal) =>
      compareFile(await realPath(), scratchFolder, archived, signal),
    check: async () => void sourcePath(),
    async begin() {
      const reader = startReaderProcess(await realPath())
      await reader.call('follow', scratchFolder)
      return createLogFollower(reader)
    },
    async resume() {
      cached = undefined // the archiver starts again, perhaps because the content was replaced in place
      return undefined
    },
    release: async () => {},
    async restore(recovery, path) {
      const target = path ?? source
      if (typeof target === 'string')
        return restoreFile(recovery, target, (staged) =>
          withReader(staged, recovery.signal, async (call) => {
            await finishRestore(recovery, call, context.runtime.clock.wallMs())
            await call('markRestored')
          }),
        )
      throw new InvalidArgumentError('into is an open connection; expected the path of a new file')
    },
    drill: (recovery) =>
      inScratchFolder(scratchFolder, async (folder) => {
        const { signal } = recovery
        const path = join(folder, 'drill.db')
        const reachedMs = await restoreFile(recovery, path)
        await withReader(path, signal, (call) => call('checkIntegrity'))
        return reachedMs
      }),
  }
}

function createLogFollower({ call, close }: ReaderProcess): LogFollower {
  return {
    async copyBase(write, signal) {
      for (let position = 0; ;) {
        signal.throwIfAborted()
        const chunk = await call('base', position)
        if (chunk.length === 0) return { sinceMs: (await call('mark')) + 1, facts: {} }
        await write(chunk)
        position += chunk.length
      }
    },
    read: () =>
      call('read').catch((cause: Error) => {
        throw new CorruptDataError(`log archiving cannot continue: ${errorMessage(cause)}`, {
          cause,
        })
      }),
    confirm: async () => {},
    close,
  }
}

/** Returns the file of the user's connection. It throws unless a backup can follow that file correctly and safely. */
function requireBackupPath(connection: SyncSqlite): string {
  const queryValue = (sql: string) =>
    String(Object.values(connection.prepare(sql).all()[0] ?? {})[0])
  const refuse = (reason: string): never => {
    throw new ConfigurationError(`this SQLite database cannot be backed up: ${reason}`)
  }
  const [main, ...others] = connection.prepare('PRAGMA database_list').all()
  if (!main?.file) refuse('it is in memory; expected a file')
  const attached = others.find(({ name }) => name !== 'temp')
  if (attached) refuse(`"${attached.name}" is attached; back up each file by its path`)
  for (const [pragma, expected] of [
    ['journal_mode', 'wal'],
    ['locking_mode', 'normal'],
  ]) {
    const actual = queryValue(`PRAGMA ${pragma}`)
    if (actual !== expected) refuse(`${pragma} is ${actual}; run PRAGMA ${pragma} = ${expected}`)
  }
  if (queryValue('PRAGMA busy_timeout') === '0') {
    refuse(
      'busy_timeout is 0, so a checkpoint would fail your writes; run PRAGMA busy_timeout = 5000',
    )
  }
  refuseWalResetBug(queryValue('SELECT sqlite_version()'))
  return String(main?.file)
}

/** How long writers are blocked. If no sample fell within a pause, the next longer one is tried. */
const pausesMs = [50, 250, 1_000]

/**
 * Compares a restore with the live SQLite file. Writers are blocked for a few WAL samples, so that a snapshot of the file and
 * a point in the archive hold the same state.
 */
async function compareFile(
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

/** Hands the tables of Holdfast in a restored file to a restore, and moves the positions of its topics. */
async function finishRestore(
  { finish }: Recovery,
  call: ReaderProcess['call'],
  nowMs: number,
): Promise<void> {
  if (finish === undefined) return
  const tables = await call('listTables')
  const copy: CopyConnection = {
    has: async (table) => tables.includes(table),
    run: async (sql) => void (await call('query', sql)),
    column: (sql) => call('query', sql),
  }
  await finish({
    ...copy,
    dialect: 'sqlite',
    skipCounters: (skip) => skipCounters(copy, 'holdfast_document', skip),
  })
  if (!tables.includes('holdfast_log_partition')) return
  for (const sql of advanceAllPositions(nowMs)) await copy.run(sql)
}
