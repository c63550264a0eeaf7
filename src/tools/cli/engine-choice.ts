/**
 * The engine of a command that opens a node: `--file` or `--engine`.
 */

import { existsSync } from 'node:fs'
import { resolve } from 'node:path'
import process from 'node:process'
import { pathToFileURL } from 'node:url'
import { InvalidArgumentError } from '../../core/errors/errors.ts'
import { shownValue } from '../../core/options/arguments.ts'
import type { Driver, NodePort } from '../../core/ports/driver.ts'
import type { HoldfastNode } from '../../core/ports/node.ts'
import { recordPorts } from '../../core/ports/record-ports.ts'
import { sqlite } from '../../drivers/sqlite/driver.ts'
import { commandNode } from '../../node/holdfast.ts'
import type { HoldfastOptions } from '../../node/index.ts'
import { defaultFile } from './store/sqlite-store.ts'

export interface EngineChoice {
  readonly file: string | undefined
  readonly engine: string | undefined
}

export type EngineModule = Pick<HoldfastOptions, 'otherwise' | NodePort> & {
  /** For `holdfast reencrypt`. */
  readonly databases?: readonly Driver<'database'>[]
}

/** The ports for which the module may export a driver of their own. */
export const modulePorts: readonly NodePort[] = [
  'records',
  'queues',
  'logs',
  'jobs',
  'database',
  'search',
  'cache',
  'rates',
  'leases',
  'registry',
  ...recordPorts,
]

export const importEngineModule = (path: string): Promise<EngineModule> =>
  import(pathToFileURL(resolve(path)).href)

export async function loadEngines({
  file,
  engine,
}: EngineChoice): Promise<Pick<HoldfastOptions, 'otherwise' | NodePort>> {
  if (engine === undefined) return file === undefined ? {} : { otherwise: sqlite(file) }
  if (file !== undefined) {
    throw new InvalidArgumentError('--file and --engine were given; expected one of them')
  }
  const exported = await importEngineModule(engine)
  const { otherwise } = exported
  const byPort = modulePorts.flatMap((port) =>
    exported[port]?.offers ? [[port, exported[port]]] : [],
  )
  if (typeof otherwise?.open === 'function') return { otherwise, ...Object.fromEntries(byPort) }
  throw new InvalidArgumentError(
    `"otherwise" of ${shownValue(engine)} is ${shownValue(otherwise)}; expected a driver`,
  )
}

type NodeTarget = EngineChoice & { readonly namespace: string }

export const readEnvSecrets = (): string[] | undefined =>
  (process.env.HOLDFAST_SECRETS || undefined)?.split(',')

export async function createNode(target: NodeTarget): Promise<HoldfastNode> {
  const secrets = readEnvSecrets()
  return commandNode({ namespace: target.namespace, secrets, ...(await loadEngines(target)) })
}

/** Runs `work` with a node on an existing store, and then stops the node. */
export async function withNode(
  target: NodeTarget,
  work: (node: HoldfastNode) => Promise<number>,
): Promise<number> {
  const { engine, file = engine === undefined ? defaultFile(target.namespace) : undefined } = target
  // A typo would otherwise create an empty file, in which the command finds no problems.
  if (file !== undefined && !existsSync(file)) {
    throw new InvalidArgumentError(`--file is ${shownValue(file)}; expected a file that exists`)
  }
  const node = await createNode({ ...target, file })
  return work(node).finally(() => node.stop())
}
