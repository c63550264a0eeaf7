/**
 * A wait that can time out or be cancelled. The caller supplies the error, because the outcome depends on how far the request
 * got.
 */
import type { Runtime } from '../../../runtime/runtime.ts'
import type { WaitOptions } from './types.ts'

export interface CancellableWait<Value> {
  readonly promise: Promise<Value>
  readonly over: boolean
  resolve(value: Value): void
  reject(error: Error): void
}

/** `createError` is called on a timeout or an abort. `onSettled` is always called once. */
export function cancellableWait<Value>(
  { timers }: Runtime,
  { timeoutMs, signal }: WaitOptions,
  createError: (why: 'timeout' | 'aborted') => Error,
  onSettled: () => void,
): CancellableWait<Value> {
  let over = false
  let settle: { resolve(value: Value): void; reject(error: Error): void } | undefined
  const promise = new Promise<Value>((resolve, reject) => {
    settle = { resolve, reject }
  })
  function finish(act: () => void): void {
    if (over) return
    over = true
    timer.cancel()
    signal?.removeEventListener('abort', onAbort)
    onSettled()
    act()
  }
  const reject = (error: Error): void => finish(() => settle?.reject(error))
  const timer = timers.schedule(timeoutMs, () => reject(createError('timeout')))
  const onAbort = (): void => reject(createError('aborted'))
  signal?.addEventListener('abort', onAbort, { once: true })
  return {
    promise,
    get over() {
      return over
    },
    resolve: (value) => finish(() => settle?.resolve(value)),
    reject,
  }
}
