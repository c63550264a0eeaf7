/**
 * The default SQLite file serves the ports that have no engine. It is refused where each machine would have its own, and
 * another engine is refused while the file holds work that would never run.
 */

import { errorMessage } from '../core/errors/describe-error.ts'
import { ConfigurationError } from '../core/errors/errors.ts'
import type { Driver, DriverContext, Port, PortDrivers } from '../core/ports/driver.ts'
import { type RecordPort, recordPorts } from '../core/ports/record-ports.ts'
import { isLoopback } from '../core/runtime/tls/credentials.ts'

type RecordDrivers = { readonly [Name in RecordPort]?: Driver<'records'> }

export interface FallbackOptions extends PortDrivers, RecordDrivers {
  /** The sign that this process is deployed, such as `NODE_ENV is production`. */
  readonly deployment?: string | undefined
  readonly listen?: string
}

/** The features that use each port, for error messages. */
const usedFor: Readonly<Record<Port, string>> = {
  leases: 'locks, semaphores and elections',
  registry: 'service discovery and membership',
  records: 'sagas, schedules, idempotency keys and counters',
  queues: 'queues',
  logs: 'topics',
  cache: 'caches',
  rates: 'rate limits',
  search: 'search indexes',
  database: 'outboxes and inboxes',
  jobs: 'jobs and workflows',
}

const portsWithWork: readonly Port[] = ['jobs', 'queues', 'logs', 'records', 'database']

const defaultPath = (namespace: string): string => `.holdfast/${encodeURIComponent(namespace)}.db`

const moveCommand = (namespace: string, target: string): string =>
  `npx holdfast move --from ${defaultPath(namespace)} --to ${target} --namespace ${namespace}`

/** An unreadable working directory counts as having no file. */
const findFile = ({ runtime }: DriverContext, path: string) =>
  runtime.disk.stat(path).catch(() => undefined)

export async function createDefaultDriver({
  runtime,
  namespace,
}: DriverContext): Promise<Driver<never>> {
  const { sqlite } = await import('../drivers/sqlite/driver.ts')
  await runtime.disk.makeDirectory('.holdfast')
  return sqlite(defaultPath(namespace))
}

/** @returns the sign that processes on other machines share this namespace, if there is one. */
export function signOfOtherMachines(options: FallbackOptions, port: Port): string | undefined {
  for (const name of [...(Object.keys(usedFor) as Port[]), ...recordPorts]) {
    const engine = options[name]?.name
    if (engine !== undefined && engine !== 'sqlite') return `the port ${name} is on ${engine}`
  }
  const { deployment, listen } = options
  // Clients on other machines may have the address, and need no registry.
  const isReachable = listen !== undefined && !isLoopback(listen) && port !== 'registry'
  return deployment ?? (isReachable ? `services listen at "${listen}"` : undefined)
}

/** Refuses the default file for a port, with the line to add. */
export async function refuseFallback(
  context: DriverContext,
  options: FallbackOptions,
  port: Port,
  sign: string,
): Promise<never> {
  const path = defaultPath(context.namespace)
  const named = (Object.keys(usedFor) as Port[]).map((name) => options[name])
  const capable = named.find((one) => one && one.name !== 'sqlite' && port in one.offers)
  const hasFile = (await findFile(context, path)) !== undefined
  const localPath = hasFile ? path : path.replace('.holdfast/', '')
  const sentences = [
    `${sign}, but no engine is named for ${port} (${usedFor[port]}), and a local SQLite file is not shared between machines`,
    `Add to holdfast() "${port}: ${capable?.name ?? 'postgres'}(…)", or "otherwise" for all ports. On a single machine, add "otherwise: sqlite('${localPath}')"`,
  ]
  if (hasFile) {
    sentences.push(
      `That file has the data of earlier runs; "${moveCommand(context.namespace, 'URL')} --ports PORTS" takes it to the shared engine`,
    )
  }
  throw new ConfigurationError(sentences.join('. '), { details: { port } })
}

/**
 * Call it before a named engine is opened, because `holdfast move` refuses a target that has data.
 * @throws {ConfigurationError} the default file has unfinished work of a port that another engine serves, or cannot be read.
 */
export async function requireNoStrandedWork(
  context: DriverContext,
  driverOf: (port: Port) => Driver<never> | undefined,
): Promise<void> {
  const { namespace } = context
  const path = defaultPath(namespace)
  const file = await findFile(context, path)
  if (file === undefined) return
  const ports: Port[] = []
  for (const port of portsWithWork) {
    if (await isElsewhere(context, driverOf(port), file.id)) ports.push(port)
  }
  if (ports.length === 0) return
  const { findUnfinishedWork } = await import('../drivers/sqlite/transfer/unfinished-work.ts')
  const work = await findUnfinishedWork(context, path, ports).catch((cause: unknown) => {
    throw new ConfigurationError(
      `this node uses another engine, and cannot check whether ${path} still holds work: ${errorMessage(cause)}. Rename or delete the file if it holds none`,
      { cause, details: { path } },
    )
  })
  if (work.length === 0) return
  throw new ConfigurationError(
    `this node uses another engine, but ${path} still holds ${work.join(', and ')}, which would never be processed. Finish that work on the file, or stop the service and run "${moveCommand(namespace, 'URL')}". To abandon it, rename or delete the file`,
    { details: { path, work: work.join(', ') } },
  )
}

/** A program may name the default file itself, under any path or through a connection of its own. */
async function isElsewhere(
  context: DriverContext,
  driver: Driver<never> | undefined,
  fileId: string,
): Promise<boolean> {
  if (driver === undefined) return false
  if (driver.name !== 'sqlite') return true
  const location = driver.location?.()
  if (location === undefined) return false
  const { createPathResolver } = await import('../drivers/sqlite/file-url.ts')
  const path = await createPathResolver(location)(context.runtime)
  return (await findFile(context, path))?.id !== fileId
}
