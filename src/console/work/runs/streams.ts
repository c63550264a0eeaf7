/**
 * Reads the latest values that a run has emitted. The store does not count them, so the count is found by binary search and
 * cached.
 */
import type { StreamRecord } from '../../../jobs/workflow/replay/entries.ts'
import type { JobStore } from '../../../ports/jobs/job-store.ts'
import type { StoredJob } from '../../../ports/jobs/stored-job.ts'
import type { WorkValue } from '../contract.ts'
import type { Reading } from '../jobs/stored-entry.ts'
import { shownValueOf } from '../values.ts'
import type { RunStreams, StreamValue } from './contract.ts'

const itemsMax = 50
const valueLengthMax = 20_000
const rememberedMax = 1_000
const counts = new WeakMap<JobStore, Map<string, number>>()

export async function streamsOf(
  reading: Reading,
  run: StoredJob,
): Promise<RunStreams<WorkValue> | undefined> {
  const { store, name, values } = reading
  const read = async (after: number, limit: number): Promise<readonly string[]> =>
    (await store.output?.(name, run.id, after, limit)) ?? []
  const known = counts.get(store) ?? new Map<string, number>()
  const key = JSON.stringify([name, run.id, run.createdAtMs])
  const count = await countFrom(known.get(key) ?? 0, async (at) => (await read(at, 1)).length > 0)
  if (known.size >= rememberedMax) known.clear()
  counts.set(store, known.set(key, count))
  if (count === 0) return undefined

  function itemOf(stored: string): StreamValue<WorkValue> {
    const record = values.decodeEntry(run.id, { value: stored }) as StreamRecord
    const { step, number = 1, attempt = 1 } = record
    const call = number === 1 ? step : `${step} #${number}`
    return {
      stream: record.name,
      origin: step && (attempt === 1 ? call : `${call}, attempt ${attempt}`),
      value:
        stored.length > valueLengthMax
          ? { hidden: 'This value is too large to show here.' }
          : shownValueOf(() => record.value),
    }
  }

  const length = Math.min(count, itemsMax)
  return { count, items: (await read(count - length, length)).map(itemOf) }
}

/** @param least a known lower bound of the count. */
async function countFrom(least: number, has: (at: number) => Promise<boolean>): Promise<number> {
  let [low, high] = [least, least]
  for (let stride = 16; await has(high); stride *= 8) [low, high] = [high + 1, high + stride]
  while (low < high) {
    const middle = Math.floor((low + high) / 2)
    if (await has(middle)) low = middle + 1
    else high = middle
  }
  return low
}
