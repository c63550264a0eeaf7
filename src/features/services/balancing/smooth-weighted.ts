/**
 * Smooth weighted round robin: turns in exact proportion to the weights, and spread out: of weights 5, 1, 1 the order is
 * a a b a c a a, not a a a a a b c. (Igor Sysoev's algorithm in nginx, `ngx_http_upstream_get_peer`.)
 */
import type { RandomSource } from '../../../core/runtime/random.ts'
import type { Endpoint } from '../endpoint.ts'
import type { CallResult, Picker } from './picker.ts'

interface Peer {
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
  let peers = new Map<string, Peer>()

  function next(exclude: ReadonlySet<string> | undefined): Peer | undefined {
    let total = 0
    let best: Peer | undefined
    for (const peer of peers.values()) {
      if (exclude?.has(peer.endpoint.id)) continue
      peer.current += peer.effective
      total += peer.effective
      if (peer.effective < peer.endpoint.weight) peer.effective++
      if (best === undefined || peer.current > best.current) best = peer
    }
    if (best !== undefined) best.current -= total
    return best
  }

  return {
    name: 'smooth-weighted',
    update(endpoints) {
      const isFirst = peers.size === 0
      const listed = endpoints.filter(({ weight }) => weight > 0)
      peers = new Map(
        listed.map((endpoint) => {
          const peer = peers.get(endpoint.id) ?? {
            endpoint,
            current: 0,
            effective: endpoint.weight,
          }
          peer.endpoint = endpoint
          peer.effective = Math.min(peer.effective, endpoint.weight)
          return [endpoint.id, peer]
        }),
      )
      if (!isFirst) return
      const cycle = listed.reduce((sum, { weight }) => sum + weight, 0)
      const steps = Math.min(cycle, Math.floor(stepsMax / Math.max(1, peers.size)))
      for (let left = Math.floor(random.fraction('balancing') * steps); left > 0; left--)
        next(undefined)
    },
    pick(exclude) {
      const peer = next(exclude) ?? next(undefined)
      if (peer === undefined) return undefined
      const finish = (result: CallResult): void => {
        if (result === 'failed') peer.effective = Math.floor(peer.effective / 2)
      }
      return { endpoint: peer.endpoint, finish }
    },
  }
}
