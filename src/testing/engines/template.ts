/**
 * Data folders copied from a template. To initialise a database takes more processor time than to start it, so that is
 * done once for each user and version, and the result stays in the user's cache.
 */
import { execFile } from 'node:child_process'
import { existsSync, mkdirSync, renameSync, rmSync } from 'node:fs'
import { homedir } from 'node:os'
import { join } from 'node:path'
import process from 'node:process'
import { promisify } from 'node:util'
import { dataFolder, type Owner } from './workspace.ts'

export interface Template {
  readonly engine: string
  /** Two versions never share a template. */
  version(): Promise<string>
  readonly owner: Owner
  /** Initialises an empty folder that belongs to the owner. */
  make(folder: string): Promise<void>
}

const execute = promisify(execFile)

/** Runs a program to completion. If it fails, the error includes its output. */
export function run(
  file: string,
  args: readonly string[],
  options: Owner & { readonly cwd?: string } = {},
): Promise<{ readonly stdout: string }> {
  return execute(file, [...args], options)
}

const templates = new Map<string, Promise<string>>()

export async function copyTemplate(template: Template): Promise<string> {
  const source = templates.get(template.engine) ?? ensureTemplate(template)
  templates.set(template.engine, source)
  const folder = dataFolder(template.engine, template.owner)
  await copy(await source, folder)
  return folder
}

/** `cp` keeps owners and modes, and shares blocks where the file system can. */
const copy = (source: string, target: string) => run('cp', ['-a', `${source}/.`, target])

async function ensureTemplate(template: Template): Promise<string> {
  const cache = join(process.env.XDG_CACHE_HOME ?? join(homedir(), '.cache'), 'holdfast')
  const target = join(cache, `${template.engine}-${await template.version()}`)
  if (existsSync(target)) return target

  const fresh = dataFolder(`new-${template.engine}`, template.owner)
  await template.make(fresh)
  const unfinished = `${target}.${process.pid}`
  mkdirSync(unfinished, { recursive: true })
  await copy(fresh, unfinished)
  try {
    renameSync(unfinished, target)
  } catch {
    rmSync(unfinished, { recursive: true }) // another process was first
  }
  rmSync(fresh, { recursive: true })
  return target
}
