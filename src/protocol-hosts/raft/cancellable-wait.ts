/**
 * A wait that can time out or be cancelled. The caller supplies the error, because the outcome depends on how far the request
 * got.
 */
import type { Runtime } from '../../runtime/runtime.ts'
import type { WaitOptions } from './contract.ts'

export interface Waiting<Value> {
  readonly promise: Promise<Value>
  readonly over: boolean
  resolve(value: Value): void
  reject(error: Error): void
}

/** `createError` is called on a timeout or an abort. `onSettled` is always called once. */
export function waiting<Value>(
  { timers }: Runtime,
  { timeoutMs, signal }: WaitOptions,
  giveUp: (why: 'timeout' | 'aborted') => Error,
  ended: () => void,
): Waiting<Value> {
  let over = false
  let settle: { resolve(value: Value): void; reject(error: Error): void } | undefined
  const promise = new Promise<Value>((resolve, reject) => {
    settle = { resolve, reject }
  })
  function finish(act: () => void): void {
    if (over) return
    over = true
    timer.cancel()
    signal?.removeEventListener('abort', aborted)
    ended()
    act()
  }
  const reject = (error: Error): void => finish(() => settle?.reject(error))
  const timer = timers.schedule(timeoutMs, () => reject(giveUp('timeout')))
  const aborted = (): void => reject(giveUp('aborted'))
  signal?.addEventListener('abort', aborted, { once: true })
  return {
    promise,
    get over() {
      return over
    },
    resolve: (value) => finish(() => settle?.resolve(value)),
    reject,
  }
}
