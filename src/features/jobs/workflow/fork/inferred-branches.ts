/**
 * Finds the calls that do not depend on the cut of a fork from the journal alone, for a process without fitting code. The cut is the
 * call that the fork runs again.
 *
 * A call that was made before the cut ended does not depend on it. A later one does, unless something else has ended beside the
 * cut. Then only the code can tell, so the later calls that would get new ids are reported as `repeated`, and the fork is refused.
 */
import type { CallRecord } from '../replay/call-record.ts'
import { cleanupPrefix } from '../replay/entries.ts'
import type { Branches } from './fork-branches.ts'
import {
  canKeep,
  type ForkCall,
  ForkCopy,
  type ForkSource,
  isFinished,
  isInDoubt,
  turnOf,
  workOf,
} from './fork-copy.ts'

/** What ran beside the cut. */
interface Overlap {
  /** The position of the cut's first end, or infinity. */
  readonly cutEndAt: number
  /** The later calls that were made before that end. */
  readonly concurrent: ReadonlySet<CallRecord>
  /** Another call has ended beside the cut, so a later call may have followed from either. */
  readonly hasBranches: boolean
}

interface Results {
  /** In the order of their ends. */
  readonly kept: readonly CallRecord[]
  /** The position of the first result that the fork lacks. A call that was made after it may have followed from it. */
  readonly gapAt: number
}

const hasOutcome = ({ end }: CallRecord): boolean => end !== undefined && end !== 'cancelled'

/** Release 0.4 stored no turns, and a short step only when it ended. Such a step is placed by its times. */
const isTimed = ({ turn, kind }: CallRecord): boolean => turn === undefined && kind === 'step'

/** The turn in which a concurrent call was made, at the latest. */
const madeIn = ({ history }: ForkSource, { cutEndAt }: Overlap, record: CallRecord): number =>
  Math.min(turnOf(history, record), cutEndAt - 1)

export function inferBranches(source: ForkSource): Branches {
  const overlap = findOverlap(source)
  const copy = buildCopy(source, overlap, selectResults(source, overlap))
  if (!overlap.hasBranches) return { copy, repeated: [] }
  const getsNewId = (record: CallRecord): boolean => {
    if (copy.kept.has(record)) return false
    return isFinished(source, record) || (isInDoubt(source, record) && !copy.calls.has(record))
  }
  return { copy, repeated: [...source.later].filter(getsNewId) }
}

function findOverlap({ history, cut, later, earlier }: ForkSource): Overlap {
  const cutTurn = turnOf(history, cut)
  const cutEndAt = history.completions.find(({ record }) => record === cut)?.at ?? Infinity
  const cutEndMs =
    cutEndAt === Infinity ? Infinity : (history.read(cutEndAt) as { atMs: number }).atMs
  const isConcurrent = (one: CallRecord): boolean =>
    turnOf(history, one) < cutEndAt || (isTimed(one) && one.startedAtMs < cutEndMs)
  const concurrent = new Set([...later].filter(isConcurrent))
  // Times cannot order a step that started in the very millisecond of the cut's end.
  const mayBeConcurrent = (one: CallRecord): boolean =>
    concurrent.has(one) || (isTimed(one) && !one.hasUndo && one.startedAtMs === cutEndMs)
  const endedBesideCut = (one: CallRecord): boolean =>
    (one.endAt ?? 0) > cutTurn || (isTimed(cut) && (one.endedAtMs ?? 0) > cut.startedAtMs)
  const hasBranches =
    [...earlier].some(endedBesideCut) ||
    [...later].some((one) => hasOutcome(one) && mayBeConcurrent(one))
  return { cutEndAt, concurrent, hasBranches }
}

/** Keeps finished work, and any other result that the function needs to get as far as that work. */
function selectResults(source: ForkSource, overlap: Overlap): Results {
  const ended = [...overlap.concurrent].filter(hasOutcome)
  ended.sort((a, b) => (a.endAt as number) - (b.endAt as number))
  let neededTo = turnOf(source.history, source.cut)
  for (const record of ended)
    if (isFinished(source, record)) neededTo = Math.max(neededTo, madeIn(source, overlap, record))

  function isWanted(record: CallRecord): boolean {
    if (!canKeep(source, record)) return false
    const work = workOf(source, record)
    if (isFinished(source, work) || source.handles.has(record)) return true
    if (work.kind === 'child' && work.firstAt <= neededTo) return true
    return (work.endAt as number) <= neededTo
  }
  const gapAt = ended.find((one) => !isWanted(one))?.endAt ?? Infinity
  const kept = ended.filter((one) => isWanted(one) && madeIn(source, overlap, one) < gapAt)
  return { kept, gapAt }
}

/** Appends each kept result with the values that the function recorded after it, and lists the calls that the fork makes again. */
function buildCopy(source: ForkSource, overlap: Overlap, { kept, gapAt }: Results): ForkCopy {
  const { history, cut, later, before } = source
  const lastCopiedAt = before.length - 1
  const copy = new ForkCopy(source)
  // A turn is the position of a result, so it changes when that result is copied. This maps the old positions to the new.
  const turns = new Map<number | undefined, number>()
  const laterValues = [...history.values.values()].filter(
    ({ firstAt, key }) => firstAt > lastCopiedAt && !key.startsWith(cleanupPrefix),
  )
  const valuesByTurn = Map.groupBy(
    laterValues,
    (value) => `${Math.max(turnOf(history, value), lastCopiedAt)}`,
  )

  function toCall(record: CallRecord): ForkCall {
    const turn = madeIn(source, overlap, record)
    return { record, key: record.key, turn: turns.get(turn) ?? Math.min(turn, lastCopiedAt) }
  }

  function copyValues(at: number): void {
    for (const { key, value, turn = at } of valuesByTurn.get(`${at}`) ?? [])
      copy.append({ entry: { type: 'value', key, value, turn: turns.get(turn) ?? turn } })
  }

  copyValues(lastCopiedAt)
  for (const record of kept) {
    const endAt = record.endAt as number
    copy.keep(toCall(record))
    turns.set(endAt, copy.entries.length - 1)
    if (endAt < Math.min(overlap.cutEndAt, gapAt)) copyValues(endAt)
  }
  copy.calls.set(cut, toCall(cut))
  for (const record of later) {
    const isMade = overlap.concurrent.has(record) && madeIn(source, overlap, record) < gapAt
    // An unfinished child is listed to be checked for finished steps.
    const mustBeChecked = overlap.hasBranches && record.kind === 'child'
    if (isMade || mustBeChecked) copy.calls.set(record, toCall(record))
  }
  return copy
}
