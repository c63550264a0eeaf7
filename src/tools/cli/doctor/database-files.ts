/**
 * Checks the integrity and format of SQLite files, and which processes have them open. Headers are read directly, because
 * SQLite would recover the log left by a crash and thereby change the file.
 */

import {
  existsSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  realpathSync,
  statSync,
} from 'node:fs'
import { join } from 'node:path'
import process from 'node:process'
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { checkSqliteFile } from '../../../core/runtime/nodejs/sqlite/sqlite-check.ts'
import { checkHeader } from '../../../core/runtime/nodejs/sqlite/sqlite-open.ts'
import { primaryCode } from '../../../core/runtime/sqlite/sql-failure.ts'
import { sqliteCodes } from '../../../core/runtime/sqlite/sqlite.ts'
import { migrations } from '../../../drivers/sqlite/migrations.ts'
import { type Finding, formatSize } from './finding.ts'
import { checkTablesInFile } from './tables.ts'
import { readUserVersion } from './user-version.ts'

export async function checkDatabases(
  folders: readonly string[],
  everyPage: boolean,
): Promise<readonly Finding[]> {
  const paths = folders.flatMap((folder) =>
    readdirSync(folder)
      .filter((name) => name.endsWith('.db'))
      .map((name) => join(folder, name)),
  )
  if (paths.length === 0) {
    return [{ verdict: 'good', subject: 'files', text: 'there are no database files yet' }]
  }
  return checkFiles(paths, everyPage)
}

export async function checkFiles(
  paths: readonly string[],
  everyPage: boolean,
): Promise<readonly Finding[]> {
  const holders = findFileHolders(paths)
  const findings: Finding[] = []
  for (const path of paths) {
    const finding = checkFile(path, holders.get(path) ?? [], everyPage)
    findings.push(finding)
    if (finding.verdict !== 'bad' && isSafeToOpen(path, holders.has(path))) {
      // The other checks report an unusable SQLite, and a file that this user may not open.
      findings.push(...(await checkTablesInFile(path).catch(() => [])))
    }
  }
  return findings
}

/** Whether SQLite would find no log of a crash to recover. */
const isSafeToOpen = (path: string, isShared: boolean): boolean =>
  isShared || !['-wal', '-journal'].some((suffix) => existsSync(path + suffix))

function checkFile(path: string, holders: readonly string[], everyPage: boolean): Finding {
  const subject = path
  try {
    checkHeader(path)
    const version = readUserVersion(path)
    const latestVersion = migrations.length
    const size = formatSize(statSync(path).size)
    const holdersText =
      holders.length === 0 ? 'no process has it open' : `open in ${holders.join(', ')}`
    const text = `"${path}": ${size}, format ${version}, ${holdersText}`
    if (everyPage) {
      const damage = checkPages(path)
      if (damage !== undefined) return damage
    }
    if (version <= latestVersion) return { verdict: 'good', subject, text }
    const remedy = `this Holdfast knows formats up to ${latestVersion}; unless the tables are your own, upgrade it`
    return { verdict: 'doubtful', subject, text, remedy }
  } catch (error) {
    const text = errorMessage(error)
    return { verdict: 'bad', subject, text }
  }
}

/** @returns `undefined` if all pages are intact. */
function checkPages(path: string): Finding | undefined {
  const subject = path
  const { size } = statSync(path)
  if (size > 2e9) process.stderr.write(`reading ${path}, ${formatSize(size)}\n`)
  let findings: readonly string[]
  try {
    findings = checkSqliteFile(path)
  } catch (error) {
    if (primaryCode(error) !== sqliteCodes.busy) throw error
    const text = `"${path}" was not read: a process keeps it to itself`
    return { verdict: 'doubtful', subject, text, remedy: 'stop the process that has it open' }
  }
  const [first, ...more] = findings
  if (first === undefined) return undefined
  const text = `"${path}" is damaged: ${first}${more.length > 0 ? `, and ${more.length} more` : ''}`
  return { verdict: 'bad', subject, text, remedy: 'restore a copy' }
}

/**
 * Returns the processes that have each file open, such as `4711 (node)`. It works only on Linux, and sees only processes that
 * this user may inspect.
 */
function findFileHolders(paths: readonly string[]): ReadonlyMap<string, readonly string[]> {
  const holders = new Map<string, string[]>()
  if (process.platform !== 'linux') return holders
  const byTarget = new Map(paths.map((path) => [realpathSync(path), path]))
  for (const pid of readdirSync('/proc').filter((name) => /^\d+$/.test(name))) {
    const targets = new Set(listOpenFiles(pid))
    for (const [target, path] of byTarget) {
      if (!targets.has(target)) continue
      holders.set(path, [...(holders.get(path) ?? []), `${pid} (${readProcessName(pid)})`])
    }
  }
  return holders
}

function listOpenFiles(pid: string): readonly string[] {
  try {
    return readdirSync(`/proc/${pid}/fd`).flatMap((name) => {
      try {
        return [readlinkSync(`/proc/${pid}/fd/${name}`)]
      } catch {
        return [] // The descriptor has been closed.
      }
    })
  } catch {
    return [] // The process has exited, or belongs to another user.
  }
}

function readProcessName(pid: string): string {
  try {
    return readFileSync(`/proc/${pid}/comm`, 'utf8').trim()
  } catch {
    return 'ended'
  }
}
