/**
 * The main entry point. `holdfast()` creates a node, which features take as their first argument. The node starts and stops
 * them, opens their ports on demand, and emits their events.
 */

import { errorFields } from '../errors/describe-error.ts'
import { ClosedError } from '../errors.ts'
import { type Observer, tellAll } from '../observability/observer.ts'
import { type Publications, publications } from '../observability/publications.ts'
import { drainMsOf } from '../ports/arguments.ts'
import type { DriverContext, Port } from '../ports/driver.ts'
import type { Events, HoldfastNode } from '../ports/node.ts'
import { checkOptionNames } from '../ports/options/option-names.ts'
import { keyring } from '../primitives/encryption/keyring.ts'
import type { Runtime, Timer } from '../runtime/index.ts'
import { sharedAbortController } from '../runtime/lifecycle/shared-signal.ts'
import { isProduction } from '../runtime/nodejs/environment.ts'
import { nodeRuntime } from '../runtime/nodejs/node-runtime.ts'
import { diagnosticsChannels } from '../runtime/nodejs/observers/diagnostics-channels.ts'
import { standardErrorEvents } from '../runtime/nodejs/observers/standard-error.ts'
import { ask } from './ask.ts'
import { backgroundTasks } from './background-tasks.ts'
import { nodeEncryption } from './encryption/stores.ts'
import { nodeEvents } from './events.ts'
import { checkNames, checkOptions, type HoldfastOptions, stopNames } from './options.ts'
import { nodeParts, type Parts } from './parts.ts'
import { type PortOpener, portOpener } from './port-opener.ts'
import { offerProfiles } from './profile-commands.ts'

/** The node warns if its consumers have waited this long for `start()`. */
const forgottenMs = 10_000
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
  const { namespace, listen = '127.0.0.1:0', advertise, strict } = options
  const published: Publications = publications(() => runtime)
  const observer = observerOf(options, published)
  checkNames({ observer, strict }, options)
  const { runtime, production, closeRuntime } = runtimeOf(options, observer)
  const tasks = backgroundTasks(runtime)
  const { ports, encryption } = portsOf(
    { runtime, namespace, observer, strict },
    { ...options, production },
    tasks.runtime,
  )
  const events = nodeEvents<Events>(observer, strict)
  const parts = nodeParts((part, error) => {
    observer.event('partStartFailed', { part, ...errorFields(error) })
  }, ports.claims.beforeStart)
  const alive = keepAlive(runtime)
  const reminder = remindToStart(runtime, observer, parts)
  const over = sharedAbortController()
  let stopping: Promise<void> | undefined
  let isStarted = false

  async function stopAll(drainMs: number, isDefault: boolean): Promise<void> {
    reminder.cancel()
    const endMs = runtime.clock.monotonicMs() + drainMs
    const failures = [...(await parts.stop(drainMs, runtime.clock.monotonicMs, isDefault))]
    await tasks.ended(Math.max(0, endMs - runtime.clock.monotonicMs()))
    for (const error of await ports.close()) failures.push({ part: 'port', error })
    for (const { part, error } of failures) {
      observer.event('partStopFailed', { part, ...errorFields(error) })
    }
    alive.release()
    over.abort(new ClosedError('the node was stopped'))
    await closeRuntime()
  }

  const node: HoldfastNode = {
    namespace,
    release: options.release,
    strict,
    runtime: tasks.runtime,
    observer,
    publications: published,
    ask: (...request) => ask(node, ...request),
    encryption,
    endpoint: { listen, advertise, tls: hidden(options.tls) },
    signal: over.signal,
    port: ports.port,
    hasEngine: ports.hasEngine,
    sharedPort: ports.sharedPort,
    nameClaims: ports.claims,
    databaseSchema: (options.database ?? options.otherwise ?? options.leases)?.schema,
    on: events.on,
    emit: events.emit,
    findPart: parts.find,
    part(kind, name, partOptions, make) {
      const made = parts.part(kind, name, partOptions, make)
      if (made.role === undefined || made.role === 'tool') return made
      reminder.begin()
      if (isStarted) alive.hold()
      return made
    },
    async start() {
      if (stopping !== undefined) throw new ClosedError('the node was stopped; create a new one')
      reminder.cancel()
      await parts.start()
      if (stopping !== undefined) return
      isStarted = true
      if (parts.running().names.length > 0) alive.hold()
    },
    stop(options) {
      const drainMs = drainMsOf(options)
      checkOptionNames(node, 'node.stop()', options, stopNames)
      stopping ??= stopAll(drainMs, options?.drainMs === undefined)
      return stopping
    },
    [Symbol.asyncDispose]: () => node.stop(),
  }
  if (options.runtime === undefined) offerProfiles(node)
  observer.attach?.(node)
  return node
}

/** @param trackedRuntime the runtime whose tasks the node waits for when it stops. */
function portsOf(
  context: DriverContext,
  options: HoldfastOptions & { readonly production: boolean },
  counted: Runtime,
): { readonly ports: PortOpener; readonly encryption: HoldfastNode['encryption'] } {
  const keys = keyring(context.runtime, context.namespace, options.secrets)
  const later = {
    engineOf: (name: Port) => ports.engineOf(name),
    port: (name: Port) => ports.port(name),
  }
  const secured = options.secrets && nodeEncryption(keys, later, counted, context.observer)
  const ports: PortOpener = portOpener(context, { ...options, wrap: secured?.wrap })
  return { ports, encryption: secured?.encryption ?? keys }
}

/** Wraps the options in a function, so that logging the node does not print the private key. */
function hidden(tls: HoldfastOptions['tls']): HoldfastNode['endpoint']['tls'] {
  return typeof tls === 'object' ? () => tls : tls || undefined
}

/** A simulated node does not write to standard error or to diagnostics channels, which belong to the real process. */
function observerOf({ observe, runtime }: HoldfastOptions, published: Publications): Observer {
  if (runtime !== undefined) return tellAll([...(observe ?? []), published])
  return tellAll([...(observe ?? [standardErrorEvents()]), diagnosticsChannels(), published])
}

function runtimeOf(
  options: HoldfastOptions,
  observer: Observer,
): {
  readonly runtime: Runtime
  readonly production: boolean
  closeRuntime(): Promise<void>
} {
  if (options.runtime !== undefined) {
    return { runtime: options.runtime, production: false, closeRuntime: async () => {} }
  }
  const { process } = options
  const runtime = nodeRuntime({ observer, ...(process === undefined ? {} : { process }) })
  return { runtime, production: isProduction(), closeRuntime: () => runtime.close() }
}

/** Keeps a process with a consumer, a service or a schedule alive until the node stops, even while it is idle. */
function keepAlive({ timers }: Runtime): { hold(): void; release(): void } {
  let timer: Timer | undefined
  const again = (): void => {
    timer = timers.schedule(hourMs, again)
  }
  return {
    hold: () => (timer === undefined ? again() : undefined),
    release: () => timer?.cancel(),
  }
}

/** Warns a user who forgets `start()`, and would otherwise wait for messages that never come. */
function remindToStart(
  { timers }: Runtime,
  observer: Observer,
  parts: Parts,
): { begin(): void; cancel(): void } {
  let timer: Timer | undefined
  let over = false
  const remind = (): void => {
    const { names, waiting } = parts.running()
    if (waiting > 0) observer.event('nodeNotStarted', { waiting: names.slice(0, 10) })
  }
  return {
    begin() {
      if (!over) timer ??= timers.schedule(forgottenMs, remind, { background: true })
    },
    cancel() {
      over = true
      timer?.cancel()
    },
  }
}
