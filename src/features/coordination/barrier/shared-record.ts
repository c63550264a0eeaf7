/**
 * A record that several processes update and wait on. Updates use compare-and-set, and resolve an unknown outcome by reading
 * again. Waiters read after each notification, and also poll in case one is lost.
 */

import {
  CancelledError,
  CorruptDataError,
  FormatTooNewError,
  isHoldfastError,
  outcomeOf,
} from '../../../core/errors/errors.ts'
import { withUnknownOutcome } from '../../../core/errors/inner-outcome.ts'
import type { RecordStore, RecordWrite } from '../../../core/ports/record-store.ts'
import { backoffMs, withJitterMs } from '../../../core/runtime/backoff.ts'
import type { Outage } from '../../../core/runtime/lifecycle/outage.ts'
import { notifier } from '../../../core/runtime/notifier.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import { type RecordAddress, watchKey, writeHint } from './keyed-wakes.ts'

export interface Change<Value> {
  readonly value: Value
  /** Absent: it is kept. */
  readonly expiresInMs?: number
  /** Whether to notify waiters. */
  readonly wakes: boolean
  /** The waiters use `awaitRecord`, and need to know which key has changed. */
  readonly isAwaited?: true
}

const formatVersion = 1
const longWaitMs = 60_000
const backoff = { baseMs: 5, capMs: 1_000 }
/** The number of consecutive store failures, about ten seconds' worth, after which the caller gets the error. */
const failuresMax = 14

/**
 * @param change returns the next value, or `undefined` if nothing is left to do. It must be idempotent, because it is called
 * again after an unknown outcome.
 * @param stopped ends the retries.
 * @returns the current value.
 */
export async function changeRecord<Value extends object>(
  runtime: Runtime,
  records: RecordStore,
  address: RecordAddress,
  change: (before: Value | undefined) => Change<Value> | undefined,
  stopped?: AbortSignal,
): Promise<Value | undefined> {
  /** A later error must not say that nothing happened. */
  let unknownError: unknown
  for (let tries = 1, failures = 0; ; tries += 1) {
    try {
      stopped?.throwIfAborted()
      const record = await records.get(address.space, address.key)
      const before = record && parseRecord<Value>(address, record.value)
      const next = change(before)
      if (next === undefined) return before
      const { value, isAwaited, ...settings } = next
      const expected: RecordWrite['expected'] = record?.version ?? 'absent'
      const write = { ...address, ...settings, expected, value: encodeRecord(value) }
      if ((await records.put(write)) !== undefined) {
        if (next.wakes && isAwaited) await writeHint(runtime, records, address)
        return value
      }
      failures = 0
    } catch (error) {
      failures += 1
      if (!isTransient(error)) throw unknownError === undefined ? error : withUnknownOutcome(error)
      if (outcomeOf(error) === 'unknown') unknownError = error
      if (failures >= failuresMax) throw unknownError ?? error
    }
    // Back off after a conflict or a store failure.
    const pauseMs = backoffMs(backoff, runtime.random, 'meeting-retry', tries)
    await sleep(runtime.timers, pauseMs, { signal: stopped }).catch(() => {})
  }
}

export interface AwaitOptions<Value> {
  readonly pollMs: number
  readonly outage: Outage
  readonly signal: AbortSignal
  /** Called after each read that does not end the wait. */
  readonly onPoll?: (record: Value | undefined) => Promise<void>
  /** Called once, when the wait has lasted a minute. */
  readonly waitsLong?: () => void
}

/**
 * Resolves when `isDone` returns `true`.
 * @throws {CancelledError | ClosedError} the signal aborted.
 */
export async function awaitRecord<Value extends object>(
  runtime: Runtime,
  records: RecordStore,
  address: RecordAddress,
  isDone: (record: Value | undefined) => boolean,
  { pollMs, outage, signal, onPoll, waitsLong }: AwaitOptions<Value>,
): Promise<void> {
  const { timers, random } = runtime
  const changes = notifier(timers)
  const stopListening = watchKey(runtime, records, address, changes.notify)
  const longWaitTimer = waitsLong && timers.schedule(longWaitMs, waitsLong, { background: true })
  try {
    for (let failures = 0; ; ) {
      if (signal.aborted) throw abortError(signal)
      changes.clear()
      let pauseMs = withJitterMs(pollMs, 0.2, random, 'meeting-poll')
      try {
        const record = await outage.watch(records.get(address.space, address.key))
        outage.recovered()
        const value = record && parseRecord<Value>(address, record.value)
        if (isDone(value)) return
        await onPoll?.(value)
        failures = 0
      } catch (error) {
        failures += 1
        if (!isTransient(error) || failures >= failuresMax) throw error
        outage.failed(error)
        pauseMs = backoffMs(backoff, random, 'meeting-retry', failures)
      }
      await changes.wait({ timeoutMs: pauseMs, signal })
    }
  } finally {
    longWaitTimer?.cancel()
    stopListening()
  }
}

function isTransient(error: unknown): boolean {
  if (!isHoldfastError(error)) return false
  return error.code === 'unavailable' || error.code === 'busy' || error.outcome === 'unknown'
}

export function abortError({ reason }: AbortSignal): unknown {
  if (isHoldfastError(reason) && reason.code === 'closed') return reason
  return new CancelledError('the wait was aborted', { cause: reason })
}

export function encodeRecord(value: object): string {
  return JSON.stringify({ v: formatVersion, ...value })
}

export function parseRecord<Value>({ space, key }: RecordAddress, text: string): Value {
  const { v, ...value } = JSON.parse(text)
  if (v > formatVersion) throw new FormatTooNewError(`the ${space} "${key}" has format ${v}`)
  if (v !== formatVersion) throw new CorruptDataError(`the ${space} "${key}" cannot be read`)
  return value
}
