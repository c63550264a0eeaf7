/**
 * The record of one barrier key, and how parties change it. Pure. Each function gives `undefined` if nothing changes.
 */

export interface Round {
  readonly id: string
  /** The parties that have come. */
  readonly here: readonly string[]
  readonly state: 'open' | 'complete' | 'broken'
  /** The option `parties` of each. Absent for parties of 0.2. */
  readonly wanted?: Readonly<Record<string, number>>
}

export interface BarrierRecord {
  /** The current round, and the latest ended ones, whose end a party may not have seen yet. */
  readonly rounds: readonly Round[]
  /**
   * Every round that broke since the round `since`, so that one which is in neither list was complete. Absent in records
   * of 0.2, where the list starts again.
   */
  readonly broken?: { readonly since: string; readonly ids: readonly string[] }
}

const roundsMax = 4
const brokenMax = 100

/** Returns `undefined` if the party has already joined, as after a write with an unknown outcome. */
export function joinRound(
  record: BarrierRecord,
  party: string,
  parties: number,
  newId: () => string,
): BarrierRecord | undefined {
  const { rounds, broken } = record
  if (rounds.some(({ here }) => here.includes(party))) return undefined
  const [first, ...older] = rounds
  const current: Round = first?.state === 'open' ? first : { id: newId(), here: [], state: 'open' }
  const wanted = { ...current.wanted, [party]: parties }
  const joined = completeIfFull({ ...current, here: [...current.here, party], wanted })
  const hasCapacity = broken !== undefined && broken.ids.length < brokenMax
  return {
    rounds: [joined, ...(current === first ? older : rounds)].slice(0, roundsMax),
    broken: hasCapacity ? broken : { since: `${current.id}/${party}`, ids: [] },
  }
}

/** Breaks the open round, if this party is still in it. */
export function breakRound(record: BarrierRecord, party: string): BarrierRecord | undefined {
  const [current, ...ended] = record.rounds
  if (current?.state !== 'open' || !current.here.includes(party)) return undefined
  const { broken } = record
  return {
    rounds: [{ ...current, state: 'broken' }, ...ended],
    ...(broken && { broken: { ...broken, ids: [...broken.ids, current.id] } }),
  }
}

export function leaveRound(record: BarrierRecord, party: string): BarrierRecord | undefined {
  const [current, ...ended] = record.rounds
  if (current?.state !== 'open' || !current.here.includes(party)) return undefined
  const here = current.here.filter((other) => other !== party)
  const { [party]: _, ...wanted } = current.wanted ?? {}
  return { ...record, rounds: [completeIfFull({ ...current, here, wanted }), ...ended] }
}

/** While the parties disagree, as during a deploy, the largest number holds. */
function completeIfFull(round: Round): Round {
  const wanted = Object.values(round.wanted ?? {})
  const isComplete = wanted.length > 0 && round.here.length >= Math.max(...wanted)
  return isComplete ? { ...round, state: 'complete' } : round
}

/**
 * @param joined the record after the party had joined the round `id`.
 * @returns `forgotten` if the round has ended and its result is no longer stored.
 */
export function roundState(
  record: BarrierRecord | undefined,
  id: string | undefined,
  joined: BarrierRecord | undefined,
): Round['state'] | 'forgotten' {
  const round = record?.rounds.find((other) => other.id === id)
  if (round !== undefined) return round.state
  const broken = record?.broken
  if (id === undefined || broken === undefined || broken.since !== joined?.broken?.since)
    return 'forgotten'
  return broken.ids.includes(id) ? 'broken' : 'complete'
}
