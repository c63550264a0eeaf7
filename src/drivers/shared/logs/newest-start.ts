/**
 * Where a new group with `begin: 'newest'` starts. The positions are found before the request that creates the group, because
 * the server may apply that request at any later time.
 */
import type { JoinOptions } from '../../../core/ports/log-store.ts'
import type { Clock } from '../../../core/runtime/clock.ts'

/** The lookups in one log. */
export interface StartLookups<Place> {
  end(partition: number): Promise<Place>
  at(partition: number, timeMs: number): Promise<Place>
  /** The clock by which entries get their times. `undefined` if it cannot be read. */
  nowMs(partition: number): Promise<number | undefined> | undefined
}

const lookupsMax = 32

async function forEachPartition<Place>(
  partitions: number,
  find: (partition: number) => Promise<Place>,
): Promise<Place[]> {
  const places: Place[] = []
  while (places.length < partitions) {
    const length = Math.min(lookupsMax, partitions - places.length)
    const found = Array.from({ length }, (_, index) => find(places.length + index))
    places.push(...(await Promise.all(found)))
  }
  return places
}

/** Converts a monotonic time to the store's clock. The wall clock is more exact, unless the store proves it wrong. */
async function toStoreTime(
  clock: Clock,
  monotonicMs: number,
  readNow: () => ReturnType<StartLookups<unknown>['nowMs']>,
): Promise<number> {
  const agoMs = (): number => clock.monotonicMs() - monotonicMs
  const agoBeforeMs = agoMs()
  const wallMs = clock.wallMs() - agoBeforeMs
  const nowMs = await readNow()
  if (nowMs === undefined) return wallMs
  const earliestMs = nowMs - agoMs()
  return wallMs >= earliestMs && wallMs <= nowMs - agoBeforeMs ? wallMs : earliestMs
}

/** @returns the start of each partition. */
export async function findNewestStart<Place>(
  lookups: StartLookups<Place>,
  partitions: number,
  clock: Clock,
  waiting: JoinOptions['waiting'],
): Promise<readonly Place[]> {
  if (waiting === undefined) return forEachPartition(partitions, lookups.end)
  if (clock.monotonicMs() < waiting.untilMs) {
    const ends = await forEachPartition(partitions, lookups.end)
    if (clock.monotonicMs() < waiting.untilMs) return ends
  }
  return forEachPartition(partitions, async (partition) => {
    const timeMs = await toStoreTime(clock, waiting.sinceMs, () => lookups.nowMs(partition))
    return lookups.at(partition, Math.max(0, Math.floor(timeMs)))
  })
}
