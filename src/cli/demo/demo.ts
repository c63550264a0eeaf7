/**
 * `holdfast demo`: runs `holdfast up` on the copy of `examples/shop` that ships in the package.
 */
import { join } from 'node:path'
import process from 'node:process'
import { ConfigurationError } from '../../errors.ts'
import { requirePackageFile } from '../../runtime/nodejs/package-files/location.ts'
import { loadSqlite } from '../../runtime/nodejs/sqlite/sqlite-library.ts'
import { SqliteFailure, sqliteCodes } from '../../runtime/sqlite/sqlite.ts'
import { dataFolderOf } from '../up/data-folder.ts'
import { bringUp, type UpRequest } from '../up/up.ts'

export interface DemoRequest extends Omit<UpRequest, 'plan'> {
  readonly idle: boolean
}

export async function runDemo({ idle, ...request }: DemoRequest): Promise<void> {
  const plan = requirePackageFile('examples/shop/plan.js', 'holdfast demo')
  const data = dataFolderOf(request.data)
  lockFolder(data)
  // The shop's processes inherit these.
  process.env.HOLDFAST_SHOP_OBSERVE ??= 'traces'
  process.env.SHOP_CUSTOMERS = idle ? 'off' : 'on'
  stopWithParent()
  await bringUp({ ...request, plan, data })
}

/**
 * Two shops on one folder would run processes with the same names. The lock is an open SQLite transaction, which the
 * operating system releases however this process ends.
 */
function lockFolder(folder: string): void {
  const lock = loadSqlite().open(join(folder, 'demo.lock'))
  try {
    lock.exec('PRAGMA busy_timeout = 1000; PRAGMA journal_mode = MEMORY; BEGIN EXCLUSIVE')
  } catch (cause) {
    if (!(cause instanceof SqliteFailure) || cause.resultCode !== sqliteCodes.busy) throw cause
    throw new ConfigurationError(
      `another demo is running on ${folder}; stop it, or choose another folder with --data`,
      { cause },
    )
  }
  // The listener also keeps the connection from being garbage-collected.
  process.once('exit', () => lock.close())
}

/** npm and npx start a command through a shell, which can end without passing the signal on. */
function stopWithParent(): void {
  if (process.env.npm_lifecycle_event === undefined) return
  const parent = process.ppid
  setInterval(() => {
    if (process.ppid !== parent) process.kill(process.pid, 'SIGTERM')
  }, 1_000).unref()
}
