/**
 * A node on the store of an application, for an operator. It creates no database, table or namespace.
 */

import { existsSync } from 'node:fs'
import { userInfo } from 'node:os'
import process from 'node:process'
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import type { Driver } from '../../../core/ports/driver.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { nodeRuntime } from '../../../core/runtime/nodejs/node-runtime.ts'
import { sqlite } from '../../../drivers/sqlite/driver.ts'
import { commandNode } from '../../../node/holdfast.ts'
import { loadEngines, modulePorts, readEnvSecrets } from '../engine-choice.ts'
import { brokerDriver, schemeOf, serverDriver } from './drivers.ts'
import { chooseNamespace, defaultFile, listSqliteNamespaces } from './sqlite-store.ts'
import { type StoreValues, storeForms } from './store-options.ts'

interface OpenStore {
  readonly driver: Driver<never>
  readonly namespaces: () => Promise<readonly string[]>
}

async function open(subject: string, store: string, values: StoreValues): Promise<OpenStore> {
  const { schema, namespace } = values
  const broker = subject === '--queues' || subject === '--logs' ? brokerDriver(store) : undefined
  const driver = await (serverDriver(store, { schema, migrate: false }) ?? broker)
  if (driver !== undefined) return { driver, namespaces: () => listNamespaces(driver, namespace) }
  const path = store.replace(/^(sqlite|file):(\/\/)?/, '')
  // It may be a URL with a password, so it is not shown.
  if (schemeOf(path) !== undefined || !existsSync(path)) {
    throw new InvalidArgumentError(
      `${subject} is neither a known URL nor a file that exists; expected ${storeForms}, or --engine`,
    )
  }
  const namespaces = listSqliteNamespaces(path)
  if (namespaces !== undefined) return { driver: sqlite(path), namespaces: async () => namespaces }
  throw new InvalidArgumentError(
    `${path} is not a store of Holdfast 0.2 or later. For your own SQLite database, use --engine`,
  )
}

async function listNamespaces(driver: Driver<never>, wanted?: string): Promise<readonly string[]> {
  return (await driver.namespaces?.({ runtime: nodeRuntime(), wanted })) ?? []
}

async function openEngines(values: StoreValues) {
  const { engine, namespace, store = process.env.HOLDFAST_STORE || undefined } = values
  if (engine === undefined) {
    const { driver, namespaces } = await open('the store', store ?? defaultFile(namespace), values)
    return { drivers: { otherwise: driver }, found: await namespaces(), url: store }
  }
  if (values.store !== undefined) {
    throw new InvalidArgumentError('a store and --engine were given; expected one of them')
  }
  const drivers = await loadEngines({ engine, file: undefined })
  const found = namespace === undefined && drivers.otherwise && listNamespaces(drivers.otherwise)
  return { drivers, found: (await found) || [], url: undefined }
}

export async function openNode(values: StoreValues): Promise<HoldfastNode> {
  const { drivers, found, url } = await openEngines(values)
  const allNamespaces = new Set(found)
  // Ports on one engine share its driver. Otherwise a command would read that engine once for each.
  const byUrl = new Map<string, Driver<never>>()
  if (url !== undefined && drivers.otherwise !== undefined) byUrl.set(url, drivers.otherwise)
  for (const port of modulePorts) {
    const portUrl = values[port]
    if (portUrl === undefined) continue
    if (!byUrl.has(portUrl)) {
      const { driver, namespaces } = await open(`--${port}`, portUrl, values)
      for (const name of await namespaces()) allNamespaces.add(name)
      byUrl.set(portUrl, driver)
    }
    Object.assign(drivers, { [port]: byUrl.get(portUrl) })
  }
  const namespace = chooseNamespace(values.namespace, [...allNamespaces])
  return commandNode({ namespace, secrets: readEnvSecrets(), ...drivers })
}

/** Who runs this command, for the action log. */
export const operatorName = (): string =>
  `${process.env.USER || process.env.USERNAME || accountName()} (command line)`

function accountName(): string {
  try {
    return userInfo().username
  } catch {
    // A container may run under an id that has no account.
    return `uid ${process.getuid?.() ?? 'unknown'}`
  }
}
