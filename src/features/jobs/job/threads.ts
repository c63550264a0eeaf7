/**
 * A handler that runs in worker threads. A thread whose job was aborted is terminated, so a handler that computes can be stopped.
 */
import { isHoldfastError } from '../../../core/errors/errors.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { Timer } from '../../../core/runtime/clock.ts'
import type { HandlerThread } from '../../../core/runtime/tasks.ts'
import { durationMaxMs } from '../core/options.ts'
import { progressLengthMax } from '../core/values.ts'
import { AttemptContext } from './context.ts'
import { createThreadPool } from './thread-pool.ts'
import type { JobContext, JobHandler } from './types.ts'

type Handler = JobHandler<unknown, unknown>

export interface HandlerThreads {
  /**
   * Calls `run` when a thread has loaded the module, so that loading does not count against the timeout of the attempt. If the
   * load fails, the handler that `run` gets throws that error.
   */
  withHandler<Result>(
    context: AttemptContext,
    timeoutMs: number | undefined,
    run: (handler: Handler) => Promise<Result>,
  ): Promise<Result>
  /** Loads the module once, so that a wrong one is an error at the start. */
  check(): Promise<void>
  close(): Promise<void>
}

/** After a cancellation or a shutdown, a handler has this long to clean up. After a timeout it has none. */
const graceMs = 1_000
const limits = { delayMaxMs: durationMaxMs, progressLengthMax }

/** The data of a context. Its type requires every member that `JobContext` gains. */
type ContextFields = Omit<JobContext, 'signal' | 'progress' | 'log' | 'refund' | 'runLater'>

function pickContextFields(context: JobContext): ContextFields {
  const { id, group, tags, attempt, attemptsMax, createdAtMs, dueAtMs, lastProgress } = context
  const { idempotencyKey } = context
  return {
    id,
    idempotencyKey,
    group,
    tags,
    attempt,
    attemptsMax,
    createdAtMs,
    dueAtMs,
    lastProgress,
  }
}

export function createHandlerThreads(
  node: HoldfastNode,
  name: string,
  module: URL,
): HandlerThreads {
  const pool = createThreadPool(node, name, module)

  async function call(thread: HandlerThread, payload: unknown, context: AttemptContext) {
    const { signal } = context
    signal.throwIfAborted()
    let timer: Timer | undefined
    const abort = (): void => {
      const isTimeout = isHoldfastError(signal.reason) && signal.reason.code === 'deadline-exceeded'
      thread.abort(signal.reason)
      if (!isTimeout) timer = node.runtime.timers.schedule(graceMs, () => void pool.destroy(thread))
    }
    signal.addEventListener('abort', abort, { once: true })
    try {
      const response = await thread.call({
        payload,
        fields: pickContextFields(context),
        limits,
        onRequest: (method, value) => context[method](value as string),
        onProgressDropped: (error) => AttemptContext.reportDroppedProgress(context, error),
      })
      return 'value' in response ? response.value : context.runLater(response.laterMs)
    } finally {
      timer?.cancel()
      signal.removeEventListener('abort', abort)
    }
  }

  return {
    async withHandler(context, timeoutMs, run) {
      const { signal } = context
      let thread: HandlerThread
      try {
        thread = await pool.acquire(signal, timeoutMs)
      } catch (error) {
        return run(() => Promise.reject(error))
      }
      let wasCalled = false
      try {
        return await run((payload) => {
          wasCalled = !signal.aborted
          return call(thread, payload, context)
        })
      } finally {
        if (wasCalled && signal.aborted) void pool.destroy(thread)
        else pool.release(thread)
      }
    },
    check: async () => pool.release(await pool.acquire(new AbortController().signal, undefined)),
    close: () => pool.close(graceMs),
  }
}
