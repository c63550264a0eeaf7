/**
 * A versioned value that a background task applies to another system. Writers can wait until their change is applied, and the
 * task waits for changes.
 */
import { CancelledError } from '../../errors/errors.ts'
import { subscribers } from '../../runtime/notifier.ts'

export interface DesiredState<Value> {
  value(): Value
  version(): number
  change(value: Value): void
  /** Resolves when the current version, or a later one, has been applied. */
  waitUntilApplied(signal?: AbortSignal): Promise<void>
  isApplied(): boolean
  markApplied(version: number): void
  /** Records that the other system has lost the value. */
  markUnapplied(): void
  /** Resolves when the version is no longer `version`, or the signal aborts. */
  waitForChange(version: number, signal: AbortSignal): Promise<void>
  /** Rejects current and future waits for a version that has not been applied. */
  close(reason: Error): void
}

export function desiredState<Value>(initial: Value): DesiredState<Value> {
  let value = initial
  let version = 1
  let appliedVersion = 0
  let closed: Error | undefined
  const changes = subscribers()

  /** Calls `check` now and after each change, until it returns `true` or an error, or the signal aborts. */
  function waitUntil(check: () => boolean | Error, signal: AbortSignal | undefined): Promise<void> {
    return new Promise((resolve, reject) => {
      const settle = (error: Error | undefined): void => {
        unsubscribe()
        signal?.removeEventListener('abort', abort)
        if (error) reject(error)
        else resolve()
      }
      const recheck = (): void => {
        const result = check()
        if (result !== false) settle(result === true ? undefined : result)
      }
      const abort = (): void =>
        settle(new CancelledError('the wait was aborted', { cause: signal?.reason }))
      const unsubscribe = changes.add(recheck)
      signal?.addEventListener('abort', abort)
      if (signal?.aborted) abort()
      else recheck()
    })
  }

  return {
    value: () => value,
    version: () => version,
    change(next) {
      value = next
      version++
      changes.notify()
    },
    waitUntilApplied(signal) {
      const target = version
      return waitUntil(() => appliedVersion >= target || (closed ?? false), signal)
    },
    isApplied: () => appliedVersion === version,
    markApplied(applied) {
      appliedVersion = applied
      changes.notify()
    },
    markUnapplied() {
      appliedVersion = 0
    },
    waitForChange: (seenVersion, signal) =>
      waitUntil(() => version !== seenVersion, signal).catch(() => {}),
    close(reason) {
      closed = reason
      changes.notify()
    },
  }
}
