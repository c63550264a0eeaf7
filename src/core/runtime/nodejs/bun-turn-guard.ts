/**
 * The guard of workflow turns on Bun, which differs from Node in two ways. It calls the listeners of `process` without
 * `process.emit`. And it reports unhandled rejections only after a whole phase of the event loop, when the turn is over.
 *
 * It does report them in order. So a turn begins and ends by rejecting a marker promise, and owns the rejections in between.
 */
import { AsyncLocalStorage } from 'node:async_hooks'
import { EventEmitter } from 'node:events'
import process from 'node:process'
import type { TurnListener } from '../runtime.ts'

const event = 'unhandledRejection'

export function createBunTurnGuard(): (listener: TurnListener) => () => void {
  if (bypassesListeners()) return () => () => {}
  /** The marker promises that Bun has not reported yet, each with what to do when it does. */
  const markers = new Map<unknown, () => void>()
  /** Markers cannot delimit a shared turn. The async context cannot replace them, because `then` and `Promise.all` lose it. */
  const context = new AsyncLocalStorage<TurnListener | undefined>()
  /** The turns whose end has not been reported. */
  const open = new Set<{ readonly sharedBy: TurnListener | undefined }>()
  /** The exclusive turn between whose markers Bun is reporting now. */
  let reporting: TurnListener | undefined
  let restore = (): void => {}

  const mark = (onReported: () => void) => markers.set(Promise.reject('holdfast turn'), onReported)

  /** Gives a reported rejection to its turn. Returns `false` if it is the application's. */
  function take(reason: unknown, promise: object): boolean {
    const onReported = markers.get(promise)
    if (onReported !== undefined) {
      onReported()
      markers.delete(promise)
      return true
    }
    const owner =
      reporting ?? [...open].find(({ sharedBy }) => sharedBy === context.getStore())?.sharedBy
    if (owner === undefined) return false
    onHandled(promise, () => owner.onRejectionHandled(promise))
    owner.onUnhandledRejection(promise, reason)
    return true
  }

  function beginExclusive(listener: TurnListener): () => void {
    mark(() => {
      reporting = listener
    })
    context.enterWith(listener)
    const captures = !process.hasUncaughtExceptionCaptureCallback()
    if (captures)
      process.setUncaughtExceptionCaptureCallback((error) => listener.onUncaughtException(error))
    return () => {
      context.enterWith(undefined)
      if (captures) process.setUncaughtExceptionCaptureCallback(null)
    }
  }

  return (listener) => {
    const turn = { sharedBy: listener.isShared ? listener : undefined }
    open.add(turn)
    if (open.size === 1) restore = filterRejections(take)
    const endExclusive = listener.isShared ? undefined : beginExclusive(listener)
    return () => {
      endExclusive?.()
      mark(() => {
        reporting = undefined
        const wasOpen = open.delete(turn)
        if (wasOpen && open.size === 0) restore()
      })
    }
  }
}

/**
 * Replaces the event `rejectionHandled`, which Bun omits for some handlers and Deno emits after the turn. Both `await` and `then`
 * read a promise's `constructor`.
 */
export function onHandled(promise: object, notify: () => void): void {
  const prototype: object = Object.getPrototypeOf(promise)
  function get(): unknown {
    notify()
    return Reflect.get(prototype, 'constructor', promise)
  }
  Reflect.setPrototypeOf(promise, Object.create(prototype, { constructor: { get } }))
}

/** Whether Bun acts on every unhandled rejection, whatever the listeners do. It would then act on the markers too. */
function bypassesListeners(): boolean {
  const flags = [...process.execArgv, process.env.BUN_OPTIONS].join(' ')
  if (/--unhandled-rejections[= ](?:strict|warn)(?!-)/.test(flags)) return true
  try {
    // Bun has no property that identifies `bun test`. Elsewhere, it refuses to register a hook.
    const bun = Reflect.get(globalThis, 'Bun')
    bun.jest(bun.main).beforeAll(() => {})
    return true
  } catch (error) {
    return !/outside of the test runner|can only be used in a test/i.test(Object(error).message)
  }
}

const listenerMethods = [
  'on',
  'addListener',
  'once',
  'prependListener',
  'prependOnceListener',
  'off',
  'removeListener',
  'removeAllListeners',
  'listeners',
  'rawListeners',
  'listenerCount',
] as const

/** Moves the application's listeners to another emitter, which gets what `take` declines. @returns a function that undoes it. */
function filterRejections(take: (reason: unknown, promise: object) => boolean): () => void {
  const application = new EventEmitter().setMaxListeners(0)
  moveListeners(process, application)
  function filter(reason: unknown, promise: object): void {
    if (!take(reason, promise) && !application.emit(event, reason, promise)) throw reason
  }
  process.on(event, filter)
  let isActive = true
  const restores = listenerMethods.map((name) => {
    const original = process[name]
    function redirected(...args: unknown[]): unknown {
      if (!isActive || args[0] !== event) return Reflect.apply(original, process, args)
      const result: unknown = Reflect.apply(application[name], application, args)
      return result === application ? process : result
    }
    Reflect.set(process, name, redirected)
    return () => process[name] === redirected && Reflect.set(process, name, original)
  })
  return () => {
    isActive = false
    for (const restore of restores) restore()
    process.off(event, filter)
    moveListeners(application, process)
  }
}

/** Bun does not reveal which listeners of `process` were added with `once`, so those become permanent. */
function moveListeners(from: EventEmitter, to: EventEmitter): void {
  for (const listener of from.listeners(event)) to.on(event, listener as () => void)
  from.removeAllListeners(event)
}
