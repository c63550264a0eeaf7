/**
 * The machine's two clocks, and its timers. The monotonic clock is CLOCK_MONOTONIC on Linux (and its like elsewhere):
 * it counts from the boot, so all processes of the machine read the same one.
 */
import { AsyncResource } from 'node:async_hooks'
import { execFileSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { hostname, uptime } from 'node:os'
import { InvalidArgumentError } from '../../errors/errors.ts'
import type { Clock, Timer, TimerOptions, Timers } from '../clock.ts'

export function nodeClock(): Clock {
  return { wallMs: () => Date.now(), monotonicMs, bootId: bootId() }
}

export function monotonicMs(): number {
  return Number(process.hrtime.bigint()) / 1e6
}

let cachedBootId: string | undefined

/**
 * Identifies this boot. Linux and macOS provide an id. Elsewhere it is derived from the boot's wall time, to the minute. A
 * clock step then looks like a reboot, and readings under the old id are treated as being of unknown age.
 */
export function bootId(): string {
  cachedBootId ??= readBootId()
  return cachedBootId
}

function readBootId(): string {
  try {
    if (process.platform === 'linux') {
      return readFileSync('/proc/sys/kernel/random/boot_id', 'utf8').trim()
    }
    if (process.platform === 'darwin') {
      return execFileSync('/usr/sbin/sysctl', ['-n', 'kern.bootsessionuuid'], {
        encoding: 'utf8',
      }).trim()
    }
  } catch {
    // A sandbox may have neither /proc nor sysctl. Use the fallback below.
  }
  return `${hostname()}-${Math.round((Date.now() - uptime() * 1_000) / 60_000)}`
}

/** The most that `setTimeout` can count: above it, it fires after 1 ms. */
const chunkMs = 2 ** 31 - 1
const delayMsMax = 100 * 366 * 86_400_000

export interface NodeTimers extends Timers {
  /** Cancels all timers. None fires afterwards. */
  close(): void
}

/**
 * Timers that keep two promises which `setTimeout` does not: a delay above 24.8 days does not fire at
 * once, and no timer fires before its time on the monotonic clock (the event loop counts whole
 * milliseconds and can be early by a fraction of one).
 */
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
      const set = (): NodeJS.Timeout => setTimeout(fire, Math.min(chunkMs, Math.ceil(leftMs)))
      return background ? origin.runInAsyncScope(set).unref() : set()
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
    // Under `--no-async-context-frame`, the inner resource keeps `enterWith` in `work` from changing the origin.
    runIsolated: (work) =>
      origin.runInAsyncScope(() => {
        const scope = new AsyncResource('holdfast', { requireManualDestroy: true })
        try {
          return scope.runInAsyncScope(work)
        } finally {
          scope.emitDestroy()
        }
      }),
    close() {
      // Otherwise `jest --detectOpenHandles` reports it until it is garbage-collected.
      if (!closed) origin.emitDestroy()
      closed = true
      for (const { handle } of pending) clearTimeout(handle)
      pending.clear()
    },
  }
}
