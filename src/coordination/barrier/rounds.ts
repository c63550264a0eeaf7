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
   * Every round that broke since the round `since`, so that one which is in neither list was complete. 0.2 drops this field
   * when it writes, and the list then starts again.
   */
  readonly broken?: { readonly since: string; readonly ids: readonly string[] }
}

const roundsMax = 4
const brokenMax = 100

/** Returns `undefined` if the party has already joined, as after a write with an unknown outcome. */
export function joinedBy(
  record: BarrierRecord,
  party: string,
  parties: number,
  newId: () => string,
): BarrierRecord | undefined {
  const { rounds, broken } = record
  if (rounds.some(({ here }) => here.includes(party))) return undefined
  const [first, ...older] = rounds
  const present: Round = first?.state === 'open' ? first : { id: newId(), here: [], state: 'open' }
  const wanted = { ...present.wanted, [party]: parties }
  const joined = counted({ ...present, here: [...present.here, party], wanted })
  const hasRoom = broken !== undefined && broken.ids.length < brokenMax
  return {
    rounds: [joined, ...(present === first ? older : rounds)].slice(0, roundsMax),
    broken: hasRoom ? broken : { since: `${present.id}/${party}`, ids: [] },
  }
}

/** Breaks the open round, if this party is still in it. */
export function brokenBy(record: BarrierRecord, party: string): BarrierRecord | undefined {
  const [present, ...ended] = record.rounds
  if (present?.state !== 'open' || !present.here.includes(party)) return undefined
  const { broken } = record
  return {
    rounds: [{ ...present, state: 'broken' }, ...ended],
    ...(broken && { broken: { ...broken, ids: [...broken.ids, present.id] } }),
  }
}

export function leftBy(record: BarrierRecord, party: string): BarrierRecord | undefined {
  const [present, ...ended] = record.rounds
  if (present?.state !== 'open' || !present.here.includes(party)) return undefined
  const here = present.here.filter((one) => one !== party)
  const { [party]: _, ...wanted } = present.wanted ?? {}
  return { ...record, rounds: [counted({ ...present, here, wanted }), ...ended] }
}

/** While the parties disagree, as during a deploy, the largest number holds. */
function counted(round: Round): Round {
  const wanted = Object.values(round.wanted ?? {})
  const isComplete = wanted.length > 0 && round.here.length >= Math.max(...wanted)
  return isComplete ? { ...round, state: 'complete' } : round
}

/**
 * @param joined the record after the party had joined the round `id`.
 * @returns `forgotten` if the round has ended and its result is no longer stored.
 */
export function stateOf(
  record: BarrierRecord | undefined,
  id: string | undefined,
  joined: BarrierRecord | undefined,
): Round['state'] | 'forgotten' {
  const round = record?.rounds.find((one) => one.id === id)
  if (round !== undefined) return round.state
  const broken = record?.broken
  if (id === undefined || broken === undefined || broken.since !== joined?.broken?.since)
    return 'forgotten'
  return broken.ids.includes(id) ? 'broken' : 'complete'
}
