/**
 * Picks the endpoint with the fewest calls in flight by scanning all of them. It suits few endpoints and long calls, such as
 * streams. Ties are broken at random by weight, so that clients that start together do not all pick the same endpoint.
 */
import type { RandomSource } from '../../../core/runtime/random.ts'
import { decayPenalty, type Penalty, penalties } from './failure-penalty.ts'
import { type Candidate, inFlightCalls } from './in-flight-calls.ts'
import type { Picker } from './picker.ts'

export interface FewestCallsOptions {
  readonly name: string
  /** Divides the calls by the weight. Otherwise weights only break ties. */
  readonly byWeight: boolean
}

export function fewestCallsPicker(
  random: RandomSource,
  { name, byWeight }: FewestCallsOptions,
): Picker {
  const calls = inFlightCalls<Penalty>(penalties)
  let candidates: readonly Candidate<Penalty>[] = []

  function best(exclude: ReadonlySet<string> | undefined): Candidate<Penalty> | undefined {
    let winner: Candidate<Penalty> | undefined
    let least = Number.POSITIVE_INFINITY
    let tiedWeight = 0
    for (const candidate of candidates) {
      const { endpoint, active, state } = candidate
      if (exclude?.has(endpoint.id)) continue
      const cost = (active + state.penalty) / (byWeight ? endpoint.weight : 1)
      decayPenalty(state)
      if (cost > least) continue
      if (cost < least) tiedWeight = 0
      tiedWeight += endpoint.weight
      // Each of the equal ones ends up chosen in proportion to its weight.
      const isFirst = tiedWeight === endpoint.weight
      if (isFirst || random.fraction('balancing') * tiedWeight < endpoint.weight) winner = candidate
      least = cost
    }
    return winner
  }

  return {
    name,
    update(endpoints) {
      candidates = calls.update(endpoints)
    },
    pick(exclude) {
      const candidate = best(exclude) ?? best(undefined)
      return candidate && calls.choose(candidate)
    },
  }
}
