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
const rejectionsMax = 1_000

export interface AmountContext {
  readonly records: RecordStore
  readonly timers: Timers
  readonly signal: AbortSignal
  /** The records of this process's latest calls that changed nothing. No call needs to wait for those. */
  readonly rejections: Set<string>
}

/**
 * Call it before the change.
 * @returns a function to call if the change was not applied.
 * @throws {KeyReusedError} the id has been applied with another amount.
 */
export async function recordAmount(
  { records, timers, signal, rejections }: AmountContext,
  subject: string,
  { space, key, by, id, retainMs }: CountedChange,
): Promise<() => void> {
  const record = {
    space: amountSpace,
    key: `${id.length}:${id}/${key}`,
    value: `${by}`,
    expiresInMs: retainMs,
  }

  /** @returns the version of the record, if this call has written it. */
  async function write(): Promise<bigint | undefined> {
    let version = await records.put({ ...record, expected: 'absent' })
    let awaited = { value: '', forMs: 0 }
    while (version === undefined) {
      // In this order, because the record can change until the id is applied.
      const isApplied = (await records.add(space, key, { ...probe, id, retainMs })) !== undefined
      const existing = await records.get(amountSpace, record.key)
      if (existing === undefined) return undefined
      // The record of a call that was not applied is replaced, because it would expire too early.
      const replace = () => records.put({ ...record, expected: existing.version })
      if (existing.value === record.value) return isApplied ? undefined : replace()
      if (isApplied) {
        throw new KeyReusedError(
          `the id "${id}" has changed ${subject} by ${existing.value}, and now comes with ${by}; give each change its own id, also a reversal`,
        )
      }
      if (awaited.value !== existing.value) awaited = { value: existing.value, forMs: 0 }
      if (awaited.forMs >= overlapMs || rejections.has(`${existing.version}/${record.key}`))
        version = await replace()
      else {
        const pauseMs = Math.min(awaited.forMs + 10, overlapMs - awaited.forMs)
        awaited.forMs += pauseMs
        await sleep(timers, pauseMs, { signal })
      }
    }
    return version
  }

  for (let tries = 1; ; tries += 1) {
    try {
      const version = await write()
      return () => {
        if (rejections.size >= rejectionsMax) rejections.clear()
        rejections.add(`${version}/${record.key}`)
      }
    } catch (cause) {
      if (outcomeOf(cause) !== 'unknown') throw cause
      if (tries < triesMax) continue
      throw new UnavailableError(`the engine did not answer; ${subject} was not changed`, { cause })
    }
  }
}
