/**
 * The options of `holdfast()`, checked before anything is opened.
 */

import { InvalidArgumentError } from '../core/errors/errors.ts'
import type { Observer } from '../core/observability/observer.ts'
import {
  requireBoolean,
  requireRuntime,
  requireText,
  shownValue,
} from '../core/options/arguments.ts'
import type { MisuseContext } from '../core/options/misuse.ts'
import { checkOptionNames, type OptionNames, optionNames } from '../core/options/option-names.ts'
import type { Driver, NodePort, PortDrivers } from '../core/ports/driver.ts'
import type { StopOptions } from '../core/ports/node.ts'
import { recordPorts } from '../core/ports/record-ports.ts'
import { requireSecrets } from '../core/primitives/encryption/keyring.ts'
import type { Runtime } from '../core/runtime/runtime.ts'
import { type MutualTls, requireLoopback, requireTls } from '../core/runtime/tls/credentials.ts'

export interface HoldfastOptions extends PortDrivers {
  /**
   * Prefixes every key on every engine, 1 to 100 characters. Processes with the same namespace and engine share their
   * state.
   */
  readonly namespace: string
  /**
   * The driver for every port that is not named. The default is refused in production, and beside an engine that machines share.
   * @defaultValue the SQLite file `.holdfast/<namespace>.db`
   */
  readonly otherwise?: Driver<never>
  /**
   * The driver for `sessions()`.
   * @defaultValue the driver of `records`
   */
  readonly sessions?: Driver<'records'>
  /**
   * The driver for `store()`, and for the stores of other libraries that build on it, such as those of express-session and Keyv.
   * @defaultValue the driver of `records`
   */
  readonly stores?: Driver<'records'>
  /**
   * The driver for idempotency keys.
   * @defaultValue the driver of `records`
   */
  readonly idempotency?: Driver<'records'>
  /**
   * The driver for `counter()`. Sequences and snowflake ids stay with `records`.
   * @defaultValue the driver of `records`
   */
  readonly counters?: Driver<'records'>
  /**
   * Names this process in logs and in the console, 1 to 200 characters. Prefer a name that is stable across restarts.
   * @defaultValue the host name and process id
   */
  readonly process?: string
  /** The version of your application, 1 to 200 characters. Services are registered with it, for `rollout`. */
  readonly release?: string
  /**
   * The `host:port` on which services listen. Any address but loopback needs `tls`.
   * @defaultValue '127.0.0.1:0'
   */
  readonly listen?: string
  /**
   * The `host:port` that other processes connect to.
   * @defaultValue the listening address
   */
  readonly advertise?: string
  /**
   * Mutual TLS between nodes. The first name in the certificate is the caller's name, and a server's certificate names each
   * service that it serves. Without it a node listens on this machine only; `false` listens anywhere, in the clear.
   */
  readonly tls?: MutualTls | false
  /**
   * Encrypts stored values. The first secret encrypts and all decrypt; each has 32 to 1_000 random characters. The word
   * `unencrypted` among them stands for plain values, which are otherwise refused.
   */
  readonly secrets?: readonly string[] | undefined
  /**
   * Receives events, spans and metrics. An observer may omit methods. `[]` turns logging off.
   * @defaultValue warnings, errors and recoveries on standard error
   */
  readonly observe?: readonly Partial<Observer>[]
  /**
   * Whether an unknown option is an error. With `false` it is ignored, with a warning.
   * @defaultValue true
   */
  readonly strict?: boolean
  /**
   * Returns the process's one node of this namespace, for frameworks that evaluate a module again, such as Next.js. A definition
   * or `consume` of a name then replaces the earlier one, which drains. The drivers and observers of the first call stay.
   * `false` turns off the warning about a second node with the same workers.
   */
  readonly singleton?: boolean
  /**
   * Clocks, network and disk, for the simulator and for tests. It has its own process name, so `process` is then ignored.
   * @defaultValue the Node.js runtime
   */
  readonly runtime?: Runtime
}

export const ports: readonly NodePort[] = [
  'leases',
  'registry',
  'records',
  'queues',
  'logs',
  'cache',
  'rates',
  'search',
  'database',
  'jobs',
  ...recordPorts,
]

const names = optionNames<HoldfastOptions>(
  {
    namespace: true,
    otherwise: true,
    process: true,
    release: true,
    listen: true,
    advertise: true,
    tls: true,
    secrets: true,
    observe: true,
    strict: true,
    singleton: true,
    runtime: true,
    leases: true,
    registry: true,
    records: true,
    queues: true,
    logs: true,
    cache: true,
    rates: true,
    search: true,
    database: true,
    jobs: true,
    sessions: true,
    stores: true,
    idempotency: true,
    counters: true,
  },
  {
    locks: 'leases',
    lock: 'leases',
    elections: 'leases',
    topics: 'logs',
    topic: 'logs',
    workflows: 'jobs',
    schedules: 'records',
    limiters: 'rates',
    discovery: 'registry',
    driver: 'otherwise',
    engine: 'otherwise',
    store: 'otherwise',
    connection: 'otherwise',
    url: 'otherwise',
    redis: 'otherwise',
    postgres: 'otherwise',
    logger: 'observe',
    prefix: 'namespace',
  },
)

/** Refused even with `strict: false`: ignoring one would leave the stored data behind, or change how long work is held and kept. */
const removedOptions: Readonly<Record<string, string>> = {
  path: 'otherwise: sqlite(path)',
  work: 'queues',
  observer: 'observe: [observer]',
  registrationTtlMs: 'ttlMs of serve()',
  sagas: 'concurrency, ttlMs and retainMs of saga(), and records for their driver',
}

export const stopNames: OptionNames = optionNames<StopOptions>(
  { drainMs: true },
  { timeout: 'drainMs', timeoutMs: 'drainMs', force: 'drainMs', graceful: 'drainMs' },
)

/** @throws {InvalidArgumentError} an option is unknown. */
export function checkNames(context: MisuseContext, options: HoldfastOptions): void {
  checkOptionNames(context, 'holdfast()', options, names)
}

/** @throws {InvalidArgumentError} names the option, the value and the expectation. */
export function checkOptions(options: HoldfastOptions): void {
  if (typeof options !== 'object' || options === null) {
    throw new InvalidArgumentError(
      `holdfast() got ${options === null ? 'null' : `a ${typeof options}`}; expected { namespace: 'shop' }`,
    )
  }
  requireNamespace(options.namespace)
  for (const [name, replacement] of Object.entries(removedOptions)) {
    if (Reflect.get(options, name) === undefined) continue
    throw new InvalidArgumentError(`holdfast() has no option "${name}"; use ${replacement}`)
  }
  for (const name of ['process', 'release', 'listen', 'advertise'] as const) {
    const value = options[name]
    if (value !== undefined) requireText(name, value, 200)
  }
  for (const name of [...ports, 'otherwise'] as const) {
    const driver: Partial<Driver<never>> | undefined = options[name]
    if (driver === undefined) continue
    if (typeof driver?.open === 'function' && typeof driver.offers === 'object') continue
    throw new InvalidArgumentError(
      `${name} is not a driver; expected one of holdfast/drivers/…, for example sqlite('data/shop.db')`,
    )
  }
  if (options.strict !== undefined) requireBoolean('strict', options.strict)
  if (options.singleton !== undefined) requireBoolean('singleton', options.singleton)
  if (options.runtime !== undefined) requireRuntime(options.runtime)
  if (options.observe !== undefined && !Array.isArray(options.observe)) {
    throw new InvalidArgumentError(
      'observe is not a list; expected [logger(pino)], or [] for silence',
    )
  }
  if (options.secrets !== undefined) requireSecrets(options.secrets)
  checkTls(options)
}

/**
 * Refuses a namespace that continues another with the start of a stored key, and so could reach its data: an idempotency key
 * (`shop/3:pay`), or a closed hash tag of Redis (`shop:rates}`).
 */
function requireNamespace(namespace: string): void {
  requireText('namespace', namespace, 100)
  const hasResponseKey = Array.from(namespace.matchAll(/(?<=.)\/(\d+):/g)).some(
    ({ 0: prefix, 1: length, index }) =>
      `${namespace}/`[index + prefix.length + Number(length)] === '/',
  )
  if (!hasResponseKey && !/.:(rates|queue:.*|log:.*)\}/s.test(namespace)) return
  throw new InvalidArgumentError(
    `namespace is ${shownValue(namespace)}, which looks like a stored key of a shorter namespace; expected another name`,
  )
}

function checkTls({ tls, listen, runtime }: HoldfastOptions): void {
  if (tls === false) return
  if (tls !== undefined) requireTls('tls', tls, 'mutual')
  // A custom runtime belongs to a test, whose network is trusted.
  else if (listen !== undefined && runtime === undefined) {
    requireLoopback('listen', listen, 'tls (or tls: false, in a network that you trust)')
  }
}
