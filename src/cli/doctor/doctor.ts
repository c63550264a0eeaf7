/**
 * `holdfast doctor`: examines a server, a SQLite file, or the machine with a folder, and prints a line for each finding.
 */
import { existsSync, statSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import process from 'node:process'
import { fileURLToPath } from 'node:url'
import { InvalidArgumentError } from '../../errors.ts'
import type { Driver } from '../../ports/driver.ts'
import { engineOf } from '../engine-choice.ts'
import { progress } from '../progress.ts'
import { databaseFindings, fileFindings } from './database-files.ts'
import type { Finding } from './finding.ts'
import { accessFinding, fileSystemFinding, spaceFinding, syncFinding } from './folder.ts'
import { clockFinding, nodeFinding, openFilesFinding, sqliteFinding } from './machine.ts'
import { driverOfUrl, serverFindings } from './server.ts'

export interface DoctorRequest {
  /** A folder, a file or a URL. */
  readonly target: string | undefined
  /** The name of an environment variable that holds the URL. */
  readonly urlEnv: string | undefined
  /** A module that exports a driver. */
  readonly engine: string | undefined
  readonly schema: string | undefined
  readonly namespace: string
  readonly everyPage: boolean
  readonly asJson: boolean
}

type Place = { readonly folder: string } | { readonly file: string } | { readonly engine: string }
type Report = Place & { readonly findings: readonly Finding[] }

/** @returns the exit code: 1 if something is bad. @throws {InvalidArgumentError} there is no such target. */
export async function examine(request: DoctorRequest): Promise<number> {
  const report = await progress('examining', () => reportOf(request))
  const isBad = report.findings.some(({ verdict }) => verdict === 'bad')
  const text = request.asJson
    ? `${JSON.stringify({ ok: !isBad, ...report })}\n`
    : report.findings.map(line).join('')
  // The user's client or a hanging connection would keep the process alive.
  const exit = (): void => void ('engine' in report && setImmediate(() => process.exit()))
  process.stdout.write(text, exit)
  return isBad ? 1 : 0
}

async function reportOf(request: DoctorRequest): Promise<Report> {
  const { urlEnv, engine, schema, namespace, everyPage } = request
  if ([request.target, urlEnv, engine].filter((given) => given !== undefined).length > 1) {
    throw new InvalidArgumentError(
      'more than one of TARGET, --url-env and --engine was given; expected one',
    )
  }
  const ofServer = async (driver: Driver<never>, url?: string): Promise<Report> => ({
    engine: driver.name,
    findings: await serverFindings(driver, namespace, url),
  })
  const target = urlEnv === undefined ? (request.target ?? '.') : process.env[urlEnv]
  if (!target)
    throw new InvalidArgumentError(
      'the variable that --url-env names is not set; expected a URL in it',
    )
  const file = sqlitePathOf(target)
  if (file === undefined && target.includes('://')) {
    return ofServer(await driverOfUrl(target, schema), target)
  }
  if (schema !== undefined) {
    throw new InvalidArgumentError('--schema was given; expected it only with a URL of Postgres')
  }
  if (engine !== undefined) {
    return ofServer((await engineOf({ file: undefined, engine })).otherwise as Driver<never>)
  }
  const path = resolve(file ?? target)
  const found = statSync(path, { throwIfNoEntry: false })
  if (found?.isFile()) return fileReport(path, everyPage)
  if (found?.isDirectory() && file === undefined) return folderReport(path, everyPage)
  // A mistyped URL or connection string may contain a password.
  const shown = /[@=]/.test(target) ? 'not found' : JSON.stringify(target)
  throw new InvalidArgumentError(
    file === undefined
      ? `FOLDER is ${shown}; expected a folder or SQLite file that exists, or the URL of a server`
      : `the SQLite file is ${shown}; expected a file that exists`,
  )
}

function sqlitePathOf(target: string): string | undefined {
  if (target.startsWith('file://')) return fileURLToPath(target)
  return /^(?:sqlite:(?:\/\/)?|file:)(.*)/s.exec(target)?.[1]
}

async function folderReport(path: string, everyPage: boolean): Promise<Report> {
  const own = join(path, '.holdfast')
  const folders = existsSync(own) ? [own, path] : [path]
  const [folder = path] = folders
  const findings = [
    nodeFinding(process.versions.node),
    sqliteFinding(),
    ...openFilesFinding(),
    ...(await Promise.all([clockFinding(), syncFinding(folder)])),
    fileSystemFinding(folder),
    spaceFinding(folder),
    ...databaseFindings(folders, everyPage),
  ]
  return { folder, findings }
}

/** Writes nothing, so it does not time the disk. */
function fileReport(file: string, everyPage: boolean): Report {
  const folder = dirname(file)
  const findings = [
    sqliteFinding(),
    fileSystemFinding(folder),
    spaceFinding(folder),
    accessFinding(file),
    ...fileFindings([file], everyPage),
  ]
  return { file, findings }
}

function line({ verdict, text, remedy, found }: Finding): string {
  // The findings of a server are too long for one line.
  const separator = found === undefined ? ': ' : `\n${'  to fix:'.padEnd(10)}`
  return `${verdict.padEnd(10)}${text}${remedy === undefined ? '' : separator + remedy}\n`
}
