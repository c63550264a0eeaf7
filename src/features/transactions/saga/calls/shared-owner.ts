/**
 * Fans out the single listener of an ownership to calls that run concurrently.
 */
import { ClosedError } from '../../../../core/errors/errors.ts'
import { subscribers } from '../../../../core/runtime/notifier.ts'
import type { CallOwner } from '../step-call.ts'

interface SharedOwner {
  owner(): CallOwner
  /** Ends pauses, and lets calls look for a cancellation. */
  wake(): void
  /** Interrupts the calls that are still running. */
  close(): void
}

export function shareOwner(ownership: CallOwner): SharedOwner {
  const listeners = subscribers()
  let isClosed = false
  ownership.heed(listeners.notify)
  return {
    owner() {
      let unsubscribe: (() => void) | undefined
      return {
        epoch: ownership.epoch,
        get requests() {
          return ownership.requests
        },
        get stopped() {
          return (
            ownership.stopped ??
            (isClosed ? new ClosedError('the executor has left the saga') : undefined)
          )
        },
        heed(listener) {
          unsubscribe?.()
          unsubscribe = listener && listeners.add(listener)
        },
      }
    },
    wake: listeners.notify,
    close() {
      ownership.heed(undefined)
      isClosed = true
      listeners.notify()
    },
  }
}
