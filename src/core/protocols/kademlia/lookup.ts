/**
 * The iterative lookup of Kademlia: it asks the closest members that it knows for closer ones, a few at a time, until
 * the `bucketSize` closest have all answered. Unlike the paper's, it does not end at the first value, which may be old.
 */
import { sendRequest } from './contacts.ts'
import { closestOf, insertByDistance, type Member } from './routing-table.ts'
import type { State } from './state.ts'
import type { Reply, Request } from './types.ts'
import { isNewer, replyTo } from './values.ts'

export interface Candidate extends Member {
  readonly hops: number
  isQueried: boolean
  reply: Reply | undefined
}

export interface LookupResult {
  /** All who have answered, the closest first. This member is always one of them. */
  readonly responders: readonly Candidate[]
  /** The reply with the newest version. */
  readonly newest: Reply | undefined
  readonly requests: number
  readonly hasMetSilence: boolean
}

/** Bounds a lookup that keeps receiving new addresses. */
const requestsMax = 256

export function lookUp(
  state: State,
  target: number,
  request: Request,
  done: (result: LookupResult) => void,
): void {
  const { self, table } = state
  const { bucketSize, parallelism, hash } = state.settings
  const candidates: Candidate[] = [
    {
      address: self.address,
      id: self.id,
      hops: 0,
      isQueried: true,
      reply: replyTo(state, request),
    },
  ]
  const seen = new Set<string>().add(self.address)
  let inFlight = 0
  let requests = 0
  let hasMetSilence = false
  let isDone = false

  function consider(address: string, hops: number, id?: number): void {
    if (seen.has(address)) return
    seen.add(address)
    insertByDistance(candidates, target, {
      address,
      id: id ?? hash(address),
      hops,
      isQueried: false,
      reply: undefined,
    })
  }

  function discard(candidate: Candidate): void {
    candidates.splice(candidates.indexOf(candidate), 1)
    hasMetSilence = true
  }

  function query(candidate: Candidate): void {
    candidate.isQueried = true
    inFlight += 1
    requests += 1
    sendRequest(state, candidate.address, request, (reply) => {
      if (isDone) return
      inFlight -= 1
      candidate.reply = reply
      if (reply === undefined) discard(candidate)
      for (const address of reply?.contacts ?? []) consider(address, candidate.hops + 1)
      advance()
    })
  }

  function advance(): void {
    let isComplete = true
    // This member does not count, so that one that joins or leaves finds `bucketSize` others.
    for (let index = 0, others = 0; index < candidates.length && others < bucketSize;) {
      const candidate = candidates[index] as Candidate
      const cannotAsk = state.silentUntilMs.has(candidate.address) || requests === requestsMax
      if (!candidate.isQueried && cannotAsk) {
        discard(candidate)
        continue
      }
      if (!candidate.isQueried && inFlight < parallelism) query(candidate)
      if (candidate.reply === undefined) isComplete = false
      if (candidate.hops > 0) others += 1
      index += 1
    }
    if (!isComplete) return
    isDone = true
    const responders = candidates.filter(({ reply }) => reply !== undefined)
    let newest: Reply | undefined
    for (const { reply } of responders) if (isNewer(reply?.version, newest?.version)) newest = reply
    done({ responders, newest, requests, hasMetSilence })
  }

  // Twice as many as must answer, since some may be dead.
  const initial = table.closest(target, 2 * bucketSize)
  // A refresh asks seeds, too. Members that start together know only their neighbours, and would stay islands.
  if (initial.length < bucketSize || request.type === 'find-node')
    initial.push(...closestOf(state.seeds.values(), target, 2 * bucketSize))
  for (const { address, id } of initial) consider(address, 1, id)
  advance()
}
