/**
 * The position of the sweep of entries in an index of expiries that also has the tombstones of other records. Those stay for
 * an hour, and must not be read again for every page. An entry that the cursor has missed is deleted with them.
 */

/** Times are in microseconds since 1970, by the server's clock. */
export interface SweptPage {
  readonly now: number
  /** The expiry of the last entry, if the page was full. */
  readonly last: number | null
  /** The expiry at which the search ended, if it passed `sweepWindow` rows. */
  readonly edge: number | null
  /** The earliest future expiry. */
  readonly next: number | null
}

export const sweepWindow = 10_000
/** A write can commit after its expiry. */
const overlapUs = 5_000_000

export function sweepWithCursor(
  sweepPage: (fromUs: number, limit: number) => Promise<SweptPage>,
): (space: string, limit: number) => Promise<number | undefined> {
  let fromUs = 0
  return async (_space, limit) => {
    const { now, last, edge, next } = await sweepPage(fromUs, limit)
    fromUs = last ?? (edge === null ? now - overlapUs : edge + 1)
    if (last !== null || edge !== null) return 0
    return next === null ? undefined : Math.ceil((next - now) / 1_000)
  }
}
