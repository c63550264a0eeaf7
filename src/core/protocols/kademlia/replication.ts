/**
 * Replication in Kademlia: reads, writes, and the repairs that keep each value on the `copies` closest members.
 */
import { sendRequest } from './contacts.ts'
import { type Candidate, type LookupResult, lookUp } from './lookup.ts'
import { closestOf } from './routing-table.ts'
import { randomId, type State, type StoredValue } from './state.ts'
import type { Copy, KademliaEvent, Request, Write } from './types.ts'
import { dropValue, isNewer, liveValue } from './values.ts'

export type OnComplete = (event: KademliaEvent) => void

type Target = Pick<Candidate, 'address' | 'reply'>

const repairsInFlightMax = 8
/** So many seeds are asked in turn to take a value that all of the closest members have refused. */
const fallbacksMax = 256

/** Repeats the lookup if a member did not respond. It may have left and handed the value to one that had already replied. */
function findNewest(
  state: State,
  request: Extract<Request, { key: string }>,
  done: (result: LookupResult) => void,
): void {
  const target = state.settings.hash(request.key)
  lookUp(state, target, request, (first) => {
    if (!first.hasMetSilence) return done(first)
    lookUp(state, target, request, (second) => {
      const { newest } = isNewer(first.newest?.version, second.newest?.version) ? first : second
      done({ ...second, newest, requests: first.requests + second.requests })
    })
  })
}

export function read(state: State, id: number, key: string, complete: OnComplete): void {
  findNewest(state, { type: 'find-value', key }, ({ responders, newest, requests }) => {
    const closest = responders.slice(0, state.settings.bucketSize).map(({ address }) => address)
    const hops = responders[0]?.hops ?? 0
    complete({ type: 'got', id, value: newest?.value, closest, hops, requests })
  })
}

export function write(
  state: State,
  id: number,
  { key, value, retainMs, stamp }: Write,
  complete: OnComplete,
): void {
  const { random } = state.settings
  findNewest(state, { type: 'find-version', key }, ({ responders, newest }) => {
    const version = [Math.max(stamp, (newest?.version?.[0] ?? 0) + 1), randomId(random)] as const
    storeReplicas(
      state,
      responders,
      key,
      { value, version, retainMs },
      () => false,
      (holders, isInDoubt) => {
        // With too few holders, this member is one of them. Another member may have joined since the lookup.
        if (holders.length < state.settings.copies) state.toRepairLater.add(key)
        complete({ type: 'stored', id, holders, isInDoubt })
      },
    )
  })
}

const isUnavailable = ({ leavers, silentUntilMs }: State, address: string): boolean =>
  leavers.has(address) || silentUntilMs.has(address)

/** Stores on the first `copies` candidates. For each that refuses or is silent, the next one is asked. */
function storeReplicas(
  state: State,
  candidates: readonly Target[],
  key: string,
  copy: Copy,
  hasCopy: (candidate: Target) => boolean,
  done: (holders: readonly string[], isInDoubt: boolean) => void,
): void {
  const holders: string[] = []
  let next = 0
  let unsettled = state.settings.copies
  let isInDoubt = false
  function settle(holder: Target | undefined): void {
    if (holder !== undefined) holders.push(holder.address)
    unsettled -= 1
    if (unsettled === 0) done(holders, isInDoubt)
  }
  function storeNext(): void {
    let candidate = candidates[next++]
    while (candidate && isUnavailable(state, candidate.address)) candidate = candidates[next++]
    if (candidate === undefined || hasCopy(candidate)) {
      settle(candidate)
      return
    }
    sendRequest(state, candidate.address, { type: 'store', key, copy }, (reply) => {
      isInDoubt ||= reply === undefined
      if (reply?.version !== undefined) return settle(candidate)
      if (state.phase === 'leaving' && reply?.isLeaving) state.leavers.add(candidate.address)
      storeNext()
    })
  }
  for (let count = 0; count < state.settings.copies; count++) storeNext()
}

/** Begins as many of the repairs that wait as may be in flight. */
export function beginRepairs(state: State): void {
  if (state.toRepair.size === 0 || state.repairsInFlight === repairsInFlightMax) return
  if (state.phase === 'leaving') {
    const peers = [...state.table.contacts.keys(), ...state.seeds.keys()]
    // The whole group stops, and the values end with it.
    if (peers.every((address) => isUnavailable(state, address))) state.toRepair.clear()
  }
  for (const key of state.toRepair) {
    state.toRepair.delete(key)
    const stored = liveValue(state, key)
    if (stored !== undefined) repair(state, key, stored)
    if (state.repairsInFlight === repairsInFlightMax) return
  }
}

/**
 * Gives the value to those of the closest members that lack it. If this member is no longer among them, its copy is surplus,
 * and a later repair drops it.
 */
function repair(state: State, key: string, stored: StoredValue): void {
  const { value, version, surplusSinceMs } = stored
  const { probeEveryMs } = state.settings
  // A surplus copy stays for a while: a read in flight may have asked its new holder too early.
  const mayDrop = surplusSinceMs !== undefined && state.nowMs - surplusSinceMs >= 2 * probeEveryMs
  // Before a copy is given up, the others must confirm a `store`, which those that leave refuse.
  const isReleasing = mayDrop || state.phase === 'leaving'
  const hasCopy = ({ reply }: Target): boolean => !isReleasing && !isNewer(version, reply?.version)
  state.repairsInFlight += 1
  lookUp(state, stored.target, { type: 'find-version', key }, ({ responders }) => {
    const copy = { value, version, retainMs: stored.expiresAtMs - state.nowMs }
    storeReplicas(state, responders, key, copy, hasCopy, (holders, isInDoubt) => {
      if (state.phase === 'leaving' && holders.length === 0)
        return handOverToSeeds(state, key, stored.target, copy)
      state.repairsInFlight -= 1
      if (state.phase === 'leaving') return
      const isSurplus = !holders.includes(state.self.address)
      stored.surplusSinceMs = isSurplus ? (surplusSinceMs ?? state.nowMs) : undefined
      if (isSurplus && mayDrop && state.values.get(key) === stored) dropValue(state, key)
      else if (isSurplus || isInDoubt) state.toRepairLater.add(key)
    })
  })
}

/** When many leave together, a lookup may find only those. Any seed that stays will do: it passes the value on. */
function handOverToSeeds(state: State, key: string, target: number, copy: Copy): void {
  const willing = [...state.seeds.values()].filter(({ address }) => !isUnavailable(state, address))
  const targets = closestOf(willing, target, fallbacksMax).map(({ address }) => ({
    address,
    reply: undefined,
  }))
  const done = (): void => {
    state.repairsInFlight -= 1
  }
  storeReplicas(state, targets, key, copy, () => false, done)
}
