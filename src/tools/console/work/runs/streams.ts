/**
 * Reads the latest values that a run has emitted. The store does not count them, so the count is found by binary search and
 * cached.
 */

import type { JobStore } from '../../../../core/ports/jobs/job-store.ts'
import type { StoredJob } from '../../../../core/ports/jobs/stored-job.ts'
import type { StreamRecord } from '../../../../features/jobs/workflow/replay/entries.ts'
import type { ReadContext } from '../jobs/stored-entry.ts'
import type { WorkValue } from '../types.ts'
import { toWorkValue } from '../values.ts'
import type { RunStreams, StreamValue } from './types.ts'

const itemsMax = 50
const valueLengthMax = 20_000
const cacheSizeMax = 1_000
const counts = new WeakMap<JobStore, Map<string, number>>()

export async function readStreams(
  context: ReadContext,
  run: StoredJob,
): Promise<RunStreams<WorkValue> | undefined> {
  const { store, name, values } = context
  const read = async (after: number, limit: number): Promise<readonly string[]> =>
    (await store.output?.(name, run.id, after, limit)) ?? []
  const cache = counts.get(store) ?? new Map<string, number>()
  const key = JSON.stringify([name, run.id, run.createdAtMs])
  const count = await countFrom(cache.get(key) ?? 0, async (at) => (await read(at, 1)).length > 0)
  if (cache.size >= cacheSizeMax) cache.clear()
  counts.set(store, cache.set(key, count))
  if (count === 0) return undefined

  function toItem(stored: string): StreamValue<WorkValue> {
    const record = values.decodeEntry(run.id, { value: stored }) as StreamRecord
    const { step, number = 1, attempt = 1 } = record
    const call = number === 1 ? step : `${step} #${number}`
    return {
      stream: record.name,
      origin: step && (attempt === 1 ? call : `${call}, attempt ${attempt}`),
      value:
        stored.length > valueLengthMax
          ? { hidden: 'This value is too large to show here.' }
          : toWorkValue(() => record.value),
    }
  }

  const length = Math.min(count, itemsMax)
  return { count, items: (await read(count - length, length)).map(toItem) }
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
