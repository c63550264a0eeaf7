/**
 * Archive recovery by Postgres itself: a private server replays the log up to the target and begins a new
 * timeline. It has no TCP port and none of the source's settings, so it archives nothing and subscribes to nothing.
 *
 * `recover` works in one folder. `data` in it becomes the data folder, and the private server's configuration files lie beside
 * that, so they are not part of the result.
 */

import { createWriteStream, existsSync } from 'node:fs'
import { chown, mkdir, readFile, rename, truncate, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import process from 'node:process'
import { createInterface } from 'node:readline'
import { pipeline } from 'node:stream/promises'
import { CorruptDataError, isHoldfastError } from '../../../core/errors/errors.ts'
import type { Recovery } from '../../../core/ports/data/backup-engine.ts'
import { fileMode, folderMode } from '../../../core/runtime/disk.ts'
import { inScratchFolder } from '../../shared/backup/file-system.ts'
import { comparisonOptions } from './comparison.ts'
import { readSourceSettings, writeMissingConfig } from './data-folder.ts'
import type { QueryColumn } from './preflight.ts'
import {
  findProgramFolder,
  type Program,
  type ProgramOptions,
  runProgram,
  startProgram,
  startServer,
} from './programs.ts'
import { findRecoveryTarget } from './recovery-target.ts'
import type { WalHeader } from './wal-reader.ts'

export interface RecoveredServer {
  readonly queryColumn: QueryColumn
  /** Like `queryColumn`, but with settings under which a row has the same text on every server. */
  readonly queryCanonical: QueryColumn
  /** The same server, with other variables of libpq. */
  with(env: ProgramOptions['env']): RecoveredServer
  /** Runs one of Postgres's client programs on the recovered database. */
  runClient(name: string, ...args: string[]): Promise<string>
}

type Owner = Pick<ProgramOptions, 'uid' | 'gid'>

/**
 * Recovers a backup, runs `work` on the recovered server, and leaves a cleanly shut down data folder at `folder/data`.
 * @param isKept whether the folder must be synced to disk, and able to start.
 */
export async function recover(
  recovery: Recovery,
  { folder, isKept }: { readonly folder: string; readonly isKept: boolean },
  work: (server: RecoveredServer) => Promise<unknown>,
): Promise<void> {
  const { facts, signal } = recovery
  const { version = '', superuser = '', database = '' } = facts
  const programs = await findProgramFolder(version)
  const data = join(folder, 'data')

  // 1. Restore the files. The base backup is verified before anything is added to it.
  await unpack(recovery, data)
  await runProgram(join(programs, 'pg_verifybackup'), ['--no-parse-wal', '--quiet', data], {
    signal,
  })
  for await (const chunk of recovery.log) await writeWal(join(data, 'pg_wal'), chunk)
  const target = await findRecoveryTarget(programs, data, recovery)
  const sourceSettings = isKept && (await readSourceSettings(programs, data))

  // 2. Configure the private server. Postgres reads the settings of ALTER SYSTEM whatever `config_file` says, so their file is
  // moved away until the end.
  const autoConf = join(data, 'postgresql.auto.conf')
  const savedAutoConf = join(folder, 'altered.conf')
  if (existsSync(autoConf)) await rename(autoConf, savedAutoConf)
  await writeFile(join(data, 'recovery.signal'), '', { mode: fileMode })
  await writeFile(join(folder, 'empty.conf'), '')
  await writeFile(join(folder, 'hba.conf'), 'local all all trust\n')
  const owner = await chownToPostgres(folder)

  // 3. Run it. The path of a socket must be short. Only the owner of its folder can connect, which makes `trust` safe.
  await inScratchFolder('/tmp', async (sockets) => {
    await chown(sockets, owner.uid ?? -1, owner.gid ?? -1)
    const settings = Object.entries({
      config_file: join(folder, 'empty.conf'),
      ident_file: join(folder, 'empty.conf'),
      hba_file: join(folder, 'hba.conf'),
      listen_addresses: '',
      unix_socket_directories: sockets,
      fsync: isKept,
      // No connection is accepted before the promotion, and limits such as `max_connections` need not match the source's.
      hot_standby: false,
      autovacuum: false,
      max_logical_replication_workers: 0,
      // The replay needs a slot for each prepared transaction in the log.
      max_prepared_transactions: Math.max(Number(facts.preparedMax), 256),
      restore_command: 'false', // This makes Postgres read from pg_wal.
      ...target,
      recovery_target_action: 'promote',
    }).flatMap(([name, value]) => ['-c', `${name}=${value}`])
    signal.throwIfAborted()
    const server = startServer(join(programs, 'postgres'), ['-D', data, ...settings], owner)
    // `startServer` stops Postgres when this input closes.
    const shutDown = (): void => void server.child.stdin.end()
    signal.addEventListener('abort', shutDown)
    try {
      await waitForPromotion(server)
      const env = { PGHOST: sockets, PGUSER: superuser, PGDATABASE: database }
      await work(createClients(programs, { env, signal }))
    } finally {
      signal.removeEventListener('abort', shutDown)
      shutDown()
      // A failed shutdown must not replace an earlier error. Without one, it is thrown below.
      await Promise.allSettled([server.ended])
    }
    await server.ended
  })

  // 4. Give the folder the configuration with which its owner will start it.
  const written = sourceSettings ? await writeMissingConfig(data, sourceSettings) : []
  if (written.length > 0) recovery.onConfigMissing?.(written)
  if (!existsSync(savedAutoConf)) return
  await removeReplicationSettings(savedAutoConf)
  await rename(savedAutoConf, autoConf)
}

/** What `replication` writes with ALTER SYSTEM. It always begins with `holdfast.term`. */
const replicationSettings =
  /^(holdfast\.(term|reload)|primary_conninfo|synchronous_standby_names|default_transaction_read_only) *=.*\n?/gm

/** A restored server is in no group, and would wait for its standbys at every commit. */
async function removeReplicationSettings(path: string): Promise<void> {
  const text = await readFile(path, 'latin1') // Keeps the bytes of any encoding.
  if (!/^holdfast\.term *=/m.test(text)) return
  await writeFile(path, text.replace(replicationSettings, ''), { encoding: 'latin1', flush: true })
}

async function unpack({ base, signal }: Recovery, data: string): Promise<void> {
  await mkdir(data, { mode: folderMode })
  const { child, ended } = startProgram('tar', ['-xf', '-', '--no-same-owner', '-C', data], {
    signal,
  })
  const [piped] = await Promise.allSettled([pipeline(base, child.stdin), ended])
  // If reading the backup failed, that is the cause, and tar only saw its input end. Otherwise tar's own error says most.
  if (piped.status === 'rejected' && isHoldfastError(piped.reason)) throw piped.reason
  await ended
}

/** Writes one chunk of `wal-reader.ts`: a `WalHeader` as a line of JSON, and then a range of the bytes of that file. */
async function writeWal(folder: string, chunk: Uint8Array): Promise<void> {
  const lineEnd = chunk.indexOf(10)
  const header: WalHeader = JSON.parse(new TextDecoder().decode(chunk.subarray(0, lineEnd)))
  // The name becomes a path. Its first eight digits are the timeline.
  if (!/^[0-9A-F]{24}$/.test(header.file)) {
    throw new CorruptDataError(`"${header.file}" is not the name of a WAL file`)
  }
  if (header.history)
    await writeFile(join(folder, `${header.file.slice(0, 8)}.history`), header.history, {
      mode: fileMode,
    })
  const path = join(folder, header.file)
  const writeOptions = {
    flags: header.offset === 0 ? 'w' : 'r+',
    start: header.offset,
    mode: fileMode,
  }
  await pipeline([chunk.subarray(lineEnd + 1)], createWriteStream(path, writeOptions))
  // Postgres accepts only files of the full size, so the rest is zeros until later chunks fill it.
  if (header.offset === 0) await truncate(path, header.fileBytes)
}

/** Postgres refuses to run as root, so there it runs as the user that its package has made. */
async function chownToPostgres(folder: string): Promise<Owner> {
  if (process.getuid?.() !== 0) return {}
  const id = async (flag: string): Promise<number> =>
    Number(await runProgram('id', [flag, 'postgres']))
  const [uid, gid] = await Promise.all([id('-u'), id('-g')])
  await runProgram('chown', ['-hR', `${uid}:${gid}`, folder])
  return { uid, gid }
}

/** Resolves when the recovery has ended. If the log ends before the target, Postgres exits, and this rejects. */
function waitForPromotion({ child, ended }: Program): Promise<void> {
  return new Promise((resolve, reject) => {
    createInterface({ input: child.stderr }).on('line', (line) => {
      if (line.endsWith('database system is ready to accept connections')) resolve()
    })
    ended.then(() => reject(new Error('Postgres was shut down during its recovery')), reject)
  })
}

/** Queries go through `psql`, one process for each, and must select a single column. */
export function createClients(programs: string, options: ProgramOptions): RecoveredServer {
  const createQuery =
    (env: ProgramOptions['env']): QueryColumn =>
    async (sql) => {
      const asJson = `select coalesce(json_agg(value), '[]') from (${sql}) found (value)`
      const runOptions = { ...options, env: { ...options.env, ...env } }
      return JSON.parse(await runProgram(join(programs, 'psql'), ['-wXAtc', asJson], runOptions))
    }
  return {
    with: (env) => createClients(programs, { ...options, env: { ...options.env, ...env } }),
    runClient: (name, ...args) => runProgram(join(programs, name), args, options),
    queryColumn: createQuery({}),
    queryCanonical: createQuery({ PGOPTIONS: comparisonOptions }),
  }
}
