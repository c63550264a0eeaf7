/**
 * Throttles an OTLP export. It decides when the next request may be sent and how large it may be, for the batches of all
 * files.
 */
import { backoffMs } from '../../../core/runtime/backoff.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import type { CollectedLine } from '../batch-reader.ts'

type Lines = readonly CollectedLine[]

export interface ExportThrottle {
  /** True from a throttling response until the first success after its pause. */
  isThrottled(): boolean
  /** What is left of the pause. */
  leftMs(): number
  /** Waits for a short pause to end. During a long one, rejects with its cause. */
  ready(signal: AbortSignal): Promise<void>
  /** @param retryAfterMs 0 selects exponential backoff. */
  onThrottled(error: Error, retryAfterMs: number): void
  onAccepted(): void
  /** Limits requests to half the size of these lines. The limit grows again with each accepted request. */
  shrink(lines: Lines): void
  /** How many of the first lines fit into one request: at least one. */
  countFitting(lines: Lines): number
}

/** A longer wait is left to the caller's retry loop, which would report a pending call as a silent receiver. */
const waitInCallMaxMs = 4_000
const backoff = { baseMs: 200, capMs: waitInCallMaxMs, jitter: 'equal' } as const
/** About what a record adds to its line. */
const recordOverhead = 250
const requestSizeMin = 4_096
const growth = 1.05

const sizeOf = ({ raw }: CollectedLine): number => raw.length + recordOverhead

export function createExportThrottle({ clock, timers, random }: Runtime): ExportThrottle {
  let pause: { readonly untilMs: number; readonly error: Error } | undefined
  let pauses = 0
  let requestSizeMax = Number.POSITIVE_INFINITY
  const leftMs = (): number =>
    pause === undefined ? 0 : Math.max(0, Math.ceil(pause.untilMs - clock.monotonicMs()))

  return {
    isThrottled: () => pause !== undefined,
    leftMs,
    async ready(signal) {
      while (leftMs() > 0) {
        if (leftMs() > waitInCallMaxMs) throw pause?.error
        await sleep(timers, leftMs(), { signal })
      }
      signal.throwIfAborted()
    },
    onThrottled(error, retryAfterMs) {
      // Requests that were in flight together count once.
      if (leftMs() === 0) pauses += 1
      const delayMs = retryAfterMs || backoffMs(backoff, random, 'otlp-throttle', pauses)
      if (delayMs > leftMs()) pause = { untilMs: clock.monotonicMs() + delayMs, error }
    },
    onAccepted() {
      requestSizeMax *= growth
      if (leftMs() > 0) return
      pause = undefined
      pauses = 0
    },
    shrink(lines) {
      const size = lines.reduce((sum, line) => sum + sizeOf(line), 0)
      if (size > requestSizeMin)
        requestSizeMax = Math.min(requestSizeMax, Math.max(requestSizeMin, size / 2))
    },
    countFitting(lines) {
      let size = 0
      const firstOver = lines.findIndex((line) => {
        size += sizeOf(line)
        return size > requestSizeMax
      })
      return firstOver < 0 ? lines.length : Math.max(1, firstOver)
    },
  }
}
