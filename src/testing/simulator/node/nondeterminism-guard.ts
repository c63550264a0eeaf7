/**
 * During a simulation, code must get time, randomness and timers from Runtime. A call to the real ones throws at once, with
 * the caller's stack. Uncaught errors are passed to the simulation instead of ending the real process.
 */
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { RuntimeBypassedError } from '../runtime-bypassed-error.ts'
import { getSimulatedGlobal, isPatched, setCurrentRuntime } from './patched.ts'
import { temporalReads } from './simulated-globals.ts'

type Callable = (...parameters: unknown[]) => unknown

/** Each entry has the owner, the property, a label, and what to use instead. */
const guardedGlobals: readonly (readonly [object, string, string, string])[] = [
  [Date, 'now', 'Date.now()', 'runtime.clock.wallMs()'],
  [Math, 'random', 'Math.random()', 'runtime.random'],
  [performance, 'now', 'performance.now()', 'runtime.clock.monotonicMs()'],
  [globalThis, 'setTimeout', 'setTimeout()', 'runtime.timers.schedule()'],
  [globalThis, 'setInterval', 'setInterval()', 'runtime.timers.schedule()'],
  [globalThis, 'setImmediate', 'setImmediate()', 'runtime.timers.schedule()'],
  [globalThis, 'fetch', 'fetch()', 'runtime.network'],
  [AbortSignal, 'timeout', 'AbortSignal.timeout()', 'runtime.timers.schedule()'],
  [globalThis.crypto, 'randomUUID', 'crypto.randomUUID()', 'runtime.random.id()'],
  [globalThis.crypto, 'getRandomValues', 'crypto.getRandomValues()', 'runtime.random.bytes()'],
  // Node can be built without `Temporal`.
  ...(globalThis.Temporal === undefined ? [] : Object.keys(temporalReads)).map(
    (name) => [Temporal.Now, name, `Temporal.Now.${name}()`, 'runtime.clock.wallMs()'] as const,
  ),
]

/** Node and the test runner are exempt, because they do not affect a run. */
const allowedCallers = /node:internal|node_modules\/(?:@?vitest|chai)\//

/**
 * Installs the guards, and returns a function that removes them. The guarded globals return simulated values to `patched`
 * programs, and throw in all others.
 */
export function enterSimulation(
  unhandled: (error: unknown) => void,
  current: () => Runtime | undefined,
): () => void {
  const removeGuards = installGuards(unhandled, current)
  const restoreRuntime = setCurrentRuntime(current)
  const restoreHandlers = captureUncaught(unhandled)
  return () => {
    restoreRuntime()
    removeGuards()
    restoreHandlers()
  }
}

function captureUncaught(unhandled: (error: unknown) => void): () => void {
  const names = ['unhandledRejection', 'uncaughtException'] as const
  const original = names.map((name) => process.rawListeners(name))
  for (const name of names) {
    process.removeAllListeners(name)
    process.on(name, unhandled)
  }
  return () => {
    names.forEach((name, index) => {
      process.removeListener(name, unhandled)
      for (const listener of original[index] ?? []) process.on(name, listener as () => void)
    })
  }
}

/** @param called the replacement that the program has called. The error's stack begins at its caller. */
type ReportBypass = (
  name: string,
  instead: string,
  called: (...parameters: never[]) => unknown,
) => void

function installGuards(
  unhandled: (error: unknown) => void,
  current: () => Runtime | undefined,
): () => void {
  const report: ReportBypass = (name, instead, called) => {
    const error = new RuntimeBypassedError(
      `${name} was called in a simulated world: use ${instead}`,
    )
    // By function, not by file name: in a bundle this file has another name.
    Error.captureStackTrace(error, called)
    const caller = /^\s+at .*/m.exec(error.stack ?? '')?.[0] ?? ''
    if (allowedCallers.test(caller)) return
    unhandled(error) // the program may catch the error, but the run must still fail
    throw error
  }
  const restore = guardedGlobals.map(([owner, name, label, instead]) =>
    replace(owner, name, (parameters, wrapper) => {
      const simulated = getSimulatedGlobal(label)
      if (simulated !== undefined) return { own: simulated(...parameters) }
      report(label, instead, wrapper)
      return undefined
    }),
  )
  const RealDate = globalThis.Date
  globalThis.Date = guardDate(RealDate, report, current)
  return () => {
    globalThis.Date = RealDate
    for (const undo of restore) undo()
  }
}

/** Returns the simulated result, or `undefined` to call the real function. */
type Guard = (
  parameters: readonly unknown[],
  wrapper: Callable,
) => { readonly own: unknown } | undefined

function replace(owner: object, name: string, guard: Guard): () => void {
  const original = Object.getOwnPropertyDescriptor(owner, name)
  const real = Reflect.get(owner, name) as Callable
  const wrapper: Callable = (...parameters) => {
    const result = guard(parameters, wrapper)
    return result === undefined ? Reflect.apply(real, owner, parameters) : result.own
  }
  Object.defineProperty(owner, name, { value: wrapper, configurable: true, writable: true })
  return () => {
    if (original === undefined) Reflect.deleteProperty(owner, name)
    else Object.defineProperty(owner, name, original)
  }
}

/** Allows dates that are built from arguments, and guards reads of the current time. */
function guardDate(
  real: DateConstructor,
  report: ReportBypass,
  current: () => Runtime | undefined,
): DateConstructor {
  const simulatedWallMs = (): number | undefined => {
    const runtime = current()
    return runtime !== undefined && isPatched(runtime) ? runtime.clock.wallMs() : undefined
  }
  function construct(
    target: DateConstructor,
    parameters: unknown[],
    newTarget: DateConstructor,
  ): object {
    const wallMs = parameters.length === 0 ? simulatedWallMs() : undefined
    if (wallMs !== undefined) return Reflect.construct(target, [wallMs], newTarget)
    if (parameters.length === 0) report('new Date()', 'runtime.clock.wallMs()', construct)
    return Reflect.construct(target, parameters, newTarget)
  }
  function apply(target: DateConstructor, self: unknown, parameters: unknown[]): unknown {
    const wallMs = simulatedWallMs()
    if (wallMs !== undefined) return new real(wallMs).toString()
    report('Date()', 'runtime.clock.wallMs()', apply)
    return Reflect.apply(target, self, parameters)
  }
  return new Proxy(real, { construct, apply })
}
