/**
 * Runs programs that were not written for a `Runtime`. While their events run, the globals for time and randomness use their
 * simulated machine, so `Date.now()` can differ between processes.
 *
 * This covers `Date`, `Temporal.Now`, timers (global, `node:timers`, `node:timers/promises`), `performance.now`, `process.hrtime`,
 * `Math.random`, random bytes and ids of `crypto` and `node:crypto`, and `AbortSignal.timeout`. `node:net`, `node:http`,
 * `node:dgram` and `fetch` use the simulated network, `node:fs` uses the simulated disk, and each incarnation has its own
 * `require` cache (see the `simulated-*.ts` files). TLS, `node:dns`, threads and child processes are not covered.
 *
 * A library keeps the references that it captures on load, so call `patched` before loading it.
 */

import crypto from 'node:crypto'
import { syncBuiltinESMExports } from 'node:module'
import process from 'node:process'
import timers from 'node:timers'
import timersPromises from 'node:timers/promises'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { isAwaited, waitForPendingWork } from '../machines/pending-work.ts'
import { patchFiles } from './simulated-fs-routes.ts'
import { type Callable, getSimulatedGlobals } from './simulated-globals.ts'
import { patchModuleCache } from './simulated-modules.ts'
import { openServers, patchNetwork } from './simulated-network.ts'

type Main = (runtime: Runtime) => Promise<void>

const patchedRuntimes = new WeakSet<Runtime>()
let currentRuntime: (() => Runtime | undefined) | undefined

/**
 * The program of a process, with globals that belong to its machine. Pass it to `machine.process`. As on Node, the
 * process outlives `main` while a server listens or a timer is pending; a client ends when it returns.
 */
export function patched(main: Main): Main {
  patchModules()
  return async (runtime) => {
    patchedRuntimes.add(runtime)
    await main(runtime)
    if (isAwaited(runtime)) return
    do {
      await Promise.all(openServers(runtime))
      await waitForPendingWork(runtime, Number.POSITIVE_INFINITY)
    } while (openServers(runtime).length > 0)
  }
}

export function isPatched(runtime: Runtime): boolean {
  return patchedRuntimes.has(runtime)
}

/** Sets the getter for the running process's runtime. Returns a function that restores the old one. */
export function setCurrentRuntime(current: () => Runtime | undefined): () => void {
  const previous = currentRuntime
  currentRuntime = current
  return () => {
    currentRuntime = previous
  }
}

/** Returns the simulated global for `label`, or `undefined` if the running program is not patched. */
export function getSimulatedGlobal(label: string): Callable | undefined {
  const runtime = currentRuntime?.()
  if (runtime === undefined || !patchedRuntimes.has(runtime)) return undefined
  return getSimulatedGlobals(runtime)[label]
}

let modulesPatched = false

/** The patches call the real functions outside a simulation and in unpatched programs. */
function patchModules(): void {
  if (modulesPatched) return
  modulesPatched = true
  const targets: readonly (readonly [object, string, string])[] = [
    [crypto, 'randomUUID', 'crypto.randomUUID()'],
    [crypto, 'randomUUIDv7', 'crypto.randomUUIDv7()'],
    [crypto, 'randomBytes', 'crypto.randomBytes()'],
    [crypto, 'randomInt', 'crypto.randomInt()'],
    [crypto, 'randomFillSync', 'crypto.randomFillSync()'],
    [crypto, 'randomFill', 'crypto.randomFill()'],
    [crypto.webcrypto, 'getRandomValues', 'crypto.getRandomValues()'],
    [crypto, 'getRandomValues', 'crypto.getRandomValues()'],
    [timers, 'setTimeout', 'setTimeout()'],
    [timers, 'setInterval', 'setInterval()'],
    [timers, 'setImmediate', 'setImmediate()'],
    [timers, 'clearTimeout', 'clearTimeout()'],
    [timers, 'clearInterval', 'clearTimeout()'],
    [timers, 'clearImmediate', 'clearTimeout()'],
    // The guarded globals are patched here too, because libraries capture them on load.
    [globalThis, 'setTimeout', 'setTimeout()'],
    [globalThis, 'setInterval', 'setInterval()'],
    [globalThis, 'setImmediate', 'setImmediate()'],
    [globalThis, 'fetch', 'fetch()'],
    [Date, 'now', 'Date.now()'],
    [Math, 'random', 'Math.random()'],
    [performance, 'now', 'performance.now()'],
    [globalThis, 'clearTimeout', 'clearTimeout()'],
    [globalThis, 'clearInterval', 'clearTimeout()'],
    [globalThis, 'clearImmediate', 'clearTimeout()'],
    [timersPromises, 'setTimeout', 'timersPromises.setTimeout()'],
    [timersPromises, 'setImmediate', 'timersPromises.setImmediate()'],
    [process.hrtime, 'bigint', 'process.hrtime.bigint()'],
  ]
  for (const [owner, name, label] of targets) {
    const real = Reflect.get(owner, name) as Callable | undefined
    if (real === undefined) continue // Deno has no `randomUUIDv7`
    const routed = function (this: unknown, ...parameters: unknown[]): unknown {
      const fake = getSimulatedGlobal(label)
      return fake === undefined ? Reflect.apply(real, this, parameters) : fake(...parameters)
    }
    // Preserves the function's properties, such as `util.promisify.custom`.
    Object.defineProperties(routed, Object.getOwnPropertyDescriptors(real))
    Reflect.set(owner, name, routed)
  }
  const current = (): Runtime | undefined => {
    const runtime = currentRuntime?.()
    return runtime !== undefined && patchedRuntimes.has(runtime) ? runtime : undefined
  }
  patchNetwork(current)
  patchModuleCache(current)
  patchFiles(current)
  syncBuiltinESMExports()
}
