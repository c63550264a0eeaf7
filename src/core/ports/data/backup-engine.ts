/**
 * The port for point-in-time recovery. A database provides a base backup and the write-ahead log from before that backup
 * began, and can be restored from the two. Only the engine interprets the bytes.
 *
 * Times are whole milliseconds since 1970, by the clock of the database's machine.
 */
import type { Runtime } from '../../runtime/runtime.ts'

/** Base backups and logs travel in pieces of about this size, so memory does not grow with the database. */
export const pieceBytes: number = 4 * 2 ** 20

/** Implemented by `sqlite()`, `postgres()` and `replication()`. */
export interface BackupSource {
  /** Does not connect: a restore must work when the database is gone. */
  backupEngine(context: BackupContext): Promise<BackupEngine>
}

export interface BackupContext {
  readonly runtime: Runtime
  /** Distinguishes this backup from others of the same database. */
  readonly id: string
  readonly scratchFolder: string | undefined
  /** Unlogged tables that need no warning. */
  readonly unloggedTables: readonly string[]
  /** Called if the server would retain its log for this backup without a limit. */
  unbounded(setting: string): void
  /** Called with the other unlogged tables, at the start and for each generation. */
  onUnlogged?(tables: readonly string[]): void
  /** Set by a failover manager. It throws unless this server was still the elected primary at the time of the call. */
  requireElected?(): Promise<void>
}

export interface BackupEngine {
  readonly name: string
  /** Throws an `invalid` error that names what cannot be backed up faithfully. */
  check(): Promise<void>
  /**
   * Throws if commits may be going to another server. `LogFollower.read` makes the same check before it advances `untilMs`.
   * @throws {UnavailableError} with `details.isFormerPrimary` if the source leads to a standby or a fenced server.
   */
  requirePrimary?(): Promise<void>
  /** Returns the current identity of the database. */
  identify(): Promise<SourceIdentity>
  /** The identity in a position of the log. After a failover it differs from that of the base backup. */
  identityAt(position: string): SourceIdentity | undefined
  /**
   * Distinguishes databases with the same identity, such as servers from one machine image.
   * @returns `feeds` if this one retains its log for the generation, `behind` if it is a stale copy of the one that does,
   * `deposed` if it fed an earlier generation and the position is that of a server promoted or restored since,
   * `succeeds` if it was promoted with all of the log up to the position, `forked` if it was promoted without, and otherwise `apart`.
   */
  relationTo?(generation: number, position: string): Promise<SourceRelation>
  /** The configured addresses at which the source is looked for. A copy elsewhere shares none of them. */
  addresses?(): Promise<readonly string[]>
  /** Whether `original`, which has the same id, still exists beside this database, and this one was not created by a restore. */
  isCopyOf?(original: SourceIdentity): Promise<boolean>
  /** Starts retaining the log for a new generation. */
  begin(generation: number): Promise<LogFollower>
  /**
   * Also continues on a server that `succeeds` the position.
   * @returns `undefined` if the database no longer has the log after `position`.
   */
  resume(generation: number, position: string): Promise<LogFollower | undefined>
  /** Stops retaining the log for this generation. Idempotent. */
  release(generation: number): Promise<void>
  /**
   * Restores atomically, and never over existing data. Without a path it restores into the engine's own database.
   * @returns the time reached. Every commit that had returned before it is present, and none from `atMs` on.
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

export type SourceRelation = 'feeds' | 'behind' | 'deposed' | 'succeeds' | 'forked' | 'apart'

export interface SourceIdentity {
  /** Unchanged by failovers and restores, so a physical copy has the same id. */
  readonly id: string
  /** Tells a database from its copies. It also changes with a failover or a restore. */
  readonly branch: string
  /** Set if the database is a file. */
  readonly path?: string
}

/** Waits until the archive covers `atMs`. The default is a time after all commits that have returned. */
export type ArchivedMoment = (atMs?: number) => Promise<Recovery>

/** How much of a restore was compared with the live database and found equal. */
export interface Comparison {
  readonly tables: number
  readonly rows: number
  /** Tables that were compared in part or not at all: they changed meanwhile, or may not be read. */
  readonly incomplete: readonly string[]
}

export interface LogFollower {
  /** Copies the database while it is written to, and while `read` is called. */
  copyBase(write: (piece: Uint8Array) => Promise<void>, signal: AbortSignal): Promise<BaseBackup>
  /**
   * Reads the next piece, also on an idle database. Calls must not overlap.
   * @throws {CorruptDataError} a part of the log is lost, so this generation cannot continue.
   * @throws {UnavailableError} with `details.hasMoved`, if the source now leads to a successor, on which `resume` may continue.
   */
  read(): Promise<LogPiece>
  /** The archive has the log up to here, so the database may reuse it. */
  confirm(position: string): Promise<void>
  /** Stops following the log. */
  close(): Promise<void>
}

export interface BaseBackup {
  /** The earliest moment that can be restored from it. */
  readonly sinceMs: number
  /** What the engine must know for a restore. `isBounded` is `'true'` if the server limits the log that it retains. */
  readonly facts: Readonly<Record<string, string>>
}

export interface LogPiece {
  readonly bytes: Uint8Array
  /** Where the next piece begins. */
  readonly position: string
  /** The latest time that can be restored with this piece, or 0 if it has not advanced. */
  readonly untilMs: number
  /** The log is read in rounds, each up to the time of its first piece. `true` if this round has more pieces. */
  readonly hasMore: boolean
}

export interface Recovery {
  readonly facts: BaseBackup['facts']
  readonly base: AsyncIterable<Uint8Array>
  /** Ends with the first piece that reaches `atMs`. */
  readonly log: AsyncIterable<Uint8Array>
  readonly atMs: number
  readonly signal: AbortSignal
  /** A restore calls it with the tables that came back empty because their rows are not logged. */
  onUnlogged?(tables: readonly string[]): void
  /** A restore calls it with the configuration files that the backup lacked, and that it replaced with minimal ones. */
  onConfigMissing?(files: readonly string[]): void
  /** A restore calls it before the copy appears, for each set of Holdfast's tables. Without it the copy is exact. */
  readonly finish?: ((tables: RestoredTables) => Promise<void>) | undefined
}

/** The tables of Holdfast in one schema of a restored copy, which nothing else uses yet. */
export interface RestoredTables {
  readonly dialect: 'sqlite' | 'postgres'
  /** Whether this table is among them. */
  has(table: string): Promise<boolean>
  /** Runs and commits one statement. */
  run(sql: string): Promise<void>
  /** Does nothing if the table of records is not among them. */
  skipCounters(skip: CounterSkip): Promise<void>
}

/** An addition to every record of a space, in every namespace. */
export interface CounterSkip {
  readonly space: string
  /** This record is created where it is missing. */
  readonly key: string
  readonly by: number
  /** It is included even if it has no records. */
  readonly namespace: string
}
