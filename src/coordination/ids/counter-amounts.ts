/**
 * Records the amount of each counter change that has an id. Engines remember only the id and its result, so this record
 * distinguishes a repeat from a different change under the same id.
 */
import { KeyReusedError, outcomeOf, UnavailableError } from '../../errors.ts'
import type { RecordStore } from '../../ports/record-store.ts'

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

/** Call it before the change. @throws {KeyReusedError} the id has been applied with another amount. */
export async function recordAmount(
  records: RecordStore,
  subject: string,
  { space, key, by, id, retainMs }: CountedChange,
): Promise<void> {
  const record = {
    space: amountSpace,
    key: `${id.length}:${id}/${key}`,
    value: `${by}`,
    expiresInMs: retainMs,
  }

  async function write(): Promise<void> {
    if ((await records.put({ ...record, expected: 'absent' })) !== undefined) return
    const existing = await records.get(amountSpace, record.key)
    if (existing === undefined) return
    if ((await records.add(space, key, { ...probe, id, retainMs })) === undefined) {
      // The earlier call crossed a bound or failed, so its id is free. Its record is replaced, because it would expire too
      // early.
      await records.put({ ...record, expected: existing.version })
      return
    }
    if (existing.value === record.value) return
    throw new KeyReusedError(
      `the id "${id}" has changed ${subject} by ${existing.value}, and now comes with ${by}; give each change its own id, also a reversal`,
    )
  }

  for (let tries = 1; ; tries += 1) {
    try {
      return await write()
    } catch (cause) {
      if (outcomeOf(cause) !== 'unknown') throw cause
      if (tries < triesMax) continue
      throw new UnavailableError(`the engine did not answer; ${subject} was not changed`, { cause })
    }
  }
}
