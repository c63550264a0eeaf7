/**
 * Round robin over a ring that survives changes of the list. Remaining endpoints keep their order. A new endpoint is inserted
 * at a random position, so that clients that learn of it together do not all call it at once.
 */
import type { RandomSource } from '../../../core/runtime/random.ts'
import type { Endpoint } from '../endpoint.ts'
import type { Choice, Picker } from './picker.ts'

/**
 * While the list is unchanged, any n consecutive picks choose each of n endpoints once. Only a weight of 0 (drained) matters.
 * It ignores load, so use `leastActive()` when calls differ in cost or endpoints in speed.
 */
export function roundRobinPicker(random: RandomSource): Picker {
  let ring: Endpoint[] = []
  let cursor = 0

  /** Newcomers are spread over the ring; the first list of all is only turned by a random offset. */
  function merge(kept: readonly Endpoint[], added: readonly Endpoint[]): Endpoint[] {
    if (kept.length === 0) {
      const offset = Math.floor(random.fraction('balancing') * added.length)
      return [...added.slice(offset), ...added.slice(0, offset)]
    }
    const places = added
      .map((endpoint) => ({ endpoint, at: random.fraction('balancing') * (kept.length + 1) }))
      .sort((a, b) => a.at - b.at)
    const merged: Endpoint[] = []
    let next = 0
    for (let place = 0; place <= kept.length; place++) {
      for (
        let slot = places[next];
        slot !== undefined && slot.at < place + 1;
        slot = places[next]
      ) {
        merged.push(slot.endpoint)
        next++
      }
      const endpoint = kept[place]
      if (endpoint !== undefined) merged.push(endpoint)
    }
    return merged
  }

  return {
    name: 'round-robin',

    update(endpoints) {
      const listed = new Map<string, Endpoint>()
      for (const endpoint of endpoints) if (endpoint.weight > 0) listed.set(endpoint.id, endpoint)
      const kept: Endpoint[] = []
      // Start at the cursor, so that the new ring continues from there.
      for (let step = 0; step < ring.length; step++) {
        const id = ring[(cursor + step) % ring.length]?.id ?? ''
        const current = listed.get(id)
        if (current !== undefined) kept.push(current)
        listed.delete(id)
      }
      ring = merge(kept, [...listed.values()])
      cursor = 0
    },

    pick(exclude) {
      const count = ring.length
      const start = cursor
      for (let step = 0; step < count; step++) {
        const at = (start + step) % count
        const endpoint = ring[at]
        if (endpoint === undefined || exclude?.has(endpoint.id)) continue
        // Skipped endpoints keep their turn. Otherwise calls that prefer different zones could starve some of them.
        for (let back = step; back > 0; back--) {
          ring[(start + back) % count] = ring[(start + back - 1) % count] as Endpoint
        }
        ring[start] = endpoint
        cursor = (start + 1) % count
        return toChoice(endpoint)
      }
      const endpoint = ring[start]
      if (endpoint === undefined) return undefined
      cursor = (start + 1) % count
      return toChoice(endpoint)
    },
  }
}

function toChoice(endpoint: Endpoint): Choice {
  return { endpoint, finish: ignore }
}

function ignore(): void {}
