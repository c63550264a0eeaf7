/**
 * Consistent hashing of calls: equal keys go to the same endpoint, so that its cache is warm, and a change of the list moves
 * few of them. The ring knows endpoints by the name of their instance, so that a restart moves nothing.
 */
import type { RandomSource } from '../../../core/runtime/random.ts'
import type { Endpoint } from '../endpoint.ts'
import { textHash } from '../hashing/half-sip-hash.ts'
import { buildRing, type Ring } from '../hashing/hash-ring.ts'
import { type Candidate, inFlightCalls, type StateTracker } from './in-flight-calls.ts'
import type { Picker } from './picker.ts'

export interface KeyedOptions {
  readonly name: string
  /** No endpoint gets more than this multiple of its share of the calls in flight. The excess goes to the next one on the ring. */
  readonly loadMax?: number | undefined
  /** Selects the part of the key that is hashed. */
  readonly keyOf: (key: string) => string
}

const stateless: StateTracker<undefined> = { create: () => undefined, onFinished() {} }

export function keyedPicker(random: RandomSource, { name, loadMax, keyOf }: KeyedOptions): Picker {
  const hash = textHash()
  const calls = inFlightCalls(stateless)
  let candidates: readonly Candidate<undefined>[] = []
  let ring: Ring | undefined
  let weightSum = 0

  /** Weights are scaled to the largest one, which bounds the size of the ring. */
  function buildEndpointRing(endpoints: readonly Endpoint[]): Ring {
    const heaviest = endpoints.reduce((weightMax, { weight }) => Math.max(weightMax, weight), 1)
    return buildRing(
      endpoints.map(({ instance, weight }) => ({ name: instance, weight: weight / heaviest })),
      hash,
    )
  }

  function hasCapacity({ active, endpoint }: Candidate<undefined>): boolean {
    if (loadMax === undefined) return true
    const share = endpoint.weight / weightSum
    return active < Math.ceil(loadMax * share * (calls.total() + 1))
  }

  function choose(
    position: number,
    exclude: ReadonlySet<string> | undefined,
  ): Candidate<undefined> | undefined {
    const seen = new Set<number>()
    let owner: Candidate<undefined> | undefined
    for (const index of ring?.from(position) ?? []) {
      if (seen.has(index)) continue
      seen.add(index)
      const candidate = candidates[index]
      if (candidate === undefined || exclude?.has(candidate.endpoint.id)) continue
      if (hasCapacity(candidate)) return candidate
      owner ??= candidate
      if (seen.size === candidates.length) break
    }
    return owner ?? candidates[ring?.at(position) ?? 0]
  }

  return {
    name,
    update(endpoints) {
      // In the order of their names, so that equal positions on the ring have the same owner everywhere.
      candidates = calls
        .update(endpoints)
        .toSorted((a, b) => (a.endpoint.instance < b.endpoint.instance ? -1 : 1))
      weightSum = candidates.reduce((sum, { endpoint }) => sum + endpoint.weight, 0)
      ring = undefined
    },
    pick(exclude, key) {
      if (candidates.length === 0) return undefined
      ring ??= buildEndpointRing(candidates.map(({ endpoint }) => endpoint))
      const position =
        key === undefined
          ? Math.floor(random.fraction('balancing') * 2 ** 32)
          : hash(keyOf(key)).high
      const candidate = choose(position, exclude)
      return candidate && calls.choose(candidate)
    },
  }
}
