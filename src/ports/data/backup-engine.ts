/**
 * BackupEngine is what point-in-time recovery asks of a database: a base backup, the write-ahead log from before its
 * beginning, and a restore from both. Only the engine understands the bytes.
 *
 * Moments are whole milliseconds since 1970, by the clock of the database's machine.
 */
import type { Runtime } from '../../runtime/runtime.ts'

/** Base backups and logs travel in pieces of about this size, so memory does not grow with the database. */
export const pieceBytes: number = 4 * 2 ** 20

/** What `sqlite()` and `postgres()` give. */
export interface BackupSource {
  /** Does not connect: a restore must work when the database is gone. */
  backupEngine(context: BackupContext): Promise<BackupEngine>
}

export interface BackupContext {
  readonly runtime: Runtime
  /** Tells this backup from others of the same database. */
  readonly id: string
  readonly scratchFolder: string | undefined
  /** Tables whose rows may be missing after a restore. */
  readonly unloggedTables: readonly string[]
  /** Told when the server would keep its log for this backup without a limit. */
  unbounded(setting: string): void
}

export interface BackupEngine {
  readonly name: string
  /** Throws an `invalid` error that names what cannot be backed up faithfully. */
  check(): Promise<void>
  /** Which database this is now. */
  identify(): Promise<SourceIdentity>
  /** The identity in a position of the log, for archives whose manifests have none. */
  identityAt(position: string): SourceIdentity | undefined
  /**
   * Tells apart databases of one identity, as servers from one machine image are. `feeds`: it keeps its log for this
   * generation. `behind`: it has never reached the position. `apart`: neither.
   */
  relationTo?(generation: number, position: string): Promise<'feeds' | 'behind' | 'apart'>
  /** Whether that database, which has the id of this one, still exists beside it, and no restore has made this one. */
  isCopyOf?(original: SourceIdentity): Promise<boolean>
  /** Keeps the log from now on, for a new generation. */
  begin(generation: number): Promise<LogFollower>
  /** @returns `undefined` if the database no longer has the log behind `position`. */
  resume(generation: number, position: string): Promise<LogFollower | undefined>
  /** Keeps no more log for this generation. Safe to repeat. */
  release(generation: number): Promise<void>
  /**
   * All or nothing, and never over existing data. Without a path, into the engine's own database.
   * @returns the moment reached: each commit that had returned before it is there, and none from `atMs` on.
   */
  restore(recovery: Recovery, path: string | undefined): Promise<number>
  /** Restores into a scratch folder, has the database read everything, and deletes it. */
  drill(recovery: Recovery): Promise<number>
  /**
   * A drill of the present moment, which also compares the restored rows with those of the database.
   * @throws {CorruptDataError} they differ.
   */
  compare(
    archived: ArchivedMoment,
    signal: AbortSignal,
  ): Promise<Comparison & { readonly reachedMs: number }>
}

export interface SourceIdentity {
  /** Stays through failovers and restores, so a physical copy has it too. */
  readonly id: string
  /** Tells a database from its copies. It also changes with a failover or a restore. */
  readonly branch: string
  /** Of a database that is a file. */
  readonly path?: string
}

/** Waits until the archive has this moment. Default: one after all commits that have returned. */
export type ArchivedMoment = (atMs?: number) => Promise<Recovery>

/** What a restore and the live database were found to agree in. */
export interface Comparison {
  readonly tables: number
  readonly rows: number
  /** Tables that were compared in part or not at all: they changed meanwhile, or may not be read. */
  readonly incomplete: readonly string[]
}

export interface LogFollower {
  /** Copies the database while it is written to. */
  copyBase(write: (piece: Uint8Array) => Promise<void>, signal: AbortSignal): Promise<BaseBackup>
  /**
   * The next piece; on an idle database, too. One call at a time.
   * @throws {CorruptDataError} a part of the log is lost, so this generation cannot go on.
   */
  read(): Promise<LogPiece>
  /** The archive has the log up to here, so the database may reuse it. */
  confirm(position: string): Promise<void>
  close(): Promise<void>
}

export interface BaseBackup {
  /** The earliest moment that can be restored from it. */
  readonly sinceMs: number
  /** What the engine must know for a restore. */
  readonly facts: Readonly<Record<string, string>>
}

export interface LogPiece {
  readonly bytes: Uint8Array
  /** Where the next piece begins. */
  readonly position: string
  /** With this piece, the log is enough to restore this moment. 0: no later one than before. */
  readonly untilMs: number
  /** The log is read in rounds, each up to the moment of its first piece. This round has more. */
  readonly hasMore: boolean
}

export interface Recovery {
  readonly facts: BaseBackup['facts']
  readonly base: AsyncIterable<Uint8Array>
  /** Ends with the first piece that reaches `atMs`. */
  readonly log: AsyncIterable<Uint8Array>
  readonly atMs: number
  readonly signal: AbortSignal
}
