/**
 * Physical backup of Postgres with its own tools: `pg_basebackup`, a replication slot and archive recovery. A backup covers
 * the whole server. A restore produces a data folder, or copies the pool's database into another server with `pg_dump`.
 *
 * A generation is one base backup and the write-ahead log that follows it. Each has a replication slot, which makes the server
 * retain the log until it is archived. A position says how far the archive has the log (see `wal-reader.ts`). `recover` starts
 * a temporary server from a generation, calls a function with it, and stops it. A drill is such a restore whose result is read
 * and then deleted. `BackupEngine` has the contract of each method.
 */

import { Buffer } from 'node:buffer'
import { existsSync } from 'node:fs'
import { rename } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { errorMessage } from '../../../core/errors/describe-error.ts'
import {
  CapabilityMissingError,
  InvalidArgumentError,
  OutcomeUnknownError,
  UnavailableError,
} from '../../../core/errors/errors.ts'
import {
  type BackupContext,
  type BackupEngine,
  type LogFollower,
  pieceBytes,
  type Recovery,
  type SourceIdentity,
} from '../../../core/ports/data/backup-engine.ts'
import { inScratchFolder, syncFolder } from '../../shared/backup/file-system.ts'
import { createPostgresConnection, digest, type PostgresClient } from '../client.ts'
import { type Checksums, compareChecksums, horizonSql, readChecksums } from './comparison.ts'
import { writeDataFile } from './data-folder.ts'
import { findRelation, restoreIdFile } from './lineage.ts'
import {
  listUnlogged,
  type QueryColumn,
  refuseTablespaces,
  requireEmpty,
  requirePortable,
  requireServer,
} from './preflight.ts'
import { followPrimary, listAddresses, requireStandbys, requireWritable } from './primary-check.ts'
import {
  buildEnvironment,
  findProgramFolder,
  type Program,
  runProgram,
  startProgram,
} from './programs.ts'
import { createClients, type RecoveredServer, recover } from './recovery.ts'
import { finishRestore } from './restored-tables.ts'
import { openWalReader, serverMs } from './wal-reader.ts'

const majorVersion = `(current_setting('server_version_num')::int / 10000)::text`
const serverFactsSql = `select ${serverMs} as "endedMs", ${majorVersion} as version,
  current_database()::text as database, pg_get_userbyid(10)::text as superuser,
  current_setting('max_prepared_transactions') as "preparedMax",
  (current_setting('max_slot_wal_keep_size') <> '-1')::text as "isBounded"`

const currentTimelineSql = `select system_identifier || '/' || left(pg_walfile_name(pg_current_wal_lsn()), 8) from pg_control_system()`

/** Holdfast's cache is meant to be empty after a restore. */
const cacheTables = /\.holdfast_cache(_space|_change)?$/

/** A position begins with the server's system identifier and its timeline. */
function identityAt(position: string): SourceIdentity | undefined {
  const [system, timeline] = position.split('/')
  return timeline === undefined ? undefined : { id: `postgres:${system}`, branch: timeline }
}

export function postgresBackup(pool: PostgresClient, context: BackupContext): BackupEngine {
  if ('unsafe' in pool) {
    throw new CapabilityMissingError('backups do not work over postgres.js; expected a pool of pg')
  }
  const { runtime, id, scratchFolder, unloggedTables } = context
  const { timers } = runtime
  const connection = createPostgresConnection(pool, {
    timers,
    isPrepared: false,
    responseTimeoutMs: 60_000,
  })
  const queryColumn: QueryColumn = async (sql) =>
    (await connection.queryUnprepared<object>(sql)).map((row) => String(Object.values(row)[0]))
  const slotPrefix = `holdfast_backup_${digest(id)}_`
  const slotName = (generation: number): string => `${slotPrefix}${generation}`
  const findPrograms = async () =>
    findProgramFolder((await queryColumn(`select ${majorVersion}`)).join())

  const copyBase: LogFollower['copyBase'] = (write, signal) =>
    inScratchFolder(scratchFolder, async (folder) => {
      const env = await buildEnvironment(pool, folder)
      // The base backup needs no log of its own, because the slot of its generation was created before it began.
      const args = ['-w', '--pgdata=-', '--format=tar', '--wal-method=none', '--checkpoint=fast']
      await writeInChunks(
        startProgram(join(await findPrograms(), 'pg_basebackup'), args, { env, signal }),
        write,
      )
      const [{ endedMs, ...facts } = {}] =
        await connection.queryUnprepared<Record<string, string>>(serverFactsSql)
      return { sinceMs: Number(endedMs) + 1, facts }
    })

  const requirePrimary = async (): Promise<void> => {
    await followPrimary(pool)
    await context.requireElected?.()
    await requireWritable(connection)
    await requireStandbys(runtime, connection)
  }

  async function warnOfUnlogged(): Promise<void> {
    const tables = (await listUnlogged(queryColumn)).filter(
      (name) => !unloggedTables.includes(name) && !cacheTables.test(name),
    )
    if (tables.length > 0) context.onUnlogged?.(tables)
  }

  async function follow(generation: number, position?: string): Promise<LogFollower | undefined> {
    await requireWritable(connection)
    const reader = await openWalReader(connection, slotName(generation), position, {
      beforeHeartbeat: () => requireWritable(connection),
      // The full check comes after the heartbeat: only a server that is still the primary then had all commits up to that time.
      afterHeartbeat: () => requirePrimary().then(() => refuseTablespaces(queryColumn)),
    })
    return reader && { ...reader, copyBase, close: async () => {} }
  }

  async function release(generation: number): Promise<void> {
    await connection.query(
      'select pg_drop_replication_slot(slot_name) from pg_replication_slots where slot_name = $1',
      [slotName(generation)],
    )
  }

  async function createSlot(generation: number): Promise<void> {
    await release(generation) // An emptied archive numbers its generations from 1 again.
    await connection.query('select pg_create_physical_replication_slot($1, true)', [
      slotName(generation),
    ])
  }

  const relationTo = (generation: number, position: string) =>
    findRelation(connection, slotPrefix, generation, position)

  /**
   * After a failover, the promoted server may have no slot for this generation. If it `succeeds` the position, which means that
   * it was promoted with all of the archived log, the generation continues there on a new slot. If the server no longer has the
   * log after the position, the slot is dropped again, because it would retain log for nothing.
   */
  async function resume(generation: number, position: string): Promise<LogFollower | undefined> {
    const follower = await follow(generation, position)
    if (follower || (await relationTo(generation, position)) !== 'succeeds') return follower
    await createSlot(generation)
    const continued = await follow(generation, position)
    if (continued === undefined) await release(generation)
    return continued
  }

  async function restoreIntoFolder(recovery: Recovery, path: string): Promise<void> {
    if (existsSync(path)) {
      throw new InvalidArgumentError(`"${path}" exists; expected a new folder to restore into`)
    }
    // The scratch folder is beside the target, so that one rename makes the finished folder appear.
    await inScratchFolder(dirname(path), async (folder) => {
      await recover(recovery, { folder, isKept: true }, async (server) => {
        await reportUnlogged(recovery, server)
        await finishRestore(recovery, server)
      })
      const data = join(folder, 'data')
      // The id tells this restore from others of the same backup, which get the same timeline (see `lineage.ts`).
      await writeDataFile(data, restoreIdFile, runtime.random.id('backup'))
      await rename(data, path)
      await syncFolder(path)
      await syncFolder(dirname(path))
    })
  }

  async function restoreIntoDatabase(recovery: Recovery): Promise<void> {
    await requireEmpty(queryColumn)
    // Only a superuser can repeat grants on the system catalogue, and the backup itself needs one of them.
    const [superuser] = await queryColumn(`select current_setting('is_superuser')`)
    const omitted = superuser === 'on' ? [] : ['--exclude-schema=pg_catalog']
    await inScratchFolder(scratchFolder, async (folder) => {
      const { facts, signal } = recovery
      const dump = join(folder, 'dump')
      await recover(recovery, { folder, isKept: false }, async (server) => {
        await reportUnlogged(recovery, server)
        await requirePortable(server.queryColumn, queryColumn)
        await finishRestore(recovery, server, facts.database)
        await server.runClient(
          'pg_dump',
          '--format=custom',
          '-Z1',
          '--no-sync',
          `--file=${dump}`,
          ...omitted,
        )
      })
      const env = await buildEnvironment(pool, folder)
      const program = join(await findProgramFolder(facts.version ?? ''), 'pg_restore')
      const args = ['-w', '--single-transaction', '--dbname=', dump]
      await runProgram(program, args, { env, signal }).catch((cause: Error) => {
        // After a server error the transaction has rolled back. After any other failure it may have committed.
        const Failure = /ERROR: /.test(errorMessage(cause))
          ? InvalidArgumentError
          : OutcomeUnknownError
        throw new Failure(errorMessage(cause), { cause })
      })
    })
  }

  const drill = (recovery: Recovery, inspect?: (server: RecoveredServer) => Promise<unknown>) =>
    inScratchFolder(scratchFolder, async (folder) => {
      await recover(recovery, { folder, isKept: false }, async (server) => {
        // The dump is discarded: its purpose is to read every table. It needs a lock timeout, because a restored prepared
        // transaction keeps its locks for ever.
        await server.runClient(
          'pg_dump',
          '--lock-wait-timeout=60s',
          '--no-sync',
          '--file=/dev/null',
        )
        await inspect?.(server)
      })
      return recovery.atMs
    })

  const compare: BackupEngine['compare'] = (archived, signal) =>
    inScratchFolder(scratchFolder, async (folder) => {
      const live = createClients(await findPrograms(), {
        env: await buildEnvironment(pool, folder),
        signal,
      })
      // The order matters: the restored moment must lie between the two readings of the live database. Only the rows that are
      // the same in both readings must then be in the restore (see `comparison.ts`).
      const horizon = Number(await queryColumn(horizonSql))
      const before = await readChecksums(live.queryCanonical, horizon)
      const recovery = await archived()
      const after = await readChecksums(live.queryCanonical, horizon)
      let restored: Checksums = new Map()
      const reachedMs = await drill(recovery, async (server) => {
        restored = await readChecksums(server.queryCanonical, horizon)
      })
      return { reachedMs, ...compareChecksums(before, restored, after) }
    })

  return {
    name: 'postgres',
    identityAt,
    drill,
    compare,
    requirePrimary,
    relationTo,
    addresses: () => listAddresses(pool),
    async identify() {
      const identity = identityAt((await queryColumn(currentTimelineSql)).join())
      if (identity) return identity
      throw new UnavailableError('the server did not tell its system identifier')
    },
    async check() {
      await requireServer(queryColumn)
      await refuseTablespaces(queryColumn)
      await warnOfUnlogged()
      await findPrograms()
      const setting = 'max_slot_wal_keep_size'
      const [limit] = await queryColumn(`select current_setting('${setting}')`)
      if (limit === '-1') context.unbounded(setting)
    },
    async begin(generation) {
      await warnOfUnlogged()
      await createSlot(generation)
      const follower = await follow(generation)
      if (follower) return follower
      throw new UnavailableError(`the new slot ${slotName(generation)} is gone`)
    },
    resume,
    release,
    async restore(recovery, path) {
      await (path === undefined ? restoreIntoDatabase(recovery) : restoreIntoFolder(recovery, path))
      return recovery.atMs
    },
  }
}

async function reportUnlogged(recovery: Recovery, server: RecoveredServer): Promise<void> {
  recovery.onUnlogged?.(await listUnlogged(server.queryCanonical))
}

async function writeInChunks(
  { child, ended }: Program,
  write: (chunk: Uint8Array) => Promise<void>,
): Promise<void> {
  const parts: Buffer[] = []
  let length = 0
  try {
    for await (const part of child.stdout) {
      if (length >= pieceBytes) {
        await write(Buffer.concat(parts.splice(0)))
        length = 0
      }
      parts.push(part)
      length += part.length
    }
    await ended
    await write(Buffer.concat(parts))
  } finally {
    child.kill()
  }
}
