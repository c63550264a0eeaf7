/**
 * The globals for time and randomness, implemented on the runtime of one simulated process. Unlike in Node, `setImmediate` is a
 * timer of one millisecond, and `unref` has no effect.
 */
import type { Timer } from '../../../core/runtime/clock.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { simulatedFetch } from './simulated-fetch.ts'

export type Callable = (...parameters: unknown[]) => unknown

const cache = new WeakMap<Runtime, Readonly<Record<string, Callable>>>()

/** The keys are the labels that the nondeterminism guard uses. */
export function getSimulatedGlobals(runtime: Runtime): Readonly<Record<string, Callable>> {
  let globals = cache.get(runtime)
  if (globals === undefined) {
    globals = {
      ...randomGlobals(runtime),
      ...timeGlobals(runtime),
      ...temporalGlobals(runtime),
      'fetch()': simulatedFetch as Callable,
    }
    cache.set(runtime, globals)
  }
  return globals
}

/** The methods of `Temporal.Now` that read the clock. */
export const temporalReads: Readonly<Record<string, (now: Temporal.ZonedDateTime) => unknown>> = {
  instant: (now) => now.toInstant(),
  zonedDateTimeISO: (now) => now,
  plainDateTimeISO: (now) => now.toPlainDateTime(),
  plainDateISO: (now) => now.toPlainDate(),
  plainTimeISO: (now) => now.toPlainTime(),
}

function temporalGlobals({ clock }: Runtime): Readonly<Record<string, Callable>> {
  const nowIn = (zone: unknown = Temporal.Now.timeZoneId()): Temporal.ZonedDateTime =>
    Temporal.Instant.fromEpochMilliseconds(Math.floor(clock.wallMs())).toZonedDateTimeISO(
      zone as string,
    )
  return Object.fromEntries(
    Object.entries(temporalReads).map(([name, read]) => [
      `Temporal.Now.${name}()`,
      (zone: unknown) => read(nowIn(zone)),
    ]),
  )
}

/** The commonly used part of Node's `Timeout`. */
interface Timeout {
  ref(): Timeout
  unref(): Timeout
  hasRef(): boolean
  refresh(): Timeout
  close(): Timeout
  [Symbol.toPrimitive](): number
}

function timeGlobals(runtime: Runtime): Readonly<Record<string, Callable>> {
  const { clock } = runtime
  const byNumber = new Map<number, Timeout>()
  let count = 0

  function timeout(callback: () => void, delayMs: unknown, repeats: boolean): Timeout {
    const number = ++count
    const ms = Math.max(1, Number(delayMs) || 1)
    let timer: Timer
    let isCleared = false
    const start = (): void => {
      byNumber.set(number, self)
      timer = runtime.timers.schedule(ms, () => {
        if (repeats) start()
        else byNumber.delete(number)
        callback()
      })
    }
    const self: Timeout = {
      ref: () => self,
      unref: () => self,
      hasRef: () => true,
      refresh() {
        timer.cancel()
        if (!isCleared) start()
        return self
      },
      close() {
        isCleared = true
        byNumber.delete(number)
        timer.cancel()
        return self
      },
      [Symbol.toPrimitive]: () => number,
    }
    start()
    return self
  }

  const after = (repeats: boolean): Callable => {
    return (callback, delayMs, ...parameters) =>
      timeout(() => (callback as Callable)(...parameters), delayMs, repeats)
  }
  const immediate: Callable = (callback, ...parameters) =>
    timeout(() => (callback as Callable)(...parameters), 0, false)
  return {
    'Date.now()': () => clock.wallMs(),
    'performance.now()': () => clock.monotonicMs(),
    'process.hrtime.bigint()': () => BigInt(Math.round(clock.monotonicMs() * 1_000_000)),
    'setTimeout()': after(false),
    'setInterval()': after(true),
    'setImmediate()': immediate,
    'clearTimeout()'(handle) {
      const isId = typeof handle === 'number' || typeof handle === 'string'
      const target = isId ? byNumber.get(Number(handle)) : handle
      ;(target as Timeout | null | undefined)?.close?.()
    },
    'AbortSignal.timeout()'(delayMs) {
      const stop = new AbortController()
      const reason = new DOMException('The operation was aborted due to timeout', 'TimeoutError')
      timeout(() => stop.abort(reason), delayMs, false)
      return stop.signal
    },
    'timersPromises.setTimeout()': (delayMs, value, options) =>
      promiseTimeout(timeout, delayMs, value, options),
    'timersPromises.setImmediate()': (value, options) => promiseTimeout(timeout, 0, value, options),
  }
}

function promiseTimeout(
  timeout: (callback: () => void, delayMs: unknown, repeats: boolean) => Timeout,
  delayMs: unknown,
  value: unknown,
  options: unknown,
): Promise<unknown> {
  const signal = (options as { readonly signal?: AbortSignal } | undefined)?.signal
  return new Promise((resolve, reject) => {
    const onAbort = (): void => {
      timer.close()
      const error = new Error('The operation was aborted', { cause: signal?.reason })
      reject(Object.assign(error, { name: 'AbortError', code: 'ABORT_ERR' }))
    }
    const timer = timeout(
      () => {
        signal?.removeEventListener('abort', onAbort)
        resolve(value)
      },
      delayMs,
      false,
    )
    if (signal?.aborted) onAbort()
    else signal?.addEventListener('abort', onAbort, { once: true })
  })
}

function randomGlobals({ clock, random }: Runtime): Readonly<Record<string, Callable>> {
  const fill: Callable = (view) => {
    const { buffer, byteOffset, byteLength } = view as Uint8Array
    new Uint8Array(buffer, byteOffset, byteLength).set(random.bytes('crypto', byteLength))
    return view
  }
  /** `offset` and `size` count the elements of a typed array, and otherwise bytes. */
  const fillPart = (target: unknown, offset: unknown, size: unknown): unknown => {
    const view = ArrayBuffer.isView(target) ? target : new Uint8Array(target as ArrayBuffer)
    const unit = (view as Partial<Uint8Array>).BYTES_PER_ELEMENT ?? 1
    const from = typeof offset === 'number' ? offset * unit : 0
    const length = typeof size === 'number' ? size * unit : view.byteLength - from
    fill(new Uint8Array(view.buffer, view.byteOffset + from, length))
    return target
  }
  return {
    'crypto.randomFillSync()': fillPart,
    'crypto.randomFill()'(view, ...rest) {
      const filled = fillPart(view, rest[0], rest[1])
      queueMicrotask(() => void (rest.at(-1) as Callable)(null, filled))
      return undefined
    },
    'Math.random()': () => random.fraction('Math.random'),
    'crypto.getRandomValues()': fill,
    'crypto.randomUUID()': () => uuid(random.bytes('crypto', 16), 4),
    'crypto.randomUUIDv7()'() {
      const bytes = Buffer.from(random.bytes('crypto', 16))
      bytes.writeUIntBE(Math.floor(clock.wallMs()), 0, 6)
      return uuid(bytes, 7)
    },
    'crypto.randomBytes()'(size, callback) {
      const bytes = Buffer.from(random.bytes('crypto', Number(size)))
      if (typeof callback !== 'function') return bytes
      queueMicrotask(() => callback(null, bytes))
      return undefined
    },
    'crypto.randomInt()'(first, second, third) {
      const [min, max] = typeof second === 'number' ? [Number(first), second] : [0, Number(first)]
      const value = min + Math.floor(random.fraction('crypto') * (max - min))
      const callback = typeof second === 'function' ? second : third
      if (typeof callback !== 'function') return value
      queueMicrotask(() => callback(null, value))
      return undefined
    },
  }
}

/** As RFC 9562 has it. */
function uuid(bytes: Uint8Array, version: number): string {
  bytes[6] = ((bytes[6] ?? 0) & 0x0f) | (version << 4)
  bytes[8] = ((bytes[8] ?? 0) & 0x3f) | 0x80
  const hex = Buffer.from(bytes).toString('hex')
  return [
    [0, 8],
    [8, 12],
    [12, 16],
    [16, 20],
    [20, 32],
  ]
    .map(([start, end]) => hex.slice(start, end))
    .join('-')
}
