/**
 * A versioned value that a background task applies to another system. Writers can wait until their change is applied, and the
 * task waits for changes.
 */
import { CancelledError } from '../../errors.ts'
import { subscribers } from '../../runtime/notifier.ts'

export interface DesiredState<Value> {
  value(): Value
  version(): number
  change(value: Value): void
  /** Resolves when the current version, or a later one, has been applied. */
  granted(signal?: AbortSignal): Promise<void>
  isGranted(): boolean
  grant(version: number): void
  /** Records that the other system has lost the value. */
  revoke(): void
  /** Resolves when the version is no longer `version`, or the signal aborts. */
  changed(version: number, signal: AbortSignal): Promise<void>
  /** Rejects current and future waits for a version that has not been applied. */
  close(reason: Error): void
}

export function desiredState<Value>(first: Value): DesiredState<Value> {
  let value = first
  let version = 1
  let grantedVersion = 0
  let closed: Error | undefined
  const changes = subscribers()

  /** Calls `check` now and after each change, until it returns `true` or an error, or the signal aborts. */
  function until(look: () => boolean | Error, signal: AbortSignal | undefined): Promise<void> {
    return new Promise((resolve, reject) => {
      const settle = (error: Error | undefined): void => {
        unsubscribe()
        signal?.removeEventListener('abort', abort)
        if (error) reject(error)
        else resolve()
      }
      const again = (): void => {
        const answer = look()
        if (answer !== false) settle(answer === true ? undefined : answer)
      }
      const abort = (): void =>
        settle(new CancelledError('the wait was aborted', { cause: signal?.reason }))
      const unsubscribe = changes.add(again)
      signal?.addEventListener('abort', abort)
      if (signal?.aborted) abort()
      else again()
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
    granted(signal) {
      const mine = version
      return until(() => grantedVersion >= mine || (closed ?? false), signal)
    },
    isGranted: () => grantedVersion === version,
    grant(granted) {
      grantedVersion = granted
      changes.notify()
    },
    revoke() {
      grantedVersion = 0
    },
    changed: (known, signal) => until(() => version !== known, signal).catch(() => {}),
    close(reason) {
      closed = reason
      changes.notify()
    },
  }
}
