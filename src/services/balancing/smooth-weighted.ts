/**
 * Smooth weighted round robin: turns in exact proportion to the weights, and spread out: of weights 5, 1, 1 the order is
 * a a b a c a a, not a a a a a b c. (Igor Sysoev's algorithm in nginx, `ngx_http_upstream_get_peer`.)
 */
import type { RandomSource } from '../../runtime/random.ts'
import type { Endpoint } from '../endpoint.ts'
import type { CallResult, Picker } from './picker.ts'

interface Turn {
  endpoint: Endpoint
  /** Every pick adds the effective weight, and subtracts the total weight from the chosen peer. */
  current: number
  /** Halved by a failure. Each pick adds 1, up to the endpoint's weight. */
  effective: number
}

/** Bounds the work of the random start offset, which keeps clients that start together out of step. */
const stepsMax = 200_000

/** A pick looks at every endpoint. */
export function smoothWeightedPicker(random: RandomSource): Picker {
  let turns = new Map<string, Turn>()

  function next(exclude: ReadonlySet<string> | undefined): Turn | undefined {
    let total = 0
    let best: Turn | undefined
    for (const turn of turns.values()) {
      if (exclude?.has(turn.endpoint.id)) continue
      turn.current += turn.effective
      total += turn.effective
      if (turn.effective < turn.endpoint.weight) turn.effective++
      if (best === undefined || turn.current > best.current) best = turn
    }
    if (best !== undefined) best.current -= total
    return best
  }

  return {
    name: 'smooth-weighted',
    update(endpoints) {
      const isFirst = turns.size === 0
      const listed = endpoints.filter(({ weight }) => weight > 0)
      turns = new Map(
        listed.map((endpoint) => {
          const turn = turns.get(endpoint.id) ?? {
            endpoint,
            current: 0,
            effective: endpoint.weight,
          }
          turn.endpoint = endpoint
          turn.effective = Math.min(turn.effective, endpoint.weight)
          return [endpoint.id, turn]
        }),
      )
      if (!isFirst) return
      const cycle = listed.reduce((sum, { weight }) => sum + weight, 0)
      const steps = Math.min(cycle, Math.floor(stepsMax / Math.max(1, turns.size)))
      for (let left = Math.floor(random.fraction('balancing') * steps); left > 0; left--)
        next(undefined)
    },
    pick(exclude) {
      const turn = next(exclude) ?? next(undefined)
      if (turn === undefined) return undefined
      const finish = (result: CallResult): void => {
        if (result === 'failed') turn.effective = Math.floor(turn.effective / 2)
      }
      return { endpoint: turn.endpoint, finish }
    },
  }
}
