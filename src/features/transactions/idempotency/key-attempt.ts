/**
 * One attempt at an idempotency key: a lease on its record, which heartbeats renew. The record's version acts as a fencing
 * token, so no write of this attempt is accepted once another has begun.
 */

import { LeaseLostError, outcomeOf } from '../../../core/errors/errors.ts'
import { leaseDriftMargin } from '../../../core/ports/lease-store.ts'
import type { RecordStore, RecordWrite, StoredRecord } from '../../../core/ports/record-store.ts'
import type { Outage } from '../../../core/runtime/lifecycle/outage.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import type { Serializer } from '../../../core/values/serializer.ts'
import {
  decodeKey,
  encodeKey,
  encodeProgress,
  type KeyRecord,
  type StoredResponse,
} from './key-record.ts'

/** What all attempts of an idempotency share. */
export interface KeySettings {
  readonly runtime: Pick<Runtime, 'clock' | 'tasks'>
  readonly records: RecordStore
  readonly space: string
  /** How long after the last heartbeat another attempt may take over. */
  readonly holdMs: number
  readonly retainMs: number
  readonly values: Serializer
  /** Tracks failing heartbeats. */
  readonly outage: Outage
}

export interface KeyAttempt {
  readonly record: KeyRecord
  /** Aborts when another attempt has taken over, or may. */
  readonly signal: AbortSignal
  /** Checks the local clock: `true` only while no other attempt can have begun. */
  isHeld(): boolean
  /** @throws {LeaseLostError} another attempt has taken over: stop. */
  save(progress: unknown): Promise<void>
  /**
   * Stores the final response.
   * @returns `false` if another attempt has taken over.
   */
  complete(response: StoredResponse): Promise<boolean>
  /** Records the response that an earlier attempt has committed together with its effect. */
  onEarlierResponse(response: StoredResponse): void
  readonly committed: StoredResponse | undefined
  /**
   * Releases the key for the next attempt.
   * @returns `false` if another attempt has taken over.
   */
  release(): Promise<boolean>
  /** Sends a heartbeat if one is due, or aborts if the lease is about to expire. Call it every `heartbeatCheckMs`. */
  heartbeatIfDue(): void
  abort(reason: unknown): void
}

const triesMax = 5

/** With a sixth of the lease, a heartbeat is sent before half of it is over, and has a third of it to arrive. */
export const heartbeatCheckMs = (holdMs: number): number => holdMs / 6

/** The expiry of a key that is in progress, which must outlast its lease. */
export const openExpiryMs = ({ retainMs, holdMs }: KeySettings): number =>
  Math.max(retainMs, 2 * holdMs)

/**
 * Writes a record, and resolves an unknown outcome by reading it back. The value identifies its attempt.
 * @returns the new version, or the conflicting record.
 */
export async function putOrFind(
  records: RecordStore,
  write: RecordWrite,
): Promise<{ readonly version: bigint } | { readonly found: StoredRecord | undefined }> {
  for (let tries = 1; ; tries += 1) {
    let failure: unknown
    try {
      const version = await records.put(write)
      if (version !== undefined) return { version }
    } catch (error) {
      if (outcomeOf(error) !== 'unknown' || tries >= triesMax) throw error
      failure = error
    }
    const found = await records.get(write.space, write.key)
    if (write.value !== undefined && found?.value === write.value) return found
    const isUnchanged = (found?.version ?? 'absent') === write.expected
    if (failure === undefined || !isUnchanged) return { found }
  }
}

/**
 * @param version the version of the write that claimed the key.
 * @param sentMs when that write was sent.
 */
export function createKeyAttempt(
  settings: KeySettings,
  key: string,
  record: KeyRecord,
  version: bigint,
  sentMs: number,
): KeyAttempt {
  const { runtime, records, space, holdMs, retainMs } = settings
  const { clock, tasks } = runtime
  const renewal = { dueInMs: holdMs, expiresInMs: openExpiryMs(settings) }
  const { request, exact, attempts, attemptId } = record
  let text = encodeKey(record)
  let current = version
  let renewedAtMs = sentMs
  let isRenewing = false
  let hasEnded = false
  let isCompleted = false
  /** Created lazily, because most work never reads the signal. */
  let controller: AbortController | undefined
  let reason: unknown
  let last: Promise<unknown> = Promise.resolve()

  function abort(cause: unknown): void {
    reason ??= cause
    controller?.abort(reason)
  }

  function markLost(): false {
    abort(new LeaseLostError(`another attempt at "${key}" has begun, or may have`))
    return false
  }

  async function write(change: Partial<RecordWrite>): Promise<boolean> {
    for (let tries = 0; tries < triesMax; tries += 1) {
      const startMs = clock.monotonicMs()
      const put = await putOrFind(records, { space, key, expected: current, ...change })
      settings.outage.recovered()
      if ('version' in put) {
        current = put.version
        text = change.value ?? text
        renewedAtMs = startMs
        return true
      }
      if (put.found?.value !== text) return markLost()
      // Only the version has changed, through a scan for expired attempts or a late heartbeat.
      current = put.found.version
    }
    return markLost()
  }

  /** Writes are serialized, because each needs the version of the previous one. */
  function enqueueWrite(change: Partial<RecordWrite>): Promise<boolean> {
    const next = last.then(() => write(change))
    last = next.catch(() => {}) // its caller gets the failure
    return next
  }

  async function renew(): Promise<void> {
    isRenewing = true
    try {
      await settings.outage.track(enqueueWrite(renewal))
    } catch {
      // `track` has reported it, and the next check tries again.
    } finally {
      isRenewing = false
    }
  }

  let committed: KeyAttempt['committed']
  return {
    record,
    get committed() {
      return committed
    },
    onEarlierResponse(response) {
      committed = response
    },
    get signal() {
      if (controller === undefined) {
        controller = new AbortController()
        if (reason !== undefined) controller.abort(reason)
      }
      return controller.signal
    },
    isHeld: () =>
      !hasEnded &&
      reason === undefined &&
      clock.monotonicMs() - renewedAtMs < holdMs * (1 - leaseDriftMargin),
    async save(progress) {
      if (hasEnded && reason !== undefined) throw reason
      const encoded = encodeProgress(key, progress, settings.values)
      const value = encodeKey({ ...record, saved: encoded })
      if (!(await enqueueWrite({ value, ...renewal }))) throw reason
    },
    complete(response) {
      isCompleted = true
      hasEnded = true
      const value = encodeKey({ request, exact, attempts, answer: response })
      return enqueueWrite({ value, dueInMs: 'never', expiresInMs: retainMs })
    },
    async release() {
      // A stop may release it too, and must not replace its response or its progress.
      hasEnded = true
      await last
      if (isCompleted) return true
      const { saved } = decodeKey(key, text)
      const value = encodeKey({ request, exact, attempts, saved, attemptId })
      return enqueueWrite({ value, dueInMs: 'never', expiresInMs: retainMs })
    },
    heartbeatIfDue() {
      const ageMs = clock.monotonicMs() - renewedAtMs
      // The lease could expire before the next check.
      if (ageMs + heartbeatCheckMs(holdMs) > holdMs * (1 - leaseDriftMargin)) markLost()
      else if (ageMs >= holdMs / 4 && !isRenewing) tasks.spawn('idempotency-sign-of-life', renew)
    },
    abort,
  }
}
