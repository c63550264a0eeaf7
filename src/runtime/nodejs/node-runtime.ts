/**
 * The real world, behind the same door as the simulated one.
 */

import { hostname } from 'node:os'
import { errorFields, errorText } from '../../errors/describe-error.ts'
import { ClosedError } from '../../errors.ts'
import type { Runtime } from '../runtime.ts'
import { nodeClock } from './clock.ts'
import { nodeCryptography } from './crypto/cryptography.ts'
import { nodeDisk } from './disk.ts'
import { nodeRandom } from './random.ts'
import type { SqliteLibraryName } from './sqlite/sqlite-library.ts'
import { guardTurn, nodeTasks, type TaskFailed } from './tasks.ts'
import { nodeTimers } from './timers.ts'

export interface NodeRuntimeOptions {
  /** This process's name, stable over restarts. Default: machine and pid, which is not. */
  readonly process?: string
  /** This machine's name. Default: the host name. */
  readonly machine?: string
  /**
   * Told of `taskFailed`, `sqlThreadDied` (see `SqlFile.run` for what its batches were told),
   * `sqlHintsOff` (this process is not woken by others: polls remain) and `sqlSharingOff` (its SQLite
   * can lose writes beside another process, so it lets none join). The part of an `Observer` that is
   * needed.
   */
  readonly observer?: {
    event(name: string, fields?: Readonly<Record<string, unknown>>): void
  }
  /** Instead of the default: the event, or without an observer a warning of the process. */
  readonly onTaskFailed?: TaskFailed
  /**
   * Which SQLite to use: the first that processes can share a file with, or else the first that loads.
   * Default `node:sqlite`, `@photostructure/sqlite`.
   */
  readonly sqliteLibraries?: readonly SqliteLibraryName[]
}

export interface NodeRuntime extends Runtime, AsyncDisposable {
  /**
   * Finishes the batches that were sent and closes files; drops timers, listeners and connections.
   * Safe to repeat. Files opened through `disk` are closed by who opened them.
   */
  close(): Promise<void>
}

/**
 * Creates the `Runtime` of Node.js: real clocks, timers, randomness, network, disk and SQLite. `holdfast()` creates
 * its own.
 */
export function nodeRuntime(options: NodeRuntimeOptions = {}): NodeRuntime {
  const random = nodeRandom()
  const timers = nodeTimers()
  const network = onDemand(async () => (await import('./network.ts')).nodeNetwork())
  const sql = onDemand(async () =>
    (await import('./sqlite/sql-engine.ts')).sqlEngine({
      ...(options.sqliteLibraries ? { libraries: options.sqliteLibraries } : {}),
      notice: (event, fields) => options.observer?.event(event, fields),
    }),
  )
  let closing: Promise<void> | undefined

  function close(): Promise<void> {
    timers.close()
    closing ??= Promise.all([network.close(), sql.close()]).then(() => {})
    return closing
  }

  const machine = options.machine ?? hostname()
  return {
    identity: {
      machine,
      // In containers every process has the pid 1, and in a registry one name replaces its equal.
      process: options.process ?? `${machine.slice(-56)}-${process.pid}`,
      incarnation: random.id('incarnation'),
    },
    clock: nodeClock(),
    timers,
    random,
    cryptography: nodeCryptography,
    network: {
      listen: async (address, accept, how) => (await network.load()).listen(address, accept, how),
      connect: async (address, how) => (await network.load()).connect(address, how),
      bind: async (address, receive) => (await network.load()).bind(address, receive),
      async resolve(name, type, how) {
        // The default export knows of `dns.setServers`; the function by its name does not.
        const { default: dns } = await import('node:dns')
        const { resolveName } = await import('../dns/name-resolver.ts')
        return resolveName({ network: await network.load(), timers, random }, dns.getServers(), {
          ...{ name, type, ...how },
        })
      },
      request: async (request) => (await network.load()).request(request),
      serveHttp: async (how) => (await network.load()).serveHttp(how),
      httpUpstream: async (how) => new (await import('./http/upstream.ts')).NodeUpstream(how),
    },
    childProcesses: async () =>
      (await import('./processes/child-processes.ts')).nodeChildProcesses(),
    disk: nodeDisk(),
    startThread: async (url, name) => (await import('./threads/thread.ts')).startThread(url, name),
    startHandlerThread: async (url) =>
      (await import('./threads/handler-thread.ts')).startHandlerThread(url),
    sql: { open: async (request) => (await sql.load()).open(request) },
    tasks: nodeTasks(options.onTaskFailed ?? reportTo(options.observer)),
    guardTurn,
    probe: { note() {}, chance: () => false },
    close,
    [Symbol.asyncDispose]: close,
  }
}

interface OnDemand<Loaded> {
  load(): Promise<Loaded>
  close(): Promise<void>
}

/** Loads the code when it is first used: whoever takes one lock in Redis needs no SQLite. */
function onDemand<Loaded extends { close(): Promise<void> }>(
  make: () => Promise<Loaded>,
): OnDemand<Loaded> {
  let loading: Promise<Loaded> | undefined
  let closed = false
  return {
    async load() {
      if (closed) throw new ClosedError('the runtime is closed')
      loading ??= make()
      return loading
    },
    async close() {
      closed = true
      await (await loading)?.close()
    },
  }
}

function reportTo(observer: NodeRuntimeOptions['observer']): TaskFailed {
  return (name, error) => {
    if (observer !== undefined) observer.event('taskFailed', { task: name, ...errorFields(error) })
    else
      process.emitWarning(
        `the background task "${name}" failed: ${errorText(error)}`,
        'HoldfastWarning',
      )
  }
}
