/**
 * `holdfast doctor`: examines a server, a SQLite file, or the machine with a folder, and prints a line for each finding.
 */

import { existsSync, statSync } from 'node:fs'
import { dirname, join, resolve } from 'node:path'
import process from 'node:process'
import { fileURLToPath } from 'node:url'
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import type { Driver } from '../../../core/ports/driver.ts'
import { printText } from '../command-line/output.ts'
import { loadEngines } from '../engine-choice.ts'
import { withProgress } from '../progress.ts'
import { checkDatabases, checkFiles } from './database-files.ts'
import type { Finding } from './finding.ts'
import { checkAccess, checkFileSystem, checkSpace, checkSync } from './folder.ts'
import { checkClock, checkNode, checkOpenFiles, checkSqlite } from './machine.ts'
import { checkServer, createDriver } from './server.ts'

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

type Target = { readonly folder: string } | { readonly file: string } | { readonly engine: string }
type Report = Target & { readonly findings: readonly Finding[] }

/** @returns the exit code: 1 if something is bad. @throws {InvalidArgumentError} there is no such target. */
export async function runDoctor(request: DoctorRequest): Promise<number> {
  const report = await withProgress('examining', () => checkTarget(request))
  const isBad = report.findings.some(({ verdict }) => verdict === 'bad')
  const text = request.asJson
    ? `${JSON.stringify({ ok: !isBad, ...report })}\n`
    : report.findings.map(formatFinding).join('')
  // The user's client or a hanging connection would keep the process alive.
  const exit = (): void => void ('engine' in report && setImmediate(() => process.exit()))
  printText(text, exit)
  return isBad ? 1 : 0
}

async function checkTarget(request: DoctorRequest): Promise<Report> {
  const { urlEnv, engine, schema, namespace, everyPage } = request
  if ([request.target, urlEnv, engine].filter((value) => value !== undefined).length > 1) {
    throw new InvalidArgumentError(
      'more than one of TARGET, --url-env and --engine was given; expected one',
    )
  }
  const serverReport = async (driver: Driver<never>, url?: string): Promise<Report> => ({
    engine: driver.name,
    findings: await checkServer(driver, namespace, url),
  })
  const target = urlEnv === undefined ? (request.target ?? '.') : process.env[urlEnv]
  if (!target)
    throw new InvalidArgumentError(
      'the variable that --url-env names is not set; expected a URL in it',
    )
  const file = parseSqlitePath(target)
  if (file === undefined && target.includes('://')) {
    return serverReport(await createDriver(target, schema), target)
  }
  if (schema !== undefined) {
    throw new InvalidArgumentError('--schema was given; expected it only with a URL of Postgres')
  }
  if (engine !== undefined) return moduleReport(engine, namespace)
  const path = resolve(file ?? target)
  const stats = statSync(path, { throwIfNoEntry: false })
  if (stats?.isFile()) return fileReport(path, everyPage)
  if (stats?.isDirectory() && file === undefined) return folderReport(path, everyPage)
  // A mistyped URL or connection string may contain a password.
  const shown = /[@=]/.test(target) ? 'not found' : JSON.stringify(target)
  throw new InvalidArgumentError(
    file === undefined
      ? `FOLDER is ${shown}; expected a folder or SQLite file that exists, or the URL of a server`
      : `the SQLite file is ${shown}; expected a file that exists`,
  )
}

/** Checks `otherwise`, and each other driver of the module that has checks. */
async function moduleReport(engine: string, namespace: string): Promise<Report> {
  const { otherwise, ...byPort } = await loadEngines({ file: undefined, engine })
  const main = otherwise as Driver<never>
  const findings = [...(await checkServer(main, namespace))]
  const checked = new Set([main])
  for (const [port, driver] of Object.entries<Driver<never>>(byPort)) {
    if (checked.has(driver) || driver.examine === undefined) continue
    checked.add(driver)
    for (const finding of await checkServer(driver, namespace))
      findings.push({ ...finding, text: `${port} on ${driver.name}: ${finding.text}` })
  }
  return { engine: main.name, findings }
}

function parseSqlitePath(target: string): string | undefined {
  if (target.startsWith('file://')) return fileURLToPath(target)
  return /^(?:sqlite:(?:\/\/)?|file:)(.*)/s.exec(target)?.[1]
}

async function folderReport(path: string, everyPage: boolean): Promise<Report> {
  const dataFolder = join(path, '.holdfast')
  const folders = existsSync(dataFolder) ? [dataFolder, path] : [path]
  const [folder = path] = folders
  const findings = [
    checkNode(process.versions.node),
    checkSqlite(),
    ...checkOpenFiles(),
    ...(await Promise.all([checkClock(), checkSync(folder)])),
    checkFileSystem(folder),
    checkSpace(folder),
    ...(await checkDatabases(folders, everyPage)),
  ]
  return { folder, findings }
}

/** Writes nothing, so it does not time the disk. */
async function fileReport(file: string, everyPage: boolean): Promise<Report> {
  const folder = dirname(file)
  const findings = [
    checkSqlite(),
    checkFileSystem(folder),
    checkSpace(folder),
    checkAccess(file),
    ...(await checkFiles([file], everyPage)),
  ]
  return { file, findings }
}

function formatFinding({ verdict, text, remedy, found }: Finding): string {
  // The findings of a server are too long for one line.
  const separator = found === undefined ? ': ' : `\n${'  to fix:'.padEnd(10)}`
  return `${verdict.padEnd(10)}${text}${remedy === undefined ? '' : separator + remedy}\n`
}
