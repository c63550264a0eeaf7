/**
 * A driver that is given a URL owns its pool, and the last node that uses it closes it. A node uses its engines, and also the
 * databases in the options of its features, such as further shards and replicas. Those it finds through a symbol.
 */
import type { Timers } from '../runtime/clock.ts'

/** Counts one more user of the pool, without opening it. @returns a function that ends that use, and is called once. */
export type HoldPool = (timers: Timers) => () => Promise<void>

/** The pools that a driver owns. It is registered, so that it works across copies of the package, and a spread keeps it. */
const ownedPools = Symbol.for('holdfast.ownedPools')

/** Spread it into a driver. */
export const owningPools = (...holds: readonly (HoldPool | undefined)[]): object => ({
  [ownedPools]: holds.filter((hold) => hold !== undefined),
})

/** Enough for `{ databases: { a: driver } }` and `{ resources: [{ database: driver }] }`. */
const depthMax = 3

function findHolds(value: unknown, depth: number): readonly HoldPool[] {
  if (typeof value !== 'object' || value === null) return []
  const own: unknown = Object.getOwnPropertyDescriptor(value, ownedPools)?.value
  if (Array.isArray(own)) return own
  const isPlain = Array.isArray(value) || Object.getPrototypeOf(value) === Object.prototype
  if (!isPlain || depth === depthMax) return []
  // A getter of the user's must not run.
  return Object.values(Object.getOwnPropertyDescriptors(value)).flatMap((property) =>
    findHolds(property.value, depth + 1),
  )
}

export interface PoolHolds {
  /** Keeps open the pools of the drivers in the options of a part. */
  add(part: object, options: object): void
  release(): Promise<void>
}

export function createPoolHolds(timers: Timers): PoolHolds {
  const releases = new Map<HoldPool, () => Promise<void>>()
  const seen = new WeakSet<object>()
  return {
    add(part, options) {
      // Programs may define a part again for each call.
      if (seen.has(part)) return
      seen.add(part)
      for (const hold of findHolds(options, 0))
        if (!releases.has(hold)) releases.set(hold, hold(timers))
    },
    async release() {
      const all = [...releases.values()]
      releases.clear()
      await Promise.all(all.map((release) => release()))
    },
  }
}
