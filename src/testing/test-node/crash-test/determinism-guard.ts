/**
 * Detects a workflow function that reads the real clock or real randomness. The globals are replaced only during a turn of the
 * function, and every replacement returns what the original does.
 *
 * A turn is one stretch in which a workflow function runs, between two of its waits. Globals belong to the whole process, so
 * the state below is shared by all tests: the first guard or turn replaces them, and the last one restores them.
 */
import nodeCrypto from 'node:crypto'
import { syncBuiltinESMExports } from 'node:module'
import process from 'node:process'
import type { Observer } from '../../../core/observability/observer.ts'
import type { Runtime, TurnListener } from '../../../core/runtime/runtime.ts'
import type { Scopes } from '../scopes.ts'

export interface DeterminismGuard {
  /** Returns the runtime with guarded turns. */
  wrap(runtime: Runtime): Runtime
  /** Lets the observer read the clock, also when a flow call reports to it. */
  exempt(observer: Observer): void
  /** Restores all that it has replaced. */
  close(): void
}

type Callable = (...values: never[]) => unknown
type Restore = () => void

interface Turn {
  readonly about: TurnListener['about']
  readonly scopes: Scopes
  violation?: Error
}

const useNow = 'use flow.now()'
const useDate = 'use new Date(flow.now())'
const useRandom = 'use flow.random() or flow.uuid()'
const useUuid = 'use flow.uuid()'

/** The object, its name, its methods, and what to use instead. */
type Source = readonly [object | undefined, string, readonly string[], string]

/** Read at each turn, because a test may have replaced a global. */
const globalSources = (): readonly Source[] => [
  [Date, 'Date', ['now'], useNow],
  [Math, 'Math', ['random'], 'use flow.random()'],
  [performance, 'performance', ['now'], useNow],
  [process.hrtime, 'process.hrtime', ['bigint'], useNow],
  [process, 'process', ['hrtime', 'uptime'], useNow],
  [globalThis.crypto, 'crypto', ['randomUUID'], useUuid],
  [globalThis.crypto, 'crypto', ['getRandomValues'], useRandom],
  [
    globalThis.Temporal?.Now,
    'Temporal.Now',
    ['instant', 'zonedDateTimeISO', 'plainDateTimeISO', 'plainDateISO', 'plainTimeISO'],
    useNow,
  ],
]

/** Updating their named imports is too slow for each turn, so these are replaced while any guard is open. */
const moduleSources: readonly Source[] = [
  [nodeCrypto, 'crypto', ['randomUUID', 'randomUUIDv7'], useUuid],
  [nodeCrypto, 'crypto', ['randomBytes', 'randomInt', 'randomFillSync', 'randomFill'], useRandom],
]

/** Packages whose timestamps and ids go into logs and traces, and never back to the function. */
const telemetryPackages = [
  'pino',
  'winston',
  'logform',
  'bunyan',
  'log4js',
  'loglevel',
  'consola',
  'debug',
  'tslog',
  'roarr',
  'signale',
  '@logtape',
  '@nestjs/common/services',
  '@opentelemetry',
  '@sentry',
  'dd-trace',
  '@jest/console',
]
const telemetryFrame = new RegExp(
  `node_modules/(?:${telemetryPackages.join('|')})/|node:internal/console/`,
)
const framesMax = 50

/** The active turns of all tests in this process. */
const turns = new Set<Turn>()
let restoreGlobals: Restore | undefined
let restoreModules: Restore | undefined
let guardsOpen = 0
let exemptCalls = 0

/** Exempts Holdfast's own work inside a flow call from the guard. */
function exemptCall<Values extends unknown[], Result>(
  call: (...values: Values) => Result,
): (...values: Values) => Result {
  return (...values) => {
    exemptCalls += 1
    try {
      return call(...values)
    } finally {
      exemptCalls -= 1
    }
  }
}

/** @param onViolation is called at the end of the turn. The error's stack begins at the offending call. */
export function determinismGuard(
  scopes: Scopes,
  onViolation: (error: Error) => void,
): DeterminismGuard {
  const open = new Set<Restore>()
  if (guardsOpen++ === 0) {
    restoreModules = replaceAll(moduleSources)
    syncBuiltinESMExports()
  }

  function guardTurn(runtime: Runtime, listener: TurnListener): Restore {
    const turn: Turn = { about: listener.about, scopes }
    const endInner = runtime.guardTurn?.(listener)
    restoreGlobals ??= replaceGlobals()
    turns.add(turn)
    const end = (): void => {
      if (!open.delete(end)) return
      turns.delete(turn)
      queueMicrotask(restoreUnlessInTurn) // the next turn often begins at once
      endInner?.()
      if (turn.violation !== undefined) onViolation(turn.violation)
    }
    open.add(end)
    return end
  }

  return {
    wrap: (runtime) => ({
      ...runtime,
      ...(runtime.runSalt && { runSalt: exemptCall(runtime.runSalt) }),
      random: { ...runtime.random, bytes: exemptCall(runtime.random.bytes) },
      guardTurn: (listener) =>
        listener.isShared
          ? (runtime.guardTurn?.(listener) ?? (() => {}))
          : guardTurn(runtime, listener),
    }),
    exempt(observer) {
      observer.event = exemptCall(observer.event.bind(observer))
      observer.count = exemptCall(observer.count.bind(observer))
      observer.measure = exemptCall(observer.measure.bind(observer))
    },
    close() {
      for (const end of open) end()
      restoreUnlessInTurn()
      if (--guardsOpen > 0) return
      restoreModules?.()
      syncBuiltinESMExports()
    },
  }
}

function restoreUnlessInTurn(): void {
  if (turns.size > 0) return
  restoreGlobals?.()
  restoreGlobals = undefined
}

/** @param called the replacement that was called. */
function onRead(call: string, remedy: string, called: Callable): void {
  if (turns.size === 0 || exemptCalls > 0) return
  const turn = [...turns].findLast(({ scopes }) => scopes.current().kind === 'node')
  if (turn === undefined || turn.violation !== undefined) return
  const frames = framesBelow(called)
  const caller = frames.find((frame) => !frame.includes('(<anonymous>)')) ?? ''
  // Node's own modules read the clock, as when they set a timer.
  if (/[( ]node:/.test(caller)) return
  if (frames.some((frame) => telemetryFrame.test(frame.replaceAll('\\', '/')))) return
  const userFrame = frames.find((frame) => !/node_modules|[( ]node:|\(<anonymous>\)/.test(frame))
  const { workflow, id } = turn.about
  const message = `the function of workflow "${workflow}" called ${call} outside a step, in run "${id}", ${(userFrame ?? caller).trim()}. A replay would get another value: ${remedy}, or move the call into flow.step()`
  turn.violation = new Error(message)
  turn.violation.stack = [`Error: ${message}`, ...frames].join('\n')
}

function framesBelow(called: Callable): readonly string[] {
  const { stackTraceLimit } = Error
  const holder = new Error()
  Error.stackTraceLimit = framesMax
  Error.captureStackTrace(holder, called)
  Error.stackTraceLimit = stackTraceLimit
  return String(holder.stack).split('\n').slice(1)
}

function replaceGlobals(): Restore {
  const restoreMethods = replaceAll(globalSources())
  const handler: ProxyHandler<DateConstructor> = {
    construct(target, values, newTarget) {
      if (values.length === 0) onRead('new Date()', useDate, handler.construct as Callable)
      return Reflect.construct(target, values, newTarget === watched ? target : newTarget)
    },
    apply(target, self, values) {
      onRead('Date()', useDate, handler.apply as Callable)
      return Reflect.apply(target, self, values)
    },
  }
  const watched = new Proxy(Date, handler)
  // So that `value.constructor === Date` stays true.
  const restoreConstructor = replace(Date.prototype, 'constructor', watched)
  const restoreDate = replace(globalThis, 'Date', watched)
  return () => {
    for (const restore of [restoreDate, restoreConstructor, restoreMethods]) restore()
  }
}

function replaceAll(sources: readonly Source[]): Restore {
  const restores = sources.flatMap(([owner, ownerName, names, remedy]) =>
    names.flatMap((name) => {
      const original: unknown = owner && Reflect.get(owner, name)
      if (owner === undefined || typeof original !== 'function') return []
      const apply = (target: Callable, self: unknown, values: never[]): unknown => {
        onRead(`${ownerName}.${name}()`, remedy, apply as Callable)
        return Reflect.apply(target, self, values)
      }
      return [replace(owner, name, new Proxy(original as Callable, { apply }))]
    }),
  )
  return () => {
    for (const restore of restores) restore()
  }
}

/** A frozen object stays as it is. So does a value that other code has replaced in the meantime. */
function replace(owner: object, name: string, value: unknown): Restore {
  const original = Object.getOwnPropertyDescriptor(owner, name)
  const enumerable = original?.enumerable ?? false
  Reflect.defineProperty(owner, name, { value, enumerable, configurable: true, writable: true })
  return () => {
    if (Reflect.get(owner, name) !== value) return
    if (original === undefined) Reflect.deleteProperty(owner, name)
    else Reflect.defineProperty(owner, name, original)
  }
}
