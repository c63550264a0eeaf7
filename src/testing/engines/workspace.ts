/**
 * Temporary files of this process's servers: one folder with data and logs, deleted when the process ends.
 * It is below `HOLDFAST_ENGINE_DATA`, or the system's temporary folder.
 * Logs stay until then, also those of stopped servers, so that a failed test can still keep them.
 */
import { chmodSync, chownSync, cpSync, mkdirSync, mkdtempSync, readdirSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import process from 'node:process'
import { startWatchdog, type Watchdog } from './watchdog.ts'

export interface Workspace {
  readonly folder: string
  readonly watchdog: Watchdog
}

let workspace: Workspace | undefined
let folderCount = 0

export function openWorkspace(): Workspace {
  if (workspace === undefined) {
    const parent = process.env.HOLDFAST_ENGINE_DATA ?? tmpdir()
    // Short: a Unix socket's path has at most 107 bytes, and some servers put one beside their data.
    const folder = mkdtempSync(join(parent, 'hf-engines-'))
    chmodSync(folder, 0o755) // servers that run as another user must be able to traverse it
    mkdirSync(join(folder, 'logs'))
    workspace = { folder, watchdog: startWatchdog(folder) }
  }
  return workspace
}

export interface Owner {
  readonly uid?: number
  readonly gid?: number
}

/** A new empty folder that only the server's user can read. */
export function dataFolder(name: string, owner: Owner = {}): string {
  folderCount += 1
  const folder = join(openWorkspace().folder, `${name}-${folderCount}`)
  mkdirSync(folder, { mode: 0o700 })
  if (owner.uid !== undefined && owner.gid !== undefined) {
    chownSync(folder, owner.uid, owner.gid)
  }
  return folder
}

export const logFile = (name: string): string => join(openWorkspace().folder, 'logs', `${name}.log`)

/**
 * Copies the logs of all servers that this process has started to a folder that stays:
 * `HOLDFAST_ENGINE_LOGS`, or one below the system's temporary folder. Call it when a test has failed.
 *
 * @returns the folder, or `undefined` if no server was started.
 */
export function keepEngineLogs(label: string): string | undefined {
  if (workspace === undefined) return undefined
  const source = join(workspace.folder, 'logs')
  if (readdirSync(source).length === 0) return undefined
  const parent = process.env.HOLDFAST_ENGINE_LOGS ?? join(tmpdir(), 'holdfast-engine-logs')
  mkdirSync(parent, { recursive: true })
  const readable = label.replace(/[^\w-]+/g, '-').slice(0, 80)
  const target = mkdtempSync(join(parent, `${readable}-`))
  cpSync(source, target, { recursive: true })
  return target
}
