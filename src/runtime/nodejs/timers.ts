/**
 * Timers that keep two promises which `setTimeout` does not: a delay above 24.8 days does not fire at
 * once, and no timer fires before its time on the monotonic clock (the event loop counts whole
 * milliseconds and can be early by a fraction of one).
 */
import { AsyncResource } from 'node:async_hooks'
import { InvalidArgumentError } from '../../errors.ts'
import type { Timer, TimerOptions, Timers } from '../clock.ts'
import { monotonicMs } from './clock.ts'

/** The most that `setTimeout` can count: above it, it fires after 1 ms. */
const chunkMs = 2 ** 31 - 1
const delayMsMax = 100 * 366 * 86_400_000

export interface NodeTimers extends Timers {
  /** Cancels all timers. None fires afterwards. */
  close(): void
}

export function nodeTimers(): NodeTimers {
  const pending = new Set<{ handle: NodeJS.Timeout }>()
  const origin = new AsyncResource('holdfast')
  let closed = false

  function schedule(delayMs: number, callback: () => void, options: TimerOptions = {}): Timer {
    if (!(delayMs >= 0 && delayMs <= delayMsMax)) {
      throw new InvalidArgumentError(`delayMs is ${delayMs}; expected 0 to ${delayMsMax}`)
    }
    if (closed) return { cancel() {} }
    const dueMs = monotonicMs() + delayMs
    let { background = false } = options
    const arm = (leftMs: number): NodeJS.Timeout => {
      const handle = setTimeout(fire, Math.min(chunkMs, Math.ceil(leftMs)))
      return background ? handle.unref() : handle
    }
    const fire = (): void => {
      const leftMs = dueMs - monotonicMs()
      if (leftMs > 0) {
        timer.handle = arm(leftMs)
        return
      }
      pending.delete(timer)
      callback()
    }
    const timer = { handle: arm(delayMs) }
    pending.add(timer)
    return {
      cancel() {
        clearTimeout(timer.handle)
        pending.delete(timer)
      },
      setBackground(isBackground) {
        background = isBackground
        if (isBackground) timer.handle.unref()
        else timer.handle.ref()
      },
    }
  }

  return {
    schedule,
    defer(callback) {
      // This works after `close` too, because a batched call must learn that its store is closed.
      setImmediate(callback)
    },
    deferIsolated: (callback) => void origin.runInAsyncScope(setImmediate, undefined, callback),
    close() {
      // Otherwise `jest --detectOpenHandles` reports it until it is garbage-collected.
      if (!closed) origin.emitDestroy()
      closed = true
      for (const { handle } of pending) clearTimeout(handle)
      pending.clear()
    },
  }
}
