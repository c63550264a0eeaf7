/**
 * Second-chance eviction (CLOCK): a hand goes round the lines and stops at one that was not used since its last round.
 */

/** Bounds a scan. In its second half, recently used lines can be evicted too. */
const looksMax = 64
/** An idle map iterator retains deleted entries, so it is dropped after this many calls. */
const restsMax = 1_000

/** @returns A function that finds an idle line to evict. Call it for each new line. */
export function secondChance<Line extends { isUsed: boolean }>(
  lines: ReadonlyMap<string, Line>,
  isIdle: (key: string) => boolean,
): (isOverfull: boolean) => string | undefined {
  let hand: Iterator<[string, Line], undefined> | undefined
  let rests = 0
  return (isOverfull) => {
    rests = isOverfull ? 0 : rests + 1
    if (rests > restsMax) hand = undefined
    for (let looks = 0; isOverfull && looks < looksMax; looks++) {
      hand ??= lines.entries()
      const { value } = hand.next()
      if (value === undefined) hand = undefined
      else if (value[1].isUsed && looks < looksMax / 2) value[1].isUsed = false
      else if (isIdle(value[0])) return value[0]
    }
    return undefined
  }
}
