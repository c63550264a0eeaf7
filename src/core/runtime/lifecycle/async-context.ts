/**
 * An async context: a value that follows work through promises, timers and callbacks. It is deterministic, so the simulator
 * uses the same implementation.
 */
import {
  AsyncLocalStorage,
  AsyncResource,
  createHook,
  executionAsyncId,
  executionAsyncResource,
} from 'node:async_hooks'

export interface AsyncContext<Value> {
  getStore(): Value | undefined
  run<Result>(value: Value, work: (argument: Value) => Result, argument: Value): Result
  /** Sets the value for the rest of the current microtask. Use it only if `canEnterContext`. */
  enterWith?(value: Value): void
  /** Before Node 24, every promise of the process pays for a context from its first `run` until this call. */
  disable(): void
}

/**
 * Node 20 and 22 build their storage on hooks. Elsewhere it is cheaper than any hook, and hooks may not work at all: Bun has
 * the same method, but its hooks overflow the stack.
 */
export const isAsyncContextCheap: boolean =
  !('_propagate' in AsyncLocalStorage.prototype) || 'Bun' in globalThis

/** V8 restores the context after each microtask. */
export const canEnterContext: boolean = isAsyncContextCheap && !('Bun' in globalThis)

export function asyncContext<Value>(): AsyncContext<Value> {
  return isAsyncContextCheap ? new AsyncLocalStorage() : hookedContext()
}

/**
 * Does what `AsyncLocalStorage` does, at less than half the cost per promise. That class accesses a property on objects of
 * many shapes for each promise, which V8 cannot optimize.
 */
function hookedContext<Value>(): AsyncContext<Value> {
  const key = Symbol('context')
  type Resource = { [key]?: Value | undefined }
  let isEnabled = false
  /** The async id whose value is cached. Many callbacks have the id 0, so it is never cached. */
  let cachedId = 0
  let cached: Value | undefined

  function current(): Value | undefined {
    const id = executionAsyncId()
    if (id !== cachedId || id === 0) {
      cachedId = id
      cached = (executionAsyncResource() as Resource)[key]
    }
    return cached
  }

  const hook = createHook({
    init(_id, type, _causeId, resource: Resource) {
      // The branches are the same on purpose: the first sees only promises, and so stays monomorphic.
      if (type === 'PROMISE') resource[key] = current()
      else resource[key] = current()
    },
  })

  return {
    getStore: () => (isEnabled ? current() : undefined),
    run(value, work, argument) {
      if (!isEnabled) hook.enable()
      isEnabled = true
      const resource: Resource = executionAsyncResource()
      const before = resource[key]
      resource[key] = value
      cachedId = executionAsyncId()
      cached = value
      try {
        return work(argument)
      } finally {
        resource[key] = before
        cachedId = 0
      }
    },
    disable() {
      isEnabled = false
      hook.disable()
    },
  }
}

/** Calls `work` so that a context which it enters with `enterWith` does not outlive the call. */
export function runIsolated<Result>(work: () => Result): Result {
  return new AsyncResource('holdfast').runInAsyncScope(work)
}
