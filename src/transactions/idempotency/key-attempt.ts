/**
 * One attempt at the work of an idempotency key: the right to write its record, for as long as it gives signs of
 * life. Its version is the fence: once another attempt has begun, no write of this one is accepted.
 */

import { LeaseLostError, outcomeOf } from '../../errors.ts'
import { leaseDriftMargin } from '../../ports/lease-store.ts'
import type { RecordStore, RecordWrite, StoredRecord } from '../../ports/record-store.ts'
import type { Serializer } from '../../ports/values/serializer.ts'
import type { Outage } from '../../runtime/lifecycle/outage.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import { encodeKey, type KeptAnswer, type KeyRecord, keptProgress } from './key-record.ts'

/** What all attempts of an idempotency share. */
export interface KeySettings {
  readonly runtime: Pick<Runtime, 'clock' | 'tasks'>
  readonly records: RecordStore
  readonly space: string
  /** Time without a sign of life after which another may take over. */
  readonly holdMs: number
  readonly retainMs: number
  readonly values: Serializer
  /** Of the heartbeats. */
  readonly outage: Outage
}

export interface KeyAttempt {
  readonly record: KeyRecord
  /** Aborts when another attempt has taken over, or may. */
  readonly signal: AbortSignal
  /** @throws {LeaseLostError} another attempt has taken over: stop. */
  save(progress: unknown): Promise<void>
  /** Ends it for good. @returns `false`: another attempt has taken over, and its answer counts. */
  answer(answer: KeptAnswer): Promise<boolean>
  /** An earlier attempt has committed this answer together with its effect: it is the answer. */
  answeredBefore(answer: KeptAnswer): void
  readonly committed: KeptAnswer | undefined
  /** Leaves the key to the next attempt. @returns `false`: it has begun already. */
  giveUp(): Promise<boolean>
  /** Gives a sign of life if it is time, or gives up hope. To be called every `lookEveryMs`. */
  look(): void
  abort(reason: unknown): void
}

const triesMax = 5

/** A sixth: a sign of life leaves before half of the hold is over, and has a third of it to arrive. */
export const lookEveryMs = (holdMs: number): number => holdMs / 6

/** The end of a key at which somebody works: a long hold must not outlive it. */
export const openExpiryMs = ({ retainMs, holdMs }: KeySettings): number =>
  Math.max(retainMs, 2 * holdMs)

/**
 * Writes a record and settles a lost answer by reading. The text names its attempt, so that one's own is recognised.
 * @returns the new version, or what is there instead.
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

/** @param version of the write with which it began. @param sentMs when that write left. */
export function keyAttempt(
  settings: KeySettings,
  key: string,
  record: KeyRecord,
  version: bigint,
  sentMs: number,
): KeyAttempt {
  const { runtime, records, space, holdMs, retainMs } = settings
  const { clock, tasks } = runtime
  const open = { dueInMs: holdMs, expiresInMs: openExpiryMs(settings) }
  const { request, exact, attempts } = record
  let text = encodeKey(record)
  let current = version
  let aliveMs = sentMs
  let isRenewing = false
  /** Made when somebody asks: most work is done before it could abort. */
  let over: AbortController | undefined
  let reason: unknown
  let last: Promise<unknown> = Promise.resolve()

  function abort(why: unknown): void {
    reason ??= why
    over?.abort(reason)
  }

  function lose(): false {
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
        aliveMs = startMs
        return true
      }
      if (put.found?.value !== text) return lose()
      // Somebody looked for dead attempts, but none has begun since; or a sign of life came late.
      current = put.found.version
    }
    return lose()
  }

  /** One after the other: each needs the version that the one before got. */
  function writeNext(change: Partial<RecordWrite>): Promise<boolean> {
    const next = last.then(() => write(change))
    last = next.catch(() => {}) // its caller gets the failure
    return next
  }

  async function renew(): Promise<void> {
    isRenewing = true
    try {
      await settings.outage.track(writeNext(open))
    } catch {
      // `track` has reported it, and the next look tries again.
    } finally {
      isRenewing = false
    }
  }

  let saved = record.saved
  let committed: KeyAttempt['committed']
  return {
    record,
    get committed() {
      return committed
    },
    answeredBefore(answer) {
      committed = answer
    },
    get signal() {
      if (over === undefined) {
        over = new AbortController()
        if (reason !== undefined) over.abort(reason)
      }
      return over.signal
    },
    async save(progress) {
      const kept = keptProgress(key, progress, settings.values)
      const value = encodeKey({ ...record, saved: kept })
      if (!(await writeNext({ value, ...open }))) throw reason
      saved = kept
    },
    answer(answer) {
      const value = encodeKey({ request, exact, attempts, answer })
      return writeNext({ value, dueInMs: 'never', expiresInMs: retainMs })
    },
    giveUp() {
      const value = encodeKey({ request, exact, attempts, saved })
      return writeNext({ value, dueInMs: 'never', expiresInMs: retainMs })
    },
    look() {
      const ageMs = clock.monotonicMs() - aliveMs
      // At the next look it could be too late.
      if (ageMs + lookEveryMs(holdMs) > holdMs * (1 - leaseDriftMargin)) lose()
      else if (ageMs >= holdMs / 4 && !isRenewing) tasks.spawn('idempotency-sign-of-life', renew)
    },
    abort,
  }
}
