/**
 * During a simulation, code must get time, randomness and timers from Runtime. A call to the real ones throws at once, with
 * the caller's stack. Uncaught errors are passed to the simulation instead of ending the real process.
 */
import type { Runtime } from '../../../runtime/runtime.ts'
import { RuntimeBypassedError } from '../runtime-bypassed-error.ts'
import { goInside, isPatched, ownGlobal } from './patched.ts'

type Callable = (...parameters: unknown[]) => unknown

/** Each entry has the owner, the property, a label, and what to use instead. */
const watched: readonly (readonly [object, string, string, string])[] = [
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
]

/** Node, the test runner and the SQLite library are exempt, because they do not affect a run. */
const allowedCallers =
  /node:internal|node_modules\/(?:@?vitest|chai|@photostructure|node-gyp-build)\//

/**
 * Installs the guards, and returns a function that removes them. The guarded globals return simulated values to `patched`
 * programs, and throw in all others.
 */
export function enterWorld(
  unhandled: (error: unknown) => void,
  current: () => Runtime | undefined,
): () => void {
  const dropWires = setWires(unhandled, current)
  const goOutside = goInside(current)
  const giveBack = takeErrors(unhandled)
  return () => {
    goOutside()
    dropWires()
    giveBack()
  }
}

function takeErrors(unhandled: (error: unknown) => void): () => void {
  const names = ['unhandledRejection', 'uncaughtException'] as const
  const before = names.map((name) => process.rawListeners(name))
  for (const name of names) {
    process.removeAllListeners(name)
    process.on(name, unhandled)
  }
  return () => {
    names.forEach((name, index) => {
      process.removeListener(name, unhandled)
      for (const listener of before[index] ?? []) process.on(name, listener as () => void)
    })
  }
}

/** @param called the replacement that the program has called. The error's stack begins at its caller. */
type Trip = (name: string, instead: string, called: (...parameters: never[]) => unknown) => void

function setWires(
  unhandled: (error: unknown) => void,
  current: () => Runtime | undefined,
): () => void {
  const trip: Trip = (name, instead, called) => {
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
  const restore = watched.map(([owner, name, label, instead]) =>
    replace(owner, name, (parameters, wire) => {
      const own = ownGlobal(label)
      if (own !== undefined) return { own: own(...parameters) }
      trip(label, instead, wire)
      return undefined
    }),
  )
  const RealDate = globalThis.Date
  globalThis.Date = watchedDate(RealDate, trip, current)
  return () => {
    globalThis.Date = RealDate
    for (const undo of restore) undo()
  }
}

/** Returns the simulated result, or `undefined` to call the real function. */
type Guard = (
  parameters: readonly unknown[],
  wire: Callable,
) => { readonly own: unknown } | undefined

function replace(owner: object, name: string, guard: Guard): () => void {
  const before = Object.getOwnPropertyDescriptor(owner, name)
  const real = Reflect.get(owner, name) as Callable
  const wire: Callable = (...parameters) => {
    const answer = guard(parameters, wire)
    return answer === undefined ? Reflect.apply(real, owner, parameters) : answer.own
  }
  Object.defineProperty(owner, name, { value: wire, configurable: true, writable: true })
  return () => {
    if (before === undefined) Reflect.deleteProperty(owner, name)
    else Object.defineProperty(owner, name, before)
  }
}

/** Allows dates that are built from arguments, and guards reads of the current time. */
function watchedDate(
  real: DateConstructor,
  trip: Trip,
  current: () => Runtime | undefined,
): DateConstructor {
  const ownWallMs = (): number | undefined => {
    const runtime = current()
    return runtime !== undefined && isPatched(runtime) ? runtime.clock.wallMs() : undefined
  }
  function construct(
    target: DateConstructor,
    parameters: unknown[],
    newTarget: DateConstructor,
  ): object {
    const wallMs = parameters.length === 0 ? ownWallMs() : undefined
    if (wallMs !== undefined) return Reflect.construct(target, [wallMs], newTarget)
    if (parameters.length === 0) trip('new Date()', 'runtime.clock.wallMs()', construct)
    return Reflect.construct(target, parameters, newTarget)
  }
  function apply(target: DateConstructor, self: unknown, parameters: unknown[]): unknown {
    const wallMs = ownWallMs()
    if (wallMs !== undefined) return new real(wallMs).toString()
    trip('Date()', 'runtime.clock.wallMs()', apply)
    return Reflect.apply(target, self, parameters)
  }
  return new Proxy(real, { construct, apply })
}
