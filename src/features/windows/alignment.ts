/**
 * Watermark alignment: the partition that is furthest behind in event time is counted first. A replay then opens windows in
 * the order of a live run, however unevenly the events are spread over the partitions.
 */
import { pageMax } from './outputs.ts'

export interface AlignedPartition {
  /** The number of entries that are read but not counted. */
  buffered(): number
  /** More entries are probably waiting in the log. */
  readonly hasBacklog: boolean
}

/** How many entries are counted at a time. All partitions together then run ahead by a hundredth of `windowsMax`. */
export const batchSize = (windowsMax: number, partitions: number): number =>
  Math.max(1, Math.min(pageMax, Math.floor(windowsMax / 100 / partitions)))

/**
 * Returns the partition to count next, or `undefined` if those with entries must wait for one that is further behind.
 * They always wait for its backlog. They wait for its producers only if `isCrowded`, which leaves room for its windows.
 *
 * @param active the partitions that are not idle.
 */
export function chooseNext<Partition extends AlignedPartition>(
  active: readonly Partition[],
  progressMs: (partition: Partition) => number,
  isCrowded: boolean,
): Partition | undefined {
  let next: Partition | undefined
  let awaitedMs = Infinity
  for (const partition of active) {
    if (partition.buffered() > 0) {
      if (next === undefined || progressMs(partition) < progressMs(next)) next = partition
    } else if (partition.hasBacklog || isCrowded)
      awaitedMs = Math.min(awaitedMs, progressMs(partition))
  }
  return next !== undefined && progressMs(next) <= awaitedMs ? next : undefined
}
