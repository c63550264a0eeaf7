/**
 * The main entry point. `holdfast()` creates a node, which features take as their first argument. The node starts and stops
 * them, opens their ports on demand, and emits their events.
 */

import { errorFields } from '../core/errors/describe-error.ts'
import { ClosedError } from '../core/errors/errors.ts'
import { type Observer, tellAll } from '../core/observability/observer.ts'
import { type Publications, publications } from '../core/observability/publications.ts'
import { drainMsOf } from '../core/options/arguments.ts'
import { checkOptionNames } from '../core/options/option-names.ts'
import { createPoolHolds } from '../core/options/pool-holds.ts'
import type { DriverContext, NodePort } from '../core/ports/driver.ts'
import type { Events, HoldfastNode } from '../core/ports/node.ts'
import { keyring } from '../core/primitives/encryption/keyring.ts'
import type { Timer } from '../core/runtime/clock.ts'
import { lazyModule } from '../core/runtime/lazy-module.ts'
import { withoutContext } from '../core/runtime/lifecycle/continuation.ts'
import { sharedAbortController } from '../core/runtime/lifecycle/shared-signal.ts'
import {
  isProduction,
  isTest,
  reportWorkToAgent,
  signOfDeployment,
} from '../core/runtime/nodejs/environment.ts'
import { nodeRuntime } from '../core/runtime/nodejs/node-runtime.ts'
import { diagnosticsChannels } from '../core/runtime/nodejs/observers/diagnostics-channels.ts'
import { standardErrorEvents } from '../core/runtime/nodejs/observers/standard-error.ts'
import type { Runtime } from '../core/runtime/runtime.ts'
import { trackBackgroundTasks } from './background-tasks.ts'
import { createCallGate } from './call-gate.ts'
import { sendCommand } from './commands.ts'
import { createNodeEncryption } from './encryption/stores.ts'
import { createNodeEvents } from './events.ts'
import { checkNames, checkOptions, type HoldfastOptions, stopNames } from './options.ts'
import { createPartRegistry, type PartRegistry, type SingletonContext } from './parts.ts'
import { createPortOpener, type PortOpener, type PortOpenerOptions } from './port-opener.ts'
import { shutDown } from './shutdown.ts'
import {
  forgetNode,
  getSingleton,
  markWorking,
  type ProcessNode,
} from './singleton/process-nodes.ts'
import { importMonitor, type MonitorLoader, watchUnclaimedWork } from './unclaimed/watch.ts'

const loadStartRetry = lazyModule(() => import('./singleton/start-retry.ts'))

/** The node warns if its consumers have waited this long for `start()`. */
const startReminderMs = 10_000
const hourMs = 3_600_000

/**
 * Creates a node, which every feature takes as its first argument. Create one for each process. It opens no connection
 * until a feature needs one, or until `start()`.
 * @example
 * const shop = holdfast({ namespace: 'shop', otherwise: postgres('postgres://localhost:5432/shop') })
 * process.once('SIGTERM', () => shop.stop({ drainMs: 20_000 }))
 * await shop.start()
 */
export function holdfast(options: HoldfastOptions): HoldfastNode {
  checkOptions(options)
  // A custom runtime belongs to a test, which may leave work unconsumed on purpose.
  const loadMonitor = options.runtime === undefined ? importMonitor : undefined
  const create = (): ProcessNode => createNode(options, { loadMonitor })
  return options.singleton ? getSingleton(options, create) : create().node
}

/** The node of an operator's command, which opens any store from any folder. */
export function commandNode(options: HoldfastOptions): HoldfastNode {
  checkOptions(options)
  return createNode(options, { isCommand: true }).node
}

export interface NodeMode {
  readonly isCommand?: boolean
  /** Without it, the node does not check for unclaimed work. */
  readonly loadMonitor?: MonitorLoader | undefined
}

export function createNode(
  options: HoldfastOptions,
  { isCommand = false, loadMonitor }: NodeMode,
): ProcessNode {
  const { namespace, listen = '127.0.0.1:0', advertise, strict = true, singleton } = options
  const published: Publications = publications(() => runtime)
  const observer = createObserver(options, published)
  checkNames({ observer, strict }, options)
  const { runtime, closeRuntime } = createRuntime(options, observer)
  const surroundings = describeSurroundings(options, isCommand)
  const callGate = createCallGate(runtime.timers)
  const tasks = trackBackgroundTasks({ ...runtime, callGate })
  const { ports, encryption } = createPorts(
    { runtime, namespace, observer, strict },
    { ...options, ...surroundings },
    tasks.runtime,
  )
  const events = createNodeEvents<Events>(observer)
  const parts = createParts(options, runtime, observer, ports)
  const alive = createKeepAlive(runtime)
  const pools = createPoolHolds(runtime.timers)
  const reminder = createStartReminder(runtime, observer, parts)
  const stopController = sharedAbortController()
  let stopping: Promise<void> | undefined
  let stopWatch: (() => Promise<void>) | undefined
  let isStarted = false
  let hasFailed = false

  function onWorking(): void {
    if (stopping !== undefined) return
    alive.hold()
    markWorking(own, () => parts.running().names)
  }

  async function stopAll(drainMs: number, isDefault: boolean): Promise<void> {
    forgetNode(own)
    reminder.cancel()
    const context = {
      runtime,
      observer,
      parts,
      callGate,
      tasks,
      ports,
      pools,
      stopWatch,
      onStopped,
      closeRuntime,
    }
    await withoutContext(runtime.timers, () => shutDown(context, drainMs, isDefault))
  }

  function onStopped(): void {
    alive.release()
    stopController.abort(new ClosedError('the node was stopped'))
  }

  const node: HoldfastNode = {
    namespace,
    release: options.release,
    strict,
    singleton,
    runtime: tasks.runtime,
    isProduction: surroundings.production,
    observer,
    publications: published,
    ask: (...request) => sendCommand(node, ...request),
    encryption,
    endpoint: { listen, advertise, tls: hideTls(options.tls) },
    signal: stopController.signal,
    port: ports.port,
    hasEngine: ports.hasEngine,
    sharesDriver: ports.sharesDriver,
    engineOf: ports.engineOf,
    driverOf: ports.driverOf,
    sharedPort: ports.sharedPort,
    registryOf: ports.registryOf,
    nameClaims: ports.claims,
    databaseSchema: (options.database ?? options.otherwise ?? options.leases)?.schema,
    on: events.on,
    emit: events.emit,
    closePoolsAtStop: (given) => pools.add(given, given),
    findPart: parts.find,
    hadPart: parts.had,
    part(kind, name, partOptions, create) {
      const earlier =
        isStarted && typeof kind === 'string' && typeof name === 'string' && parts.find(kind, name)
      const part = parts.part(kind, name, partOptions, create)
      pools.add(part, partOptions)
      if (part.role === undefined || part.role === 'tool') return part
      reminder.begin()
      if (isStarted && part !== earlier) onWorking()
      return part
    },
    async start() {
      if (stopping !== undefined) throw new ClosedError('the node was stopped; create a new one')
      reminder.cancel()
      try {
        await parts.start()
      } catch (error) {
        hasFailed = true
        throw error
      }
      if (stopping !== undefined) return
      isStarted = true
      if (loadMonitor) stopWatch ??= watchUnclaimedWork(node, ports, parts, loadMonitor)
      if (parts.running().names.length > 0) onWorking()
    },
    stop(options) {
      const drainMs = drainMsOf(options)
      checkOptionNames(node, 'node.stop()', options, stopNames)
      stopping ??= stopAll(drainMs, options?.drainMs === undefined)
      return stopping
    },
    [Symbol.asyncDispose]: () => node.stop(),
  }
  const own: ProcessNode = {
    node,
    options,
    hasFailed: () => hasFailed && !isStarted,
    onReused: events.markStale,
  }
  if (options.runtime === undefined) {
    registerProfileCommands(node)
    reportWorkToAgent(runtime.tasks, () => parts.workInFlight() + callGate.running(), node.signal)
  }
  observer.attach?.(node)
  return own
}

function createParts(
  { singleton }: HoldfastOptions,
  runtime: Runtime,
  observer: Observer,
  ports: PortOpener,
): PartRegistry {
  const kept = new Set<string>()
  const context: SingletonContext = {
    timers: runtime.timers,
    retryStart: async (...values) =>
      (await loadStartRetry()).retryStart({ runtime, observer }, ...values),
    onStopFailed: (part, error) =>
      observer.event('partStopFailed', { part, ...errorFields(error) }),
    onKept(part, difference) {
      if (!kept.has(part)) observer.event('definitionKept', { part, difference })
      kept.add(part)
    },
  }
  return createPartRegistry(
    runtime.timers,
    (part, error) => observer.event('partStartFailed', { part, ...errorFields(error) }),
    ports.claims.beforeStart,
    singleton ? context : undefined,
  )
}

type Surroundings = Pick<PortOpenerOptions, 'production' | 'deployment' | 'succeedsDefaultFile'>

/** A custom runtime belongs to a test, which has its own machines. */
function describeSurroundings({ runtime }: HoldfastOptions, isCommand: boolean): Surroundings {
  if (runtime !== undefined) return { production: false, succeedsDefaultFile: false }
  return {
    production: isProduction(),
    deployment: signOfDeployment(),
    succeedsDefaultFile: !isCommand && !isTest(),
  }
}

/** @param trackedRuntime the runtime whose tasks the node waits for when it stops. */
function createPorts(
  context: DriverContext,
  options: HoldfastOptions & Surroundings,
  trackedRuntime: Runtime,
): { readonly ports: PortOpener; readonly encryption: HoldfastNode['encryption'] } {
  const keys = keyring(context.runtime, context.namespace, options.secrets)
  const lazyPorts = {
    engineOf: (name: NodePort) => ports.engineOf(name),
    port: (name: NodePort) => ports.port(name),
  }
  const secured =
    options.secrets && createNodeEncryption(keys, lazyPorts, trackedRuntime, context.observer)
  const ports: PortOpener = createPortOpener(context, { ...options, wrap: secured?.wrap })
  return { ports, encryption: secured?.encryption ?? keys }
}

/** Wraps the options in a function, so that logging the node does not print the private key. */
function hideTls(tls: HoldfastOptions['tls']): HoldfastNode['endpoint']['tls'] {
  return typeof tls === 'object' ? () => tls : tls || undefined
}

/** A simulated node does not write to standard error or to diagnostics channels, which belong to the real process. */
function createObserver({ observe, runtime }: HoldfastOptions, published: Publications): Observer {
  if (runtime !== undefined) return tellAll([...(observe ?? []), published])
  return tellAll([...(observe ?? [standardErrorEvents()]), diagnosticsChannels(), published])
}

function createRuntime(
  options: HoldfastOptions,
  observer: Observer,
): {
  readonly runtime: Runtime
  closeRuntime(): Promise<void>
} {
  if (options.runtime !== undefined) {
    return { runtime: options.runtime, closeRuntime: async () => {} }
  }
  const { process } = options
  const runtime = nodeRuntime({ observer, ...(process === undefined ? {} : { process }) })
  return { runtime, closeRuntime: () => runtime.close() }
}

/** Keeps a process with a consumer, a service or a schedule alive until the node stops, even while it is idle. */
function createKeepAlive({ timers }: Runtime): { hold(): void; release(): void } {
  let timer: Timer | undefined
  const reschedule = (): void => {
    timer = timers.schedule(hourMs, reschedule)
  }
  return {
    hold: () => (timer === undefined ? reschedule() : undefined),
    release: () => timer?.cancel(),
  }
}

/** Warns a user who forgets `start()`, and would otherwise wait for messages that never come. */
function createStartReminder(
  { timers }: Runtime,
  observer: Observer,
  parts: PartRegistry,
): { begin(): void; cancel(): void } {
  let timer: Timer | undefined
  let isCancelled = false
  const remind = (): void => {
    const { names, waiting } = parts.running()
    if (waiting > 0) observer.event('nodeNotStarted', { waiting: names.slice(0, 10) })
  }
  return {
    begin() {
      if (!isCancelled) timer ??= timers.schedule(startReminderMs, remind, { background: true })
    },
    cancel() {
      isCancelled = true
      timer?.cancel()
    },
  }
}

/** The commands `profile/cpu` and `profile/heap`. Every node on the real runtime registers them, and they require `act` access. */
function registerProfileCommands(node: HoldfastNode): void {
  const disposers = (['cpu', 'heap'] as const).map((kind) =>
    node.observer.command(`profile/${kind}`, { access: 'act' }, async (input, { signal }) => {
      const { record } = await import('../core/observability/profiling/v8/recorder.ts')
      return record(node, kind, input, signal)
    }),
  )
  node.signal.addEventListener('abort', () => {
    for (const dispose of disposers) dispose()
  })
}
