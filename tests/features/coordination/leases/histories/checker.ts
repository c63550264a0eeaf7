/** Checks a history of leases. A turn lasts until its work ended, or until its holder could no longer count on the lease. */

export function turnsOf(entries) {
  const ends = new Map(entries.filter((one) => one.endMs).map((one) => [one.id, one.endMs]))
  return entries
    .filter((one) => one.untilMs > one.fromMs)
    .map((one) => ({ ...one, untilMs: Math.min(one.untilMs, ends.get(one.id) ?? one.untilMs) }))
    .sort((one, other) => one.fromMs - other.fromMs)
}

export function violationsIn(turns): string[] {
  const violations: string[] = []
  const holders = new Map()
  const tokens = new Map()
  for (const turn of turns) {
    const { name, id, token, weight, fromMs } = turn
    const present = [...(holders.get(name) ?? []).filter((one) => one.untilMs > fromMs), turn]
    holders.set(name, present)
    if (present.reduce((sum, one) => sum + one.weight, 0) > 1) {
      violations.push(`${name} was held by ${present.map((one) => one.id).join(' and ')}`)
    }
    if (weight < 1 || token === undefined) continue
    if (BigInt(token) <= (tokens.get(name) ?? 0n)) violations.push(`${id} has an old token`)
    tokens.set(name, BigInt(token))
  }
  return violations
}

/** The most turns that others had between two of this contender's. */
export function mostPassedOver(turns, who: string): number {
  const own = turns.flatMap((turn, index) => (turn.who === who ? [index] : []))
  return Math.max(...own.map((index, at) => index - (own[at - 1] ?? -1) - 1))
}
