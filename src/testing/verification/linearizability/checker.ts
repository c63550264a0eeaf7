/**
 * Searches for a sequential order of the operations that the model allows and that respects real time. Independent partitions
 * are searched round-robin in growing slices, so that an intractable one cannot hide a violation in another. The first
 * violation ends the check.
 */
import type { History, Verdict } from '../history.ts'
import type { Model } from './model.ts'
import { createSearch, type Search } from './search.ts'
import type { MemoPool } from './visited-states.ts'

export interface CheckOptions {
  /** A deterministic limit on the search steps of all partitions. Default 1e9, which takes minutes. */
  readonly stepsMax?: number
  /** How many visited states all partitions may keep before the largest is abandoned. Default 2e6, which is about 200 MB. */
  readonly memoryMax?: number
  /** A clock that does not go back. Needed by `timeoutMs`. */
  readonly nowMs?: () => number
  /** The time limit of the search. Default: no limit but `stepsMax`. */
  readonly timeoutMs?: number
}

/** The limit whose exhaustion made the verdict `unknown`. */
export type Spent = 'steps' | 'time' | 'memory'

/** Explains a violation. All numbers are indexes in the history. */
export interface Evidence {
  /** The partition that has no valid order. Absent if the model has no partitions. */
  readonly partition?: string
  /** The longest valid sequence that the search found. */
  readonly prefix: readonly number[]
  /** The operations that real time allows next, all of which the model rejects. */
  readonly stuck: readonly number[]
  /** The conflicting operations, from a model that needs no search. `prefix` and `stuck` then refer only to these. */
  readonly reason?: readonly number[]
}

export interface LinearizabilityReport {
  readonly verdict: Verdict
  readonly operations: number
  readonly partitions: number
  /** Operations tried: a measure that does not depend on the machine. */
  readonly steps: number
  /** Present for a violation. */
  readonly evidence?: Evidence
  /** For an `unknown` verdict: the limit that ran out, and up to ten undecided partitions. */
  readonly spent?: Spent
  readonly undecided?: readonly string[]
}

interface Partition {
  readonly key: string
  readonly places: readonly number[]
  state: 'waiting' | 'ok' | 'given up'
  search?: Search
}

const firstSlice = 1_000
/** A slice takes tens of milliseconds. The timeout is checked between slices. */
const sliceMax = 50_000
const undecidedMax = 10
const evidenceSteps = 100_000

/** Checks whether a history is linearizable with respect to a model. */
export function checkLinearizability<State, Input, Output>(
  history: History<Input, Output>,
  model: Model<State, Input, Output>,
  options: CheckOptions = {},
): LinearizabilityReport {
  const { stepsMax = 1e9, memoryMax = 2e6, nowMs, timeoutMs } = options
  const startedMs = nowMs?.() ?? 0
  const parts = partition(history, model)
  const pool: MemoPool = { left: memoryMax }
  const totals = { operations: history.length, partitions: parts.length }
  let steps = 0

  const isLate = (): boolean =>
    nowMs !== undefined && timeoutMs !== undefined && nowMs() - startedMs > timeoutMs

  function buildReport(
    verdict: Verdict,
    details: Partial<LinearizabilityReport> = {},
  ): LinearizabilityReport {
    return { verdict, ...totals, steps, ...details }
  }

  function unknown(spent: Spent): LinearizabilityReport {
    const open = parts.filter(({ state }) => state !== 'ok')
    const undecided = open.slice(0, undecidedMax).map(({ key }) => key)
    return buildReport('unknown', { spent, undecided })
  }

  function advance(part: Partition, slice: number): ReturnType<Search['advance']> {
    part.search ??= createSearch(model, history, part.places, pool)
    const before = part.search.stepsTaken
    const verdict = part.search.advance(Math.min(slice, stepsMax - steps))
    steps += part.search.stepsTaken - before
    return verdict
  }

  // Queues and stacks can decide most histories without a search.
  for (const part of model.conflict === undefined ? [] : parts) {
    steps += part.places.length
    const reason = findConflict(part, history, model)
    if (reason?.length === 0) part.state = 'ok'
    else if (reason !== undefined) {
      // The verdict is known. This short search only produces the evidence.
      part.search = createSearch(model, history, reason, { left: memoryMax })
      part.search.advance(evidenceSteps)
      return buildReport('violation', { evidence: { ...buildEvidence(part, model), reason } })
    }
    if (isLate()) return unknown('time')
  }
  let waiting = parts.filter(({ state }) => state === 'waiting')
  for (let slice = firstSlice; waiting.length > 0; slice = Math.min(slice * 2, sliceMax)) {
    for (const part of waiting) {
      if (part.state === 'given up') continue
      const verdict = advance(part, slice)
      if (verdict === 'violation')
        return buildReport(verdict, { evidence: buildEvidence(part, model) })
      if (verdict === 'ok') {
        part.state = 'ok'
        part.search?.close()
        delete part.search
      } else if (verdict === 'full') abandonLargest(waiting)
      else if (steps >= stepsMax) return unknown('steps')
      if (isLate()) return unknown('time')
    }
    waiting = waiting.filter(({ state }) => state === 'waiting')
  }
  return parts.every(({ state }) => state === 'ok') ? buildReport('ok') : unknown('memory')
}

/** Runs the model's own check, if it has one, and maps the result to indexes of the full history. */
function findConflict<State, Input, Output>(
  part: Partition,
  history: History<Input, Output>,
  model: Model<State, Input, Output>,
): readonly number[] | undefined {
  const operations = part.places.flatMap((index) => history[index] ?? [])
  return model.conflict?.(operations)?.map((index) => part.places[index] ?? 0)
}

/** Abandons the partition that uses the most memory, so that the others can continue. */
function abandonLargest(waiting: readonly Partition[]): void {
  const size = (part: Partition): number => part.search?.memorySize ?? 0
  const largest = waiting.reduce((a, b) => (size(b) > size(a) ? b : a))
  largest.state = 'given up'
  largest.search?.close()
  delete largest.search
}

function buildEvidence<State, Input, Output>(
  part: Partition,
  model: Model<State, Input, Output>,
): Evidence {
  const { prefix, stuck } = part.search?.best() ?? { prefix: [], stuck: [] }
  return { ...(model.partition === undefined ? {} : { partition: part.key }), prefix, stuck }
}

function partition<State, Input, Output>(
  history: History<Input, Output>,
  model: Model<State, Input, Output>,
): Partition[] {
  const places = new Map<string, number[]>()
  history.forEach(({ input }, index) => {
    const key = model.partition?.(input) ?? ''
    const part = places.get(key)
    if (part === undefined) places.set(key, [index])
    else part.push(index)
  })
  return Array.from(places, ([key, indexes]) => ({ key, places: indexes, state: 'waiting' }))
}
