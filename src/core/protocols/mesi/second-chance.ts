/**
 * Second-chance eviction (CLOCK): a hand goes round the lines and stops at one that was not used since its last round.
 */

/** Bounds a scan. In its second half, recently used lines can be evicted too. */
const scanMax = 64
/** An idle map iterator retains deleted entries, so it is dropped after this many calls. */
const idleCallsMax = 1_000

/** @returns A function that finds an idle line to evict. Call it for each new line. */
export function secondChance<Line extends { isUsed: boolean }>(
  lines: ReadonlyMap<string, Line>,
  isIdle: (key: string) => boolean,
): (isOverfull: boolean) => string | undefined {
  let hand: Iterator<[string, Line], undefined> | undefined
  let idleCalls = 0
  return (isOverfull) => {
    idleCalls = isOverfull ? 0 : idleCalls + 1
    if (idleCalls > idleCallsMax) hand = undefined
    for (let scanned = 0; isOverfull && scanned < scanMax; scanned++) {
      hand ??= lines.entries()
      const { value } = hand.next()
      if (value === undefined) hand = undefined
      else if (value[1].isUsed && scanned < scanMax / 2) value[1].isUsed = false
      else if (isIdle(value[0])) return value[0]
    }
    return undefined
  }
}
