/**
 * A record that several processes update and wait on. Updates use compare-and-set, and resolve an unknown outcome by reading
 * again. A process writes its concurrent updates of a record together, so that they do not conflict with each other. Waiters
 * read after each notification, and also poll in case one is lost.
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
import { createKeyQueues, type KeyQueues } from '../../../core/primitives/calls/key-queues.ts'
import { backoffMs, withJitterMs } from '../../../core/runtime/backoff.ts'
import type { Outage } from '../../../core/runtime/lifecycle/outage.ts'
import { notifier } from '../../../core/runtime/notifier.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import { pathOf, type RecordAddress, watchKey, writeHint } from './keyed-wakes.ts'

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

interface PendingChange {
  change(before: object | undefined): Change<object> | undefined
  readonly stopped: AbortSignal | undefined
  resolve(value: object | undefined): void
  reject(error: unknown): void
  /** Store failures in a row. */
  failures: number
  /** Set once a write of this change had an unknown outcome. A later error must then not say that nothing happened. */
  unknownError?: unknown
}

interface SharedCalls {
  /** By record. An entry exists exactly while `applyAll` runs for that record, and new changes join its set. */
  readonly changes: Map<string, Set<PendingChange>>
  readonly reads: KeyQueues
}

const callsByStore = new WeakMap<RecordStore, SharedCalls>()

function callsOf({ clock }: Runtime, records: RecordStore): SharedCalls {
  const calls = callsByStore.get(records) ?? { changes: new Map(), reads: createKeyQueues(clock) }
  callsByStore.set(records, calls)
  return calls
}

/**
 * @param change returns the next value, or `undefined` if nothing is left to do. It must be idempotent, because it is called
 * again after an unknown outcome.
 * @param stopped ends the retries.
 * @returns the value after this change.
 */
export function changeRecord<Value extends object>(
  runtime: Runtime,
  records: RecordStore,
  address: RecordAddress,
  change: (before: Value | undefined) => Change<Value> | undefined,
  stopped?: AbortSignal,
): Promise<Value | undefined> {
  const { changes } = callsOf(runtime, records)
  const path = pathOf(address)
  async function applyAll(pending: Set<PendingChange>): Promise<void> {
    changes.set(path, pending)
    let failedTries = 0
    while (pending.size > 0) {
      const isWritten = await tryChanges(runtime, records, address, pending)
      failedTries = isWritten ? 0 : failedTries + 1
      const [next] = pending
      if (isWritten || next === undefined) continue
      // Back off after a conflict or a store failure.
      const pauseMs = backoffMs(backoff, runtime.random, 'meeting-retry', failedTries)
      await sleep(runtime.timers, pauseMs, { signal: next.stopped }).catch(() => {})
    }
    changes.delete(path)
  }
  return new Promise((resolve, reject) => {
    const call = { change, stopped, resolve, reject, failures: 0 } as PendingChange
    const pending = changes.get(path)
    if (pending === undefined) void applyAll(new Set([call]))
    else pending.add(call)
  })
}

/**
 * Applies pending changes in one write, and removes those that it settles. It never rejects.
 * @returns `false` after a conflict or a failure.
 */
async function tryChanges(
  runtime: Runtime,
  records: RecordStore,
  address: RecordAddress,
  pending: Set<PendingChange>,
): Promise<boolean> {
  /** Counts a failure, and rejects the call unless it may be retried. */
  function fail(call: PendingChange, error: unknown): void {
    call.failures += 1
    if (isTransient(error) && call.failures < failuresMax) return
    pending.delete(call)
    if (call.unknownError === undefined) call.reject(error)
    else call.reject(isTransient(error) ? call.unknownError : withUnknownOutcome(error))
  }
  for (const call of pending) if (call.stopped?.aborted) fail(call, call.stopped.reason)
  // Calls that arrive during the read wait for the next attempt, because this read may be older than they are.
  const calls = [...pending]
  if (calls.length === 0) return true
  const results = new Map<PendingChange, object | undefined>()
  try {
    const record = await records.get(address.space, address.key)
    let value = record && parseRecord<object>(address, record.value)
    let last: Change<object> | undefined
    for (const call of calls) {
      try {
        last = call.change(value) ?? last
      } catch (error) {
        fail(call, error)
        continue
      }
      value = last?.value ?? value
      results.set(call, value)
      // A state that others wait for must be stored, not passed through.
      if (last?.wakes) break
    }
    if (last !== undefined) {
      const { isAwaited, ...settings } = last
      const expected: RecordWrite['expected'] = record?.version ?? 'absent'
      const write = { ...address, ...settings, expected, value: encodeRecord(last.value) }
      const version = await records.put(write)
      for (const call of calls) call.failures = 0
      if (version === undefined) return false
      if (last.wakes && isAwaited) await writeHint(runtime, records, address)
    }
  } catch (error) {
    if (outcomeOf(error) === 'unknown') for (const call of results.keys()) call.unknownError = error
    for (const call of calls) fail(call, error)
    return false
  }
  for (const [call, value] of results) {
    pending.delete(call)
    call.resolve(value)
  }
  return true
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
  const { reads } = callsOf(runtime, records)
  const read = async () => records.get(address.space, address.key)
  const changes = notifier(timers)
  const stopListening = watchKey(runtime, records, address, changes.notify)
  const longWaitTimer = waitsLong && timers.schedule(longWaitMs, waitsLong, { background: true })
  try {
    for (let failures = 0; ;) {
      if (signal.aborted) throw abortError(signal)
      changes.clear()
      let pauseMs = withJitterMs(pollMs, 0.2, random, 'meeting-poll')
      try {
        const record = await outage.watch(reads.run(pathOf(address), 'read', read))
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
