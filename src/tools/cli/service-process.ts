/**
 * The child side of `holdfast up`. It reports readiness and serves snapshots and commands. On SIGTERM or when the supervisor
 * exits, it runs its cleanup functions in reverse order and exits.
 */

import process from 'node:process'
import { errorMessage, errorText } from '../../core/errors/describe-error.ts'
import { ConfigurationError } from '../../core/errors/errors.ts'
import { type Observer, tellAll } from '../../core/observability/observer.ts'
import { type Publications, publications } from '../../core/observability/publications.ts'
import type { HoldfastNode } from '../../core/ports/node.ts'
import { nodeClock, nodeTimers } from '../../core/runtime/nodejs/clock.ts'
import { standardErrorEvents } from '../../core/runtime/nodejs/observers/standard-error.ts'
import { offerOperatorCommands } from '../console/publishing/operator-commands.ts'
import { publishActivity } from '../console/publishing/publish-activity.ts'
import { offerWorkCommand } from '../console/publishing/work-command.ts'
import { createUsageReader } from '../console/server/process-usage.ts'
import { flushCompileCache } from './compile-cache.ts'
import { type DriverNames, defaultDriver } from './up/driver-names.ts'
import type { FromChild, ToChild } from './up/ipc-messages.ts'

export interface ServiceContext {
  /** The name of this instance, such as `order-1`. */
  readonly instance: string
  readonly service: string
  /** The data folder that all services of the plan share. */
  readonly dataFolder: string
  /** The engine chosen for each port: `sqlite`, a driver that the plan offers, or the URL of a server. */
  readonly drivers: DriverNames
  /** Pass this observer to your node. It sends snapshots to the console and events to the log. */
  readonly observer: Observer
  /** Lets the console act on the parked transactions, rollouts, dead letters and configuration of this node. */
  allowOperator(node: HoldfastNode): void
  /** Registers a cleanup function. At shutdown they run in reverse order of registration. */
  onStop(close: () => Promise<void> | void): void
}

export interface ServiceReady {
  /** The `host:port` of this instance's HTTP server, if its service is the plan's `front`. */
  readonly httpAddress?: string
}

/** The process exits after this time even if its cleanup has not finished. */
const closeMaxMs = 15_000

/**
 * Runs one instance of a service under `holdfast up`. `start` resolves when the instance is ready. If it rejects, the
 * process exits with code 1 and is restarted. A shutdown during `start` is graceful, like any other.
 */
export async function serviceProcess(
  start: (context: ServiceContext) => Promise<ServiceReady | undefined>,
): Promise<void> {
  // If the supervisor died while this program was loading, the `disconnect` event was missed.
  if (process.send !== undefined && !process.connected) process.exit(0)
  const closers: (() => Promise<void> | void)[] = []
  const time = { clock: nodeClock(), timers: nodeTimers() }
  const published = publications(() => time)
  published.snapshot('process', createUsageReader())
  publishActivity(published, time.clock)
  const shutdown = createShutdown(closers)
  process.once('SIGTERM', () => shutdown.begin('SIGTERM'))
  process.once('disconnect', () => shutdown.begin('the supervisor is gone'))
  // The terminal sends SIGINT to the whole group, but the supervisor controls the shutdown order.
  process.on('SIGINT', () => {})
  // The pipes break when the supervisor exits, which must not interrupt the drain.
  for (const stream of [process.stdout, process.stderr]) stream.on('error', () => {})
  process.on('message', (message: ToChild) => void handleRequest(message, published))
  const context: ServiceContext = {
    instance: readEnv('HOLDFAST_INSTANCE'),
    service: readEnv('HOLDFAST_SERVICE'),
    dataFolder: readEnv('HOLDFAST_DATA'),
    drivers: {
      // A supervisor of an earlier version names no drivers.
      leases: readEnv('HOLDFAST_LEASES', defaultDriver),
      registry: readEnv('HOLDFAST_REGISTRY', defaultDriver),
      records: readEnv('HOLDFAST_RECORDS', defaultDriver),
      queues: readEnv('HOLDFAST_QUEUES', defaultDriver),
      otherwise: readEnv('HOLDFAST_OTHERWISE', defaultDriver),
    },
    observer: tellAll([{ event: standardErrorEvents().event }, published]),
    allowOperator(node) {
      offerOperatorCommands(node)
      offerWorkCommand(node)
    },
    onStop: (close) => closers.push(close),
  }
  try {
    send({ type: 'ready', ...(await start(context)) })
    flushCompileCache()
  } catch (error) {
    if (!shutdown.hasBegun()) throw error
    // The shutdown has interrupted the start. Rejecting would end the process before its cleanup.
    process.stderr.write(`stopped while it was starting: ${errorMessage(error)}\n`)
    await new Promise(() => {})
  }
}

interface Shutdown {
  /** Closes everything, and exits. */
  begin(reason: string): void
  hasBegun(): boolean
}

function createShutdown(closers: readonly (() => Promise<void> | void)[]): Shutdown {
  let begun = false
  function begin(reason: string): void {
    if (begun) return
    begun = true
    setTimeout(() => process.exit(1), closeMaxMs).unref()
    const close = async (): Promise<void> => {
      for (const closer of [...closers].reverse()) await closer()
    }
    close().then(
      () => process.exit(0),
      (error: unknown) => {
        process.stderr.write(`leaving (${reason}) failed: ${errorText(error)}\n`)
        process.exit(1)
      },
    )
  }
  return { begin, hasBegun: () => begun }
}

async function handleRequest(message: ToChild, published: Publications): Promise<void> {
  const { request } = message
  if (message.type === 'snapshot') {
    send({ type: 'snapshots', request, sections: await published.read() })
  } else if (message.type === 'command') {
    const result = await published.run(message, AbortSignal.timeout(message.timeoutMs))
    send({ type: 'commanded', request, result })
  }
}

function send(message: FromChild): void {
  if (process.connected) process.send?.(message, undefined, undefined, () => {})
}

function readEnv(name: string, fallback?: string): string {
  const value = process.env[name] ?? fallback
  if (value === undefined || value === '') {
    throw new ConfigurationError(`${name} is not set: start this program with "holdfast up"`)
  }
  return value
}
