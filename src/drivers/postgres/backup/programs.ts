/**
 * Finds and runs the Postgres programs of a given version, with the connection settings of the user's pool.
 */

import { type ChildProcessWithoutNullStreams, spawn } from 'node:child_process'
import { existsSync } from 'node:fs'
import { writeFile } from 'node:fs/promises'
import { delimiter, join } from 'node:path'
import process from 'node:process'
import { text } from 'node:stream/consumers'
import { rootCertificates } from 'node:tls'
import { ConfigurationError, UnavailableError } from '../../../core/errors/errors.ts'
import { fileMode } from '../../../core/runtime/disk.ts'
import type { PostgresClient } from '../client.ts'
import { postgresSession } from '../database.ts'
import { toPostgresError } from '../server/errors.ts'

export type Environment = Readonly<Record<string, string>>

export interface ProgramOptions {
  readonly env?: Environment
  readonly signal?: AbortSignal
  readonly uid?: number
  readonly gid?: number
}

export interface Program {
  readonly child: ChildProcessWithoutNullStreams
  /** Settles when the program exits. After a failure it rejects with the tail of stderr. */
  readonly ended: Promise<void>
}

export function startProgram(
  file: string,
  args: readonly string[],
  options: ProgramOptions,
): Program {
  // A stray PGSERVICE or PGHOSTADDR would lead to another server.
  const inherited = Object.entries(process.env).filter(([name]) => !name.startsWith('PG'))
  const env = { ...Object.fromEntries(inherited), LC_ALL: 'C', ...options.env }
  const child = spawn(file, args, { ...options, env, cwd: '/' })
  let stderrTail = ''
  const appendStderr = (chunk: unknown): void => {
    stderrTail = (stderrTail + String(chunk)).slice(-1_000)
  }
  child.stderr.on('data', appendStderr)
  child.on('error', appendStderr)
  child.stdin.on('error', () => {}) // The program has exited, and its exit code says why.
  const ended = new Promise<void>((resolve, reject) => {
    child.on('close', (code) => {
      if (code === 0) resolve()
      else reject(new UnavailableError(`${file} failed: ${stderrTail.trim()}`))
    })
  })
  ended.catch(() => {}) // callers await it after they have used the streams
  return { child, ended }
}

/** The signal is repeated, because a shell's background command ignores SIGINT until it has set its own handler. */
const supervisorScript = `exec 3<&0; "$@" & server=$!
(read -r line <&3; while kill -INT $server; do sleep 1; done) >/dev/null 2>&1 & watcher=$!
wait $server; status=$?; kill $watcher 2>/dev/null; exit $status`

/** Starts a program that gets SIGINT when its stdin closes, so it never outlives this process. */
export const startServer = (
  file: string,
  args: readonly string[],
  options: ProgramOptions,
): Program => startProgram('sh', ['-c', supervisorScript, 'sh', file, ...args], options)

/** @returns the program's standard output. */
export async function runProgram(
  file: string,
  args: readonly string[],
  options: ProgramOptions = {},
): Promise<string> {
  const { child, ended } = startProgram(file, args, options)
  const [, output] = await Promise.all([ended, text(child.stdout)])
  return output.trim()
}

const requiredPrograms = [
  'postgres',
  'pg_basebackup',
  'pg_controldata',
  'pg_verifybackup',
  'pg_waldump',
  'pg_dump',
  'pg_restore',
  'psql',
]

/** The folder with the programs of a major version: on the PATH, or where Debian and Red Hat put them. */
export async function findProgramFolder(version: string): Promise<string> {
  const defaultFolders = [`/usr/lib/postgresql/${version}/bin`, `/usr/pgsql-${version}/bin`]
  for (const folder of [...(process.env.PATH ?? '').split(delimiter), ...defaultFolders]) {
    if (!requiredPrograms.every((name) => existsSync(join(folder, name)))) continue
    if (/\d+/.exec(await runProgram(join(folder, 'postgres'), ['-V']))?.[0] === version)
      return folder
  }
  throw new ConfigurationError(
    `the programs of Postgres ${version} are missing; expected ${requiredPrograms.join(', ')} on the PATH or in ${defaultFolders[0]}`,
  )
}

/** The fields of a connected pg client that are used here. */
interface ConnectionSettings {
  readonly host: string
  readonly port: number
  readonly user: string
  readonly database: string
  readonly password?: unknown
  readonly ssl?: boolean | Readonly<Record<string, unknown>>
}

/**
 * Converts the pool's settings to libpq environment variables, which keeps passwords off the command line.
 * @param folder receives the TLS files.
 */
export async function buildEnvironment(pool: PostgresClient, folder: string): Promise<Environment> {
  const session = await postgresSession(pool).catch((cause) =>
    Promise.reject(toPostgresError(cause)),
  )
  const { host, port, user, database, password, ssl } = session.tx as unknown as ConnectionSettings
  session.release(true)
  const env: Record<string, string> = {
    PGHOST: host,
    PGPORT: String(port),
    PGUSER: user,
    PGDATABASE: database,
    PGSSLMODE: 'disable',
    PGCONNECT_TIMEOUT: '30',
  }
  if (typeof password === 'string') env.PGPASSWORD = password
  if (!ssl) return env
  const {
    ca = rootCertificates,
    cert,
    key,
    rejectUnauthorized,
  } = ssl === true ? ({} as Record<string, unknown>) : ssl
  const verifies = rejectUnauthorized !== false
  env.PGSSLMODE = verifies ? 'verify-full' : 'require'
  const texts = { PGSSLROOTCERT: verifies && ca, PGSSLCERT: cert, PGSSLKEY: key }
  for (const [name, pem] of Object.entries(texts).filter(([, value]) => value)) {
    env[name] = join(folder, name)
    await writeFile(join(folder, name), [pem].flat().join('\n'), { mode: fileMode })
  }
  return env
}
