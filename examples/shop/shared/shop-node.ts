/**
 * What every service of the shop has in common: a node on the shop's shared file, stopped with the
 * process.
 */
import { type HoldfastNode, type HoldfastOptions, holdfast, type PortDrivers } from 'holdfast'
import type { ServiceContext } from 'holdfast/cli'
import { sqlite } from 'holdfast/drivers/sqlite'
import type { Runtime } from 'holdfast/runtime'
import type { ServeOptions } from 'holdfast/services'
import type { DatabasePlace } from './databases.ts'

/** What an instance is given. A process of this machine and one of the simulator are started alike. */
export interface ShopContext
  extends Omit<ServiceContext, 'service' | 'drivers' | 'allowOperator'>,
    DatabasePlace {
  /** The simulator has no console. */
  readonly allowOperator?: ServiceContext['allowOperator']
  /** Where the platform is kept, where it is not in the shop's own files. */
  readonly drivers?: PortDrivers
  /** The database of the shop's tables, if they are not in files. */
  readonly tablesDriver?: PortDrivers['database']
  /** How the services are served, if the registry asks for it. */
  readonly served?: ServeOptions
  readonly release?: string
  readonly tracers?: HoldfastOptions['observe']
  /** Default: the real machine. */
  readonly runtime?: Runtime
  /** The variables of the README. Default: none is set. */
  readonly environment?: Readonly<Record<string, string | undefined>>
}

export interface ShopNodeOptions extends Pick<HoldfastOptions, 'listen'> {
  /** Whose records it uses. Unless an engine was named for them, they lie in a file of their own. */
  readonly recordsOf?: string
}

/** The registry, the locks and the queues of the shop live in one file; each service has its own besides. */
export function shopNode(
  {
    instance,
    dataFolder,
    observer,
    runtime,
    drivers,
    onStop,
    allowOperator,
    release,
    tracers = [],
  }: ShopContext,
  { recordsOf, ...options }: ShopNodeOptions = {},
): HoldfastNode {
  const node = holdfast({
    namespace: 'shop',
    otherwise: sqlite(`${dataFolder}/platform.db`),
    search: sqlite(`${dataFolder}/search.db`),
    ...(recordsOf ? { records: sqlite(`${dataFolder}/${recordsOf}-sagas.db`) } : {}),
    ...options,
    ...drivers,
    ...(release ? { release } : {}),
    process: instance,
    observe: [observer, ...tracers],
    ...(runtime ? { runtime } : {}),
  })
  onStop(() => node.stop())
  allowOperator?.(node)
  return node
}

/** Calls between services: long enough for an instance to be replaced, short enough to notice. */
export const callOptions = { timeoutMs: 5_000, attemptsMax: 4 } as const
