/**
 * The power of two choices: draw two endpoints by weight, and take the cheaper one. This is nearly as even as comparing all of
 * them, and avoids herding, because clients with the same data still draw different pairs. (M. Mitzenmacher, "The Power of Two
 * Choices in Randomized Load Balancing", 2001.) The cost can be calls in flight, response time or load.
 */
import type { RandomSource } from '../../../core/runtime/random.ts'
import { type AliasTable, aliasTable, drawOnce } from './alias-table.ts'
import { decayPenalty, type Penalty, penalties } from './failure-penalty.ts'
import { type Candidate, inFlightCalls, type StateTracker } from './in-flight-calls.ts'
import type { Picker } from './picker.ts'

export interface CostModel<State> extends StateTracker<State> {
  /** The name of the algorithm. */
  readonly name: string
  /**
   * The cost of one more call.
   * @param weightMin the smallest weight in the list.
   */
  cost(candidate: Candidate<State>, weightMin: number): number
  /** Called for each of the two candidates. */
  onCompared?(state: State): void
}

export interface TwoChoicesPicker extends Picker {
  /** Calls chosen and not yet finished, of endpoints listed or not. */
  inFlight(): number
  /** The same for one endpoint; 0 if it is not listed. */
  inFlightOf(id: string): number
}

/**
 * Calls in flight divided by weight, so that weights apply both when idle and under load. The penalty is scaled to the
 * lightest endpoint, so that it also affects a heavy one.
 */
export const callsInFlight: CostModel<Penalty> = {
  name: 'power-of-two',
  ...penalties,
  cost: ({ active, endpoint, state }, weightMin) =>
    active / endpoint.weight + state.penalty / weightMin,
  onCompared: decayPenalty,
}

/** Picks cost the same for ten endpoints and a hundred thousand. */
export function powerOfTwoPicker<State>(
  random: RandomSource,
  model: CostModel<State>,
): TwoChoicesPicker {
  const calls = inFlightCalls(model)
  let candidates: readonly Candidate<State>[] = []
  /** Absent while all weights are equal, the common case, which is cheaper. */
  let byWeight: AliasTable | undefined
  let weightMin = 1

  function draw(): number {
    const share = random.fraction('balancing')
    return byWeight?.draw(share) ?? Math.floor(share * candidates.length)
  }

  function isExcluded(index: number, exclude: ReadonlySet<string> | undefined): boolean {
    const candidate = candidates[index]
    return candidate === undefined || exclude?.has(candidate.endpoint.id) === true
  }

  /** @returns `undefined` if all are excluded. Draws again rather than take the neighbour of one. */
  function drawAllowed(exclude: ReadonlySet<string> | undefined): number | undefined {
    for (let attempt = 0; attempt < 8; attempt++) {
      const index = draw()
      if (!isExcluded(index, exclude)) return index
    }
    return drawFromRest(exclude)
  }

  /** For when most are excluded, as outside a preferred zone. */
  function drawFromRest(
    exclude: ReadonlySet<string> | undefined,
    taken?: number,
  ): number | undefined {
    const weights = candidates.map(({ endpoint }, index) =>
      index === taken || isExcluded(index, exclude) ? 0 : endpoint.weight,
    )
    return drawOnce(weights, random.fraction('balancing'))
  }

  /** Another index than `taken`; by weight if a few draws allow. Two or more candidates. */
  function drawOther(taken: number): number {
    for (let attempt = 0; byWeight !== undefined && attempt < 3; attempt++) {
      const index = draw()
      if (index !== taken) return index
    }
    const others = candidates.length - 1
    return (taken + 1 + Math.floor(random.fraction('balancing') * others)) % candidates.length
  }

  function better(first: Candidate<State>, second: Candidate<State>): Candidate<State> {
    const difference = model.cost(second, weightMin) - model.cost(first, weightMin)
    model.onCompared?.(first.state)
    model.onCompared?.(second.state)
    // The first wins a tie, since it was drawn at random by weight.
    return difference < 0 ? second : first
  }

  /** The common case, from one draw: its first part is one candidate, the rest the other. */
  function chooseEvenly(): Candidate<State> | undefined {
    const count = candidates.length
    const place = random.fraction('balancing') * count
    const index = Math.floor(place)
    const first = candidates[index]
    const second = candidates[(index + 1 + Math.floor((place - index) * (count - 1))) % count]
    return first && second ? better(first, second) : first
  }

  function choose(exclude: ReadonlySet<string> | undefined): Candidate<State> | undefined {
    if (candidates.length < 2) return candidates[0]
    if (exclude === undefined && byWeight === undefined) return chooseEvenly()
    const index = drawAllowed(exclude)
    if (index === undefined) return choose(undefined)
    const first = candidates[index]
    const second = drawSecond(index, exclude)
    return first && second ? better(first, second) : first
  }

  /** `undefined` if all others are excluded: then the first has no rival. */
  function drawSecond(
    first: number,
    exclude: ReadonlySet<string> | undefined,
  ): Candidate<State> | undefined {
    for (let attempt = 0; attempt < 4; attempt++) {
      const index = drawOther(first)
      if (!isExcluded(index, exclude)) return candidates[index]
    }
    if (candidates.length - (exclude?.size ?? 0) < 2) return undefined
    return candidates[drawFromRest(exclude, first) ?? -1]
  }

  return {
    name: model.name,

    update(endpoints) {
      candidates = calls.update(endpoints)
      const weights = candidates.map(({ endpoint }) => endpoint.weight)
      weightMin = weights.reduce((least, weight) => Math.min(least, weight), 1_000)
      const isEven = weights.every((weight) => weight === weights[0])
      byWeight = isEven ? undefined : aliasTable(weights)
    },

    pick(exclude) {
      const candidate = choose(exclude)
      return candidate && calls.choose(candidate)
    },

    inFlight: calls.total,
    inFlightOf: calls.of,
  }
}
