/**
 * A worker thread for the handler of a job, as the main thread sees it.
 */
import { errorMessage } from '../../../errors/describe-error.ts'
import { ConfigurationError, OutcomeUnknownError } from '../../../errors/errors.ts'
import type { HandlerCall, HandlerResult, HandlerThread } from '../../tasks.ts'
import { startWorker } from '../package-files/start-worker.ts'
import type { FromThread, ToThread } from './handler-program.ts'
import { packError, packValue, unpackError, unpackValue } from './transfer.ts'

interface Call extends Pick<HandlerCall, 'onRequest' | 'onProgressDropped'> {
  readonly number: number
  resolve(result: HandlerResult): void
  reject(error: unknown): void
}

/** Returns before the module is loaded, so that a load that hangs can be terminated. */
export function startHandlerThread(moduleUrl: string): HandlerThread {
  const worker = startWorker('core/runtime/nodejs/threads/handler-program.js', {
    workerData: { moduleUrl },
  })
  const post = (message: ToThread): void => worker.postMessage(message)
  const ended = new AbortController()
  const { signal } = ended
  let calls = 0
  let current: Call | undefined
  let onLoaded = (): void => {}
  const failure = (): Error =>
    new OutcomeUnknownError(`the thread of ${moduleUrl} ended: ${errorMessage(signal.reason)}`, {
      cause: signal.reason,
    })
  const loaded = new Promise<void>((resolve, reject) => {
    onLoaded = resolve
    signal.addEventListener('abort', () => {
      const message = `${moduleUrl} cannot run in a thread: ${errorMessage(signal.reason)}`
      reject(new ConfigurationError(message, { cause: signal.reason }))
    })
  })
  loaded.catch(() => {}) // nobody waits for a thread that is closed at once

  async function onMessage(message: FromThread): Promise<void> {
    if (message === 'ready') return onLoaded()
    const call = current?.number === message.call ? current : undefined
    if ('answer' in message) {
      const { answer: result } = message
      if ('error' in result) return call?.reject(unpackError(result.error))
      return call?.resolve('result' in result ? { value: unpackValue(result.result) } : result)
    }
    if ('droppedProgress' in message)
      return call?.onProgressDropped?.(unpackError(message.droppedProgress))
    try {
      await call?.onRequest(message.method, unpackValue(message.value))
      post({ stored: message.request })
    } catch (error) {
      post({ stored: message.request, error: packError(error) })
    }
  }

  worker.on('error', (error) => ended.abort(error))
  worker.on('exit', (code) => ended.abort(`exit code ${code}`))
  worker.on('message', (posted?: { readonly holdfast?: FromThread }) => {
    if (posted?.holdfast !== undefined) void onMessage(posted.holdfast)
  })
  signal.addEventListener('abort', () => current?.reject(failure()))
  return {
    loaded,
    ended: signal,
    call: ({ payload, fields, limits, ...listeners }) =>
      new Promise<HandlerResult>((resolve, reject) => {
        if (signal.aborted) return reject(failure())
        current = { ...listeners, number: ++calls, resolve, reject }
        post({ call: calls, payload: packValue(payload), fields: packValue(fields), limits })
      }).finally(() => {
        current = undefined
      }),
    abort: (reason) => post({ abort: packError(reason) }),
    close: async () => void (await worker.terminate()),
    unref: () => worker.unref(),
  }
}
