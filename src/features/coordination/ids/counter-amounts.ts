/**
 * Records the amount of each counter change that has an id. Engines remember only the id and its result, so this record
 * distinguishes a repeat from a different change under the same id.
 */
import { KeyReusedError, outcomeOf, UnavailableError } from '../../../core/errors/errors.ts'
import type { RecordStore } from '../../../core/ports/record-store.ts'
import type { Timers } from '../../../core/runtime/clock.ts'
import { sleep } from '../../../core/runtime/sleep.ts'

export interface CountedChange {
  readonly space: string
  readonly key: string
  readonly by: number
  readonly id: string
  readonly retainMs: number
}

const amountSpace = 'counter-amounts'
const triesMax = 5
/** No counter meets these bounds, so only a remembered id returns a value. */
const probe = { by: 0, min: Number.MIN_SAFE_INTEGER, max: Number.MIN_SAFE_INTEGER }

/** How long a call waits for an earlier one with its id and another amount, which may still be in flight. */
const overlapMs = 5_000

export interface AmountContext {
  readonly records: RecordStore
  readonly timers: Timers
  readonly signal: AbortSignal
}

/**
 * Call it before the change.
 * @returns a function to call if the change was not applied, which frees the id for another amount. It never rejects.
 * @throws {KeyReusedError} the id has been applied with another amount, or still may be.
 */
export async function recordAmount(
  { records, timers, signal }: AmountContext,
  subject: string,
  { space, key, by, id, retainMs }: CountedChange,
): Promise<() => Promise<void>> {
  const record = {
    space: amountSpace,
    key: `${id.length}:${id}/${key}`,
    value: `${by}`,
    expiresInMs: retainMs,
  }

  /** @returns the version of the record, if no other call relies on it. */
  async function write(): Promise<bigint | undefined> {
    for (let waitedMs = 0; ;) {
      const version = await records.put({ ...record, expected: 'absent' })
      if (version !== undefined) return version
      // In this order, because the record can change until the id is applied.
      const isApplied = (await records.add(space, key, { ...probe, id, retainMs })) !== undefined
      const existing = await records.get(amountSpace, record.key)
      if (existing === undefined && isApplied) return undefined
      if (existing === undefined) continue
      if (existing.value === record.value) {
        if (isApplied) return undefined
        // The new version keeps the earlier call from deleting it, and it does not expire too early.
        const renewed = await records.put({ ...record, expected: existing.version })
        if (renewed !== undefined) return undefined
        continue
      }
      if (isApplied || waitedMs >= overlapMs) {
        const effect = isApplied ? 'has changed' : 'may still change'
        throw new KeyReusedError(
          `the id "${id}" ${effect} ${subject} by ${existing.value}, and now comes with ${by}; give each change its own id, also a reversal`,
        )
      }
      const pauseMs = Math.min(waitedMs + 10, overlapMs - waitedMs)
      waitedMs += pauseMs
      await sleep(timers, pauseMs, { signal })
    }
  }

  for (let tries = 1; ; tries += 1) {
    try {
      const version = await write()
      return async () => {
        if (version === undefined) return
        // If this fails, the id keeps its amount, and a call with another one is told so.
        await records.put({ ...record, expected: version, expiresInMs: 0 }).catch(() => {})
      }
    } catch (cause) {
      if (outcomeOf(cause) !== 'unknown') throw cause
      if (tries < triesMax) continue
      throw new UnavailableError(`the engine did not answer; ${subject} was not changed`, { cause })
    }
  }
}
