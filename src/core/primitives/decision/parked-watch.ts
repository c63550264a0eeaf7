/**
 * The parked decisions that a snapshot shows, including those of processes that have since stopped.
 *
 * The store has no index of them, so they are found by a scan. Only snapshots advance it, one page each: a process that
 * nobody observes reads nothing.
 */
import type { Decision, Decisions } from './types.ts'

const pageLength = 500
const cachedMax = 100
const rereadsMax = 10
/** Snapshots to skip between two scans: this many for each page that was read, and at least `skipsMin`. */
const skipsPerPage = 10
const skipsMin = 30

export interface ParkedWatch<State, Outcome> {
  /** Keeps one that this process has just parked. */
  add(decision: Decision<State, Outcome>): void
  /** Returns those known so far, and starts the reads whose results the next snapshot shows. */
  snapshot(): readonly Decision<State, Outcome>[]
}

export function parkedWatch<State, Outcome>(
  stored: Pick<Decisions, 'find' | 'list'>,
  prefix: string,
  isParked: (decision: Decision<State, Outcome>) => boolean,
): ParkedWatch<State, Outcome> {
  /** The one that was read longest ago comes first. */
  const cached = new Map<string, Decision<State, Outcome>>()
  let after = prefix
  let pages = 0
  let skipsLeft = 0
  let isReading = false

  function update(key: string, decision: Decision<State, Outcome> | undefined): void {
    // A slow read must not undo a later `add`.
    if (decision !== undefined && decision.epoch < (cached.get(key)?.epoch ?? 0)) return
    cached.delete(key)
    if (decision !== undefined && isParked(decision) && cached.size < cachedMax)
      cached.set(key, decision)
  }

  async function read(): Promise<void> {
    for (const key of [...cached.keys()].slice(0, rereadsMax)) {
      update(key, await stored.find<State, Outcome>(key))
    }
    if (skipsLeft > 0) {
      skipsLeft -= 1
      return
    }
    const page = await stored.list<State, Outcome>({ prefix, after, limit: pageLength })
    for (const decision of page) update(decision.key, decision)
    pages += 1
    after = page[pageLength - 1]?.key ?? prefix
    if (after !== prefix) return
    skipsLeft = Math.max(skipsMin, pages * skipsPerPage)
    pages = 0
  }

  function onReadEnd(): void {
    isReading = false
  }

  return {
    add: (decision) => update(decision.key, decision),
    snapshot() {
      // The runner's poll reports an outage, and the next snapshot repeats the read.
      if (!isReading) {
        isReading = true
        read().then(onReadEnd, onReadEnd)
      }
      return [...cached.values()]
    },
  }
}
