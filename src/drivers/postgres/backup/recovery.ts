/**
 * Archive recovery by Postgres itself: a private server replays the log up to the target and begins a new
 * timeline. It has no TCP port and none of the source's settings, so it archives nothing and subscribes to nothing.
 */
import { createWriteStream, existsSync } from 'node:fs'
import { chown, mkdir, rename, truncate, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import process from 'node:process'
import { createInterface } from 'node:readline'
import { pipeline } from 'node:stream/promises'
import { CorruptDataError, isHoldfastError } from '../../../errors.ts'
import type { Recovery } from '../../../ports/data/backup-engine.ts'
import { inScratchFolder } from '../../shared/backup/file-system.ts'
import { comparisonOptions } from './comparison.ts'
import { type Program, type ProgramOptions, programFolder, run, start } from './programs.ts'
import { recoveryTarget } from './recovery-target.ts'
import type { Column } from './refusals.ts'
import type { WalHead } from './wal-reader.ts'

export interface RecoveredServer {
  readonly column: Column
  /** Like `queryColumn`, but with settings under which a row has the same text on every server. */
  readonly canonical: Column
  /** Runs one of Postgres's client programs on the recovered database. */
  client(name: string, ...args: string[]): Promise<string>
}

type Owner = Pick<ProgramOptions, 'uid' | 'gid'>

/** The server shuts down when stdin closes, so it never outlives this process. */
const supervised = `exec 3<&0; "$@" & server=$!
(read -r line <&3; kill -INT $server) >/dev/null 2>&1 & watcher=$!
wait $server; status=$?; kill $watcher 2>/dev/null; exit $status`

/**
 * Leaves a cleanly shut down data folder at `folder/data`.
 * @param isKept whether the folder must be synced to disk.
 */
export async function recover(
  recovery: Recovery,
  { folder, isKept }: { readonly folder: string; readonly isKept: boolean },
  work: (server: RecoveredServer) => Promise<unknown>,
): Promise<void> {
  const { facts, signal } = recovery
  const { version = '', superuser = '', database = '' } = facts
  const programs = await programFolder(version)
  const data = join(folder, 'data')
  await unpack(recovery, data)
  await run(join(programs, 'pg_verifybackup'), ['--no-parse-wal', '--quiet', data], { signal })
  for await (const piece of recovery.log) await writeWal(join(data, 'pg_wal'), piece)
  const target = await recoveryTarget(programs, data, recovery)
  const [altered, aside] = [join(data, 'postgresql.auto.conf'), join(folder, 'altered.conf')]
  if (existsSync(altered)) await rename(altered, aside)
  await writeFile(join(data, 'recovery.signal'), '')
  await writeFile(join(folder, 'empty.conf'), '')
  await writeFile(join(folder, 'hba.conf'), 'local all all trust\n')
  const owner = await handOver(folder)
  // The path of a socket must be short. Only the owner of its folder can connect.
  await inScratchFolder('/tmp', async (sockets) => {
    await chown(sockets, owner.uid ?? -1, owner.gid ?? -1)
    const settings = Object.entries({
      config_file: join(folder, 'empty.conf'),
      ident_file: join(folder, 'empty.conf'),
      hba_file: join(folder, 'hba.conf'),
      listen_addresses: '',
      unix_socket_directories: sockets,
      fsync: isKept,
      hot_standby: false,
      autovacuum: false,
      max_logical_replication_workers: 0,
      max_prepared_transactions: Math.max(Number(facts.preparedMax), 256),
      restore_command: 'false', // This makes Postgres read from pg_wal.
      ...target,
      recovery_target_timeline: 'current',
      recovery_target_action: 'promote',
    }).flatMap(([name, value]) => ['-c', `${name}=${value}`])
    signal.throwIfAborted()
    const command = [join(programs, 'postgres'), '-D', data, ...settings]
    const server = start('sh', ['-c', supervised, 'sh', ...command], owner)
    const shutDown = (): void => void server.child.stdin.end()
    signal.addEventListener('abort', shutDown)
    try {
      await promoted(server)
      const env = { PGHOST: sockets, PGUSER: superuser, PGDATABASE: database }
      await work(clientsOf(programs, { env, signal }))
    } finally {
      signal.removeEventListener('abort', shutDown)
      shutDown()
      await Promise.allSettled([server.ended])
    }
    await server.ended
  })
  if (existsSync(aside)) await rename(aside, altered)
}

async function unpack({ base, signal }: Recovery, data: string): Promise<void> {
  await mkdir(data, { mode: 0o700 })
  const { child, ended } = start('tar', ['-xf', '-', '--no-same-owner', '-C', data], { signal })
  const [fed] = await Promise.allSettled([pipeline(base, child.stdin), ended])
  if (fed.status === 'rejected' && isHoldfastError(fed.reason)) throw fed.reason
  await ended
}

async function writeWal(folder: string, piece: Uint8Array): Promise<void> {
  const lineEnd = piece.indexOf(10)
  const head: WalHead = JSON.parse(new TextDecoder().decode(piece.subarray(0, lineEnd)))
  if (!/^[0-9A-F]{24}$/.test(head.file)) {
    throw new CorruptDataError(`"${head.file}" is not the name of a WAL file`)
  }
  if (head.history) await writeFile(join(folder, `${head.file.slice(0, 8)}.history`), head.history)
  const path = join(folder, head.file)
  const place = { flags: head.offset === 0 ? 'w' : 'r+', start: head.offset, mode: 0o600 }
  await pipeline([piece.subarray(lineEnd + 1)], createWriteStream(path, place))
  if (head.offset === 0) await truncate(path, head.fileBytes)
}

/** Postgres refuses to run as root, so there it runs as the user that its package has made. */
async function handOver(folder: string): Promise<Owner> {
  if (process.getuid?.() !== 0) return {}
  const id = async (flag: string): Promise<number> => Number(await run('id', [flag, 'postgres']))
  const [uid, gid] = await Promise.all([id('-u'), id('-g')])
  await run('chown', ['-hR', `${uid}:${gid}`, folder])
  return { uid, gid }
}

/** If the log ends before the target, Postgres fails. */
function promoted({ child, ended }: Program): Promise<void> {
  return new Promise((resolve, reject) => {
    createInterface({ input: child.stderr }).on('line', (line) => {
      if (line.endsWith('database system is ready to accept connections')) resolve()
    })
    ended.then(() => reject(new Error('Postgres was shut down during its recovery')), reject)
  })
}

export function clientsOf(programs: string, options: ProgramOptions): RecoveredServer {
  const columnWith =
    (env: ProgramOptions['env']): Column =>
    async (sql) => {
      const asJson = `select coalesce(json_agg(value), '[]') from (${sql}) found (value)`
      const all = { ...options, env: { ...options.env, ...env } }
      return JSON.parse(await run(join(programs, 'psql'), ['-wXAtc', asJson], all))
    }
  return {
    client: (name, ...args) => run(join(programs, name), args, options),
    column: columnWith({}),
    canonical: columnWith({ PGOPTIONS: comparisonOptions }),
  }
}
