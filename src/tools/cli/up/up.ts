/**
 * `holdfast up PLAN` starts and supervises a system on this machine, and shuts it down gracefully.
 */

import { accessSync, constants, existsSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join, resolve } from 'node:path'
import process from 'node:process'
import { pathToFileURL } from 'node:url'
import { errorMessage, errorText } from '../../../core/errors/describe-error.ts'
import { ConfigurationError } from '../../../core/errors/errors.ts'
import { makePrivateFolder } from '../../../core/runtime/nodejs/private-files.ts'
import { loadSqlite } from '../../../core/runtime/nodejs/sqlite/sqlite-library.ts'
import { SqliteFailure, sqliteCodes } from '../../../core/runtime/sqlite/sqlite.ts'
import { createAccess } from '../../console/server/access.ts'
import { createProcessLogs } from '../logs/process-logs.ts'
import { stopRequested } from '../stop-request.ts'
import { consoleUrl, resolveToken } from './console-token.ts'
import type { DriverNames } from './driver-names.ts'
import { type Plan, resolvePlan, withDrivers } from './plan.ts'
import { openPublicServer, type PublicServer } from './public-server.ts'
import { createSupervisor } from './supervisor.ts'

export interface UpRequest {
  /** The path of the module that exports the plan. */
  readonly plan: string
  readonly port: number
  readonly host: string
  readonly names: readonly string[]
  readonly data: string | undefined
  /** Without `data`, a clean stop removes the new folder. */
  readonly isDisposable?: boolean
  /** `order=2,inventory=2` */
  readonly instances: string | undefined
  readonly drainMaxMs: number
  /** Longest time for all instances to become ready. Without it there is no limit. */
  readonly readyMaxMs: number | undefined
  /** Engines by name or URL, as the plan offers them. */
  readonly otherwise: string
  readonly leases: string | undefined
  readonly registry: string | undefined
  readonly records: string | undefined
  readonly queues: string | undefined
  /** Selects the lines for the terminal. The console's logs keep all that the services write. */
  isPrinted?(line: string): boolean
}

/** Resolves when all instances are ready. The process then runs until it receives a signal. */
export async function runUp(request: UpRequest): Promise<void> {
  const { host, port, names, drainMaxMs, readyMaxMs, otherwise } = request
  const token = resolveToken(host, process.env.HOLDFAST_TOKEN)
  // Services inherit this environment, and must not get operator access to each other.
  delete process.env.HOLDFAST_TOKEN
  const access = createAccess({ listensOn: host, names, token: token.value })

  const path = resolve(request.plan)
  const drivers: DriverNames = {
    otherwise,
    leases: request.leases ?? otherwise,
    registry: request.registry ?? otherwise,
    records: request.records ?? otherwise,
    queues: request.queues ?? otherwise,
  }
  const plan = resolvePlan(withDrivers(await loadPlan(path), drivers), request.instances)
  requireEntries(plan, dirname(path))
  const dataFolder = createDataFolder(request.data)
  if (request.data !== undefined) lockFolder(dataFolder, plan.name)
  const log = (line: string): void => {
    if (request.isPrinted?.(line) !== false) process.stdout.write(`${line}\n`)
  }
  log(`${plan.name}: data in ${dataFolder}`)
  const { attach, write: output } = createProcessLogs(plan.name, dataFolder)
  const running = attach(
    createSupervisor({ plan, drivers, dataFolder, baseFolder: dirname(path), log, output }),
  )

  let server: PublicServer | undefined
  let stopping: Promise<void> | undefined
  const shutDown = (code: number): Promise<void> => {
    stopping ??= (async () => {
      log('stopping: draining every service')
      const exitTimer = setTimeout(() => process.exit(1), drainMaxMs * (plan.services.length + 1))
      exitTimer.unref()
      // An open WebSocket would hold its service for the whole drain.
      server?.closeWebSockets()
      await running.stop(drainMaxMs)
      await server?.close()
      if (code === 0 && request.isDisposable && request.data === undefined)
        rmSync(dataFolder, { recursive: true, force: true })
      process.exit(code)
    })()
    return stopping
  }
  for (const signal of ['SIGTERM', 'SIGINT'] as const) process.on(signal, () => void shutDown(0))
  void stopRequested().then(() => shutDown(0))

  // Bind the port first, so that no service has started if it is in use.
  server = await openPublicServer(running, plan, { host, port, access }).catch((error: unknown) => {
    if (request.data === undefined) rmSync(dataFolder, { recursive: true })
    throw error
  })
  try {
    if (stopping === undefined) running.start()
    await running.whenReady(readyMaxMs)
    if (stopping !== undefined) return
    log(`${plan.name} is ready: http://${server.address}/`)
    if (plan.page) log(`try it: http://${server.address}${plan.page}`)
    if (token.made)
      log(`open the console with its token: ${consoleUrl(server.address, token.value)}`)
  } catch (error) {
    const message = errorMessage(error)
    process.stderr.write(`holdfast: ${message}\n`)
    await shutDown(1)
  }
}

async function loadPlan(path: string): Promise<Plan> {
  const loaded: unknown = await import(pathToFileURL(path).href).catch((cause: unknown) => {
    throw new ConfigurationError(`cannot load the plan ${path}: ${errorText(cause)}`, { cause })
  })
  if (typeof loaded === 'object' && loaded !== null && 'plan' in loaded) return loaded.plan as Plan
  throw new ConfigurationError(`${path} does not export "plan"`)
}

function requireEntries(plan: Plan, baseFolder: string): void {
  for (const { name, entry } of plan.services) {
    if (existsSync(resolve(baseFolder, entry))) continue
    throw new ConfigurationError(`the entry of service "${name}" is missing: ${entry}`)
  }
}

// The data folder of `holdfast up` and `holdfast demo`.

/** Makes the folder, or a temporary one. @throws {ConfigurationError} it cannot be made or written. */
function createDataFolder(path: string | undefined): string {
  try {
    if (path === undefined) return mkdtempSync(join(tmpdir(), 'holdfast-'))
    const folder = resolve(path)
    makePrivateFolder(folder)
    accessSync(folder, constants.W_OK | constants.X_OK)
    return folder
  } catch (cause) {
    const subject = path === undefined ? `the folder ${tmpdir()}` : `--data ${resolve(path)}`
    throw new ConfigurationError(
      `${subject} cannot be used: ${(cause as Error).message}; choose a writable folder with --data`,
      { cause },
    )
  }
}

/**
 * Two runs of a plan on one folder would run processes with the same names. The lock is an open SQLite transaction, which the
 * operating system releases however this process ends.
 */
function lockFolder(folder: string, plan: string): void {
  const lock = loadSqlite().open(join(folder, `${encodeURIComponent(plan)}.lock`))
  try {
    lock.exec('PRAGMA busy_timeout = 1000; PRAGMA journal_mode = MEMORY; BEGIN EXCLUSIVE')
  } catch (cause) {
    if (!(cause instanceof SqliteFailure) || cause.resultCode !== sqliteCodes.busy) throw cause
    throw new ConfigurationError(
      `"${plan}" is already running on ${folder}; stop it, or choose another folder with --data`,
      { cause },
    )
  }
  // The listener also keeps the connection from being garbage-collected.
  process.once('exit', () => lock.close())
}
