/**
 * The production `Runtime`. The simulator implements the same interface.
 */

import { randomFillSync } from 'node:crypto'
import { hostname } from 'node:os'
import { errorFields, errorText } from '../../errors/describe-error.ts'
import { ClosedError, InvalidArgumentError } from '../../errors/errors.ts'
import type { RandomSource } from '../random.ts'
import type { Runtime } from '../runtime.ts'
import { nodeClock, nodeTimers } from './clock.ts'
import { nodeCryptography } from './crypto/cryptography.ts'
import { nodeDisk } from './disk.ts'
import { watchRedirects } from './http/client/fetch-redirects.ts'
import { guardTurn, nodeTasks, type TaskFailed } from './tasks.ts'

export interface NodeRuntimeOptions {
  /** A name for this process that is stable across restarts. The default, the machine and pid, is not stable. */
  readonly process?: string
  /** This machine's name. Default: the host name. */
  readonly machine?: string
  /**
   * Receives the events `taskFailed`, `sqlThreadDied` (see `SqlFile.run` for the errors of its batches) and `sqlHintsOff`
   * (other processes cannot wake this one, so it only polls).
   */
  readonly observer?: {
    event(name: string, fields?: Readonly<Record<string, unknown>>): void
  }
  /** Handles failed background tasks. By default they cause an event or, without an observer, a process warning. */
  readonly onTaskFailed?: TaskFailed
}

export interface NodeRuntime extends Runtime, AsyncDisposable {
  /**
   * Stops the Raft members that run on it, finishes the SQL batches that were sent, and closes their files and all timers,
   * listeners and connections. Safe to repeat.
   * Files opened through `disk` must be closed by their callers.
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
      notice: (event, fields) => options.observer?.event(event, fields),
    }),
  )
  const stops = new Set<() => Promise<void>>()
  let closing: Promise<void> | undefined

  async function shutDown(): Promise<void> {
    if (stops.size > 0) await Promise.allSettled([...stops].map((stop) => stop()))
    timers.close()
    await Promise.all([network.close(), sql.close()])
  }

  function close(): Promise<void> {
    closing ??= shutDown()
    return closing
  }

  const machine = options.machine ?? hostname()
  return {
    identity: {
      machine,
      // The pid alone is 1 in every container, and processes with the same name replace each other in a registry.
      process: options.process ?? `${machine.slice(-56)}-${process.pid}`,
      incarnation: random.id('incarnation'),
    },
    clock: nodeClock(),
    timers,
    random,
    cryptography: nodeCryptography,
    network: {
      listen: async (address, accept, settings) =>
        (await network.load()).listen(address, accept, settings),
      connect: async (address, settings) => (await network.load()).connect(address, settings),
      bind: async (address, receive) => (await network.load()).bind(address, receive),
      async resolve(name, type, settings) {
        // Only the default export reflects `dns.setServers`. The named export does not.
        const { default: dns } = await import('node:dns')
        const { resolveName } = await import('../dns/name-resolver.ts')
        return resolveName({ network: await network.load(), timers, random }, dns.getServers(), {
          name,
          type,
          ...settings,
        })
      },
      request: async (request) => (await network.load()).request(request),
      serveHttp: async (settings) => (await network.load()).serveHttp(settings),
      watchRedirects,
      httpUpstream: async (settings) =>
        new (await import('./http/upstream.ts')).NodeUpstream(settings),
      httpClient: async (settings) =>
        (await import('./http/client/http-client.ts')).nodeHttpClient(settings),
    },
    childProcesses: async () =>
      (await import('./processes/child-processes.ts')).nodeChildProcesses(),
    heapLimitBytes: async () => (await import('./processes/heap-limit.ts')).heapLimitBytes(),
    disk: nodeDisk(),
    startThread: async (url, name) => (await import('./threads/thread.ts')).startThread(url, name),
    startHandlerThread: async (url) =>
      (await import('./threads/handler-thread.ts')).startHandlerThread(url),
    sql: { open: async (request) => (await sql.load()).open(request) },
    tasks: nodeTasks(timers, options.onTaskFailed ?? reportTo(options.observer)),
    beforeClose(stop) {
      stops.add(stop)
      return () => void stops.delete(stop)
    },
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

/** Loads code on first use, so that a program that only uses Redis does not load SQLite. */
function onDemand<Loaded extends { close(): Promise<void> }>(
  create: () => Promise<Loaded>,
): OnDemand<Loaded> {
  let loading: Promise<Loaded> | undefined
  let closed = false
  return {
    async load() {
      if (closed) throw new ClosedError('the runtime is closed')
      loading ??= create()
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

const randomBytesMax = 65_536
const idBytes = 16

/** Randomness from the system's cryptographic generator. Stream labels matter only to the simulator, and are ignored here. */
function nodeRandom(): RandomSource {
  // One call to the system serves many fractions.
  const pool = new Uint32Array(512)
  let left = 0
  // Ids are pooled too. Each lock needs one, and a system call would be half of the lock's cost.
  const ids = Buffer.alloc(256 * idBytes)
  let nextId = ids.length

  return {
    fraction() {
      if (left === 0) {
        randomFillSync(pool)
        left = pool.length
      }
      left -= 2
      // 53 bits are what a number holds, so the result stays below 1.
      const high = (pool[left] ?? 0) >>> 5
      const low = (pool[left + 1] ?? 0) >>> 6
      return (high * 2 ** 26 + low) / 2 ** 53
    },
    bytes(_stream, length) {
      if (!(Number.isSafeInteger(length) && length >= 0 && length <= randomBytesMax)) {
        throw new InvalidArgumentError(`length is ${length}; expected 0 to ${randomBytesMax}`)
      }
      return randomFillSync(new Uint8Array(length))
    },
    id() {
      if (nextId === ids.length) {
        randomFillSync(ids)
        nextId = 0
      }
      nextId += idBytes
      return ids.toString('hex', nextId - idBytes, nextId)
    },
  }
}
