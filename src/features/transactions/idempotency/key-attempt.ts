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

export class KeyAttempt {
  readonly record: KeyRecord
  /** The response that an earlier attempt has committed together with its effect. */
  committed: StoredResponse | undefined
  readonly #settings: KeySettings
  readonly #key: string
  readonly #renewal: Partial<RecordWrite>
  /** The stored value, which identifies this attempt. */
  #text: string
  #currentVersion: bigint
  #renewedAtMs: number
  #isRenewing = false
  /** It has been completed or released. */
  #hasEnded = false
  #isCompleted = false
  /** Created lazily, because most work never reads the signal. */
  #controller: AbortController | undefined
  #reason: unknown
  #lastWrite: Promise<unknown> = Promise.resolve()

  /**
   * @param version the version of the write that claimed the key.
   * @param sentMs when that write was sent.
   */
  constructor(
    settings: KeySettings,
    key: string,
    record: KeyRecord,
    version: bigint,
    sentMs: number,
  ) {
    this.#settings = settings
    this.#key = key
    this.record = record
    const { holdMs } = settings
    this.#renewal = { dueInMs: holdMs, expiresInMs: openExpiryMs(settings) }
    this.#text = encodeKey(record)
    this.#currentVersion = version
    this.#renewedAtMs = sentMs
  }

  /** Aborts when another attempt has taken over, or may. */
  get signal(): AbortSignal {
    if (this.#controller === undefined) {
      this.#controller = new AbortController()
      if (this.#reason !== undefined) this.#controller.abort(this.#reason)
    }
    return this.#controller.signal
  }

  /** Checks the local clock: `true` only while no other attempt can have begun. */
  isHeld(): boolean {
    if (this.#hasEnded || this.#reason !== undefined) return false
    const { runtime, holdMs } = this.#settings
    return runtime.clock.monotonicMs() - this.#renewedAtMs < holdMs * (1 - leaseDriftMargin)
  }

  /** @throws {LeaseLostError} another attempt has taken over: stop. */
  async save(progress: unknown): Promise<void> {
    if (this.#hasEnded && this.#reason !== undefined) throw this.#reason
    const encoded = encodeProgress(this.#key, progress, this.#settings.values)
    const value = encodeKey({ ...this.record, saved: encoded })
    const isStored = await this.#enqueueWrite({ value, ...this.#renewal })
    if (!isStored) throw this.#reason
  }

  /**
   * Stores the final response.
   * @returns `false` if another attempt has taken over.
   */
  complete(response: StoredResponse): Promise<boolean> {
    const { request, exact, attempts } = this.record
    this.#isCompleted = true
    this.#hasEnded = true
    const value = encodeKey({ request, exact, attempts, answer: response })
    return this.#enqueueWrite({ value, dueInMs: 'never', expiresInMs: this.#settings.retainMs })
  }

  /**
   * Releases the key for the next attempt.
   * @returns `false` if another attempt has taken over.
   */
  async release(): Promise<boolean> {
    const { request, exact, attempts, attemptId } = this.record
    // A stop may release it too, and must not replace its response or its progress.
    this.#hasEnded = true
    await this.#lastWrite
    if (this.#isCompleted) return true
    const { saved } = decodeKey(this.#key, this.#text)
    const value = encodeKey({ request, exact, attempts, saved, attemptId })
    return this.#enqueueWrite({ value, dueInMs: 'never', expiresInMs: this.#settings.retainMs })
  }

  /** Sends a heartbeat if one is due, or aborts if the lease is about to expire. Call it every `heartbeatCheckMs`. */
  heartbeatIfDue(): void {
    const { clock, tasks } = this.#settings.runtime
    const { holdMs } = this.#settings
    const ageMs = clock.monotonicMs() - this.#renewedAtMs
    // The lease could expire before the next check.
    if (ageMs + heartbeatCheckMs(holdMs) > holdMs * (1 - leaseDriftMargin)) this.#markLost()
    else if (ageMs >= holdMs / 4 && !this.#isRenewing)
      tasks.spawn('idempotency-sign-of-life', () => this.#renew())
  }

  abort(cause: unknown): void {
    this.#reason ??= cause
    this.#controller?.abort(this.#reason)
  }

  #markLost(): false {
    this.abort(new LeaseLostError(`another attempt at "${this.#key}" has begun, or may have`))
    return false
  }

  async #write(change: Partial<RecordWrite>): Promise<boolean> {
    const { records, space } = this.#settings
    for (let tries = 0; tries < triesMax; tries += 1) {
      const startMs = this.#settings.runtime.clock.monotonicMs()
      const put = await putOrFind(records, {
        space,
        key: this.#key,
        expected: this.#currentVersion,
        ...change,
      })
      this.#settings.outage.recovered()
      if ('version' in put) {
        this.#currentVersion = put.version
        this.#text = change.value ?? this.#text
        this.#renewedAtMs = startMs
        return true
      }
      if (put.found?.value !== this.#text) return this.#markLost()
      // Only the version has changed, through a scan for expired attempts or a late heartbeat.
      this.#currentVersion = put.found.version
    }
    return this.#markLost()
  }

  /** Writes are serialized, because each needs the version of the previous one. */
  #enqueueWrite(change: Partial<RecordWrite>): Promise<boolean> {
    const next = this.#lastWrite.then(() => this.#write(change))
    this.#lastWrite = next.catch(() => {}) // its caller gets the failure
    return next
  }

  async #renew(): Promise<void> {
    this.#isRenewing = true
    try {
      await this.#settings.outage.track(this.#enqueueWrite(this.#renewal))
    } catch {
      // `track` has reported it, and the next check tries again.
    } finally {
      this.#isRenewing = false
    }
  }
}
