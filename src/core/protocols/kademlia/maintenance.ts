/**
 * The periodic work of a Kademlia member: probes of seeds, the refresh of buckets, expiry and republishing.
 */
import { ping } from './contacts.ts'
import { lookUp } from './lookup.ts'
import type { Member } from './routing-table.ts'
import type { State } from './state.ts'
import { liveValue } from './values.ts'

/** Pings up to `bucketSize` seeds that the table lacks and has room for. */
export function probeSeeds(state: State): void {
  const { table, settings } = state
  const missing = [...state.seeds.values()].filter(
    ({ address, id }) => !table.contacts.has(address) && table.hasCapacity(id),
  )
  for (let count = 0; count < settings.bucketSize && missing.length > 0; count++) {
    const [seed] = missing.splice(Math.floor(settings.random() * missing.length), 1) as [Member]
    ping(state, seed.address)
  }
}

export function probe(state: State): void {
  for (const [address, untilMs] of state.silentUntilMs) {
    if (untilMs <= state.nowMs) state.silentUntilMs.delete(address)
  }
  for (const key of state.toRepairLater) state.toRepair.add(key)
  state.toRepairLater.clear()
  probeSeeds(state)
}

/** Looks up this member's id, then a random id in each bucket that this first lookup has not covered. */
export function refresh(state: State, done?: () => void): void {
  const { self, table, settings } = state
  for (const key of state.values.keys()) liveValue(state, key)
  function refreshFrom(index: number): void {
    if (index === 32) {
      done?.()
      return
    }
    const target = (self.id ^ Math.floor(2 ** index * (1 + settings.random()))) >>> 0
    lookUp(state, target, { type: 'find-node', target }, () => refreshFrom(index + 1))
  }
  lookUp(state, self.id, { type: 'find-node', target: self.id }, ({ responders }) => {
    const furthest = responders[settings.bucketSize]
    refreshFrom(furthest === undefined ? 32 : table.indexOf(furthest.id))
  })
}

export function republish(state: State): void {
  for (const key of state.values.keys()) state.toRepair.add(key)
}
