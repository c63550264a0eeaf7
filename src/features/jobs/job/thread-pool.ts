/**
 * The worker threads of one consumer. Each running job has one, and there are never more than there were jobs at one time.
 *
 * A thread that is still loading when its job gives up stays in the pool, so that the next job need not start the load again. It
 * is terminated at a deadline. That deadline doubles each time, so a load that hangs is repeated and a slow one ends at last.
 */
import { errorFields } from '../../../core/errors/describe-error.ts'
import {
  CapabilityMissingError,
  ClosedError,
  DeadlineExceededError,
} from '../../../core/errors/errors.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { Timer } from '../../../core/runtime/clock.ts'
import { settledWithin } from '../../../core/runtime/sleep.ts'
import type { HandlerThread } from '../../../core/runtime/tasks.ts'

export interface ThreadPool {
  /**
   * Gives a thread that has loaded the module.
   * @param timeoutMs it waits for a load this long, plus twice the time of the slowest load so far.
   */
  acquire(signal: AbortSignal, timeoutMs: number | undefined): Promise<HandlerThread>
  release(thread: HandlerThread): void
  /** Terminates it. Never rejects. */
  destroy(thread: HandlerThread): Promise<void>
  /** Terminates all threads that no job has, and waits until the others are destroyed or `graceMs` has passed. */
  close(graceMs: number): Promise<void>
}

interface ThreadState {
  readonly startedAtMs: number
  isLoaded: boolean
  /** Terminates a thread that is still loading while no job waits for it. */
  deadline?: Timer
  destroyed?: Promise<void>
}

/** A thread that has not exited after this time is in a native call, which nothing can interrupt. */
const exitWithinMs = 500
/** For a load whose job had no timeout. */
const loadDefaultMs = 60_000
const doublingsMax = 6

export function createThreadPool(node: HoldfastNode, name: string, module: URL): ThreadPool {
  const { runtime, observer } = node
  const { clock, timers } = runtime
  const threads = new Map<HandlerThread, ThreadState>()
  const idle = new Set<HandlerThread>()
  let slowestLoadMs = 0
  let abandonedLoads = 0
  let closed: ClosedError | undefined

  async function start(): Promise<HandlerThread> {
    if (runtime.startHandlerThread === undefined) {
      throw new CapabilityMissingError(
        `${module} cannot run in a thread, because this runtime has none; pass the function itself`,
      )
    }
    const thread = await runtime.startHandlerThread(module.href)
    const state: ThreadState = { startedAtMs: clock.monotonicMs(), isLoaded: false }
    threads.set(thread, state)
    const onLoaded = (): void => {
      state.isLoaded = true
      state.deadline?.cancel()
      slowestLoadMs = Math.max(slowestLoadMs, clock.monotonicMs() - state.startedAtMs)
      abandonedLoads = 0
    }
    thread.loaded.then(onLoaded, () => {}) // `acquire` or the listener below reports it
    thread.ended.addEventListener('abort', () => {
      state.deadline?.cancel()
      threads.delete(thread)
      if (idle.delete(thread))
        observer.event('jobThreadFailed', { name, ...errorFields(thread.ended.reason) })
    })
    if (closed === undefined) return thread
    await destroy(thread)
    throw closed
  }

  function destroy(thread: HandlerThread): Promise<void> {
    const state = threads.get(thread)
    if (state === undefined) return Promise.resolve()
    idle.delete(thread)
    state.deadline?.cancel()
    state.destroyed ??= settledWithin(timers, exitWithinMs, thread.close()).then(() => {
      if (thread.ended.aborted) return
      thread.unref()
      observer.event('jobThreadStuck', { name })
    })
    return state.destroyed
  }

  function release(thread: HandlerThread): void {
    const state = threads.get(thread)
    if (closed !== undefined) void destroy(thread)
    else if (state !== undefined && state.destroyed === undefined) idle.add(thread)
  }

  function keepLoading(thread: HandlerThread, waitMs: number): void {
    const state = threads.get(thread)
    release(thread)
    if (state === undefined || state.isLoaded || !idle.has(thread)) return
    const loadTimeoutMs = waitMs * 2 ** Math.min(abandonedLoads, doublingsMax)
    const leftMs = state.startedAtMs + loadTimeoutMs - clock.monotonicMs()
    const abandon = (): void => {
      abandonedLoads += 1
      void destroy(thread)
    }
    if (leftMs <= 0) abandon()
    else state.deadline = timers.schedule(leftMs, abandon, { background: true })
  }

  function waitUntilLoaded(thread: HandlerThread, signal: AbortSignal, waitMs: number | undefined) {
    let timer: Timer | undefined
    let onAbort = (): void => {}
    return new Promise<void>((resolve, reject) => {
      signal.throwIfAborted()
      onAbort = () => reject(signal.reason)
      signal.addEventListener('abort', onAbort)
      thread.loaded.then(resolve, reject)
      if (waitMs === undefined) return
      const message = `${module} was not loaded in a new thread within ${waitMs} ms`
      timer = timers.schedule(waitMs, () => reject(new DeadlineExceededError('unknown', message)))
    }).finally(() => {
      timer?.cancel()
      signal.removeEventListener('abort', onAbort)
    })
  }

  /** Prefers a loaded thread, and otherwise takes the one that has been loading longest. */
  function takeIdle(): HandlerThread | undefined {
    let chosen: HandlerThread | undefined
    for (const thread of idle) {
      chosen ??= thread
      if (!threads.get(thread)?.isLoaded) continue
      chosen = thread
      break
    }
    if (chosen !== undefined) idle.delete(chosen)
    return chosen
  }

  return {
    async acquire(signal, timeoutMs) {
      if (closed !== undefined) throw closed
      const thread = takeIdle() ?? (await start())
      const state = threads.get(thread)
      if (state?.isLoaded) return thread
      state?.deadline?.cancel()
      const waitMs = Math.ceil((timeoutMs ?? loadDefaultMs) + 2 * slowestLoadMs)
      try {
        await waitUntilLoaded(thread, signal, timeoutMs === undefined ? undefined : waitMs)
        return thread
      } catch (error) {
        keepLoading(thread, waitMs)
        throw closed ?? error
      }
    },
    release,
    destroy,
    async close(graceMs) {
      closed ??= new ClosedError(`the threads of job "${name}" were stopped`)
      const exits = [...threads].map(async ([thread, { isLoaded, destroyed }]) => {
        if (isLoaded && destroyed === undefined && !idle.has(thread)) {
          const exit = new Promise((resolve) => thread.ended.addEventListener('abort', resolve))
          await settledWithin(timers, graceMs, exit)
        }
        await destroy(thread)
      })
      await Promise.all(exits)
    },
  }
}
