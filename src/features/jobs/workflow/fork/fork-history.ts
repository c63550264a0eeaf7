/**
 * Selects what a fork copies: the history before the chosen call (the cut), and the results of calls that do not depend on it.
 * 1. `toSource` sorts the original's calls into those that had ended at the cut (`earlier`) and the rest (`later`).
 * 2. `findBranches` finds the later calls that are independent of the cut. It replays the function if this process has fitting
 *    code (`fork-branches.ts`), and otherwise infers what it safely can from the journal.
 * 3. `planFork` leaves out a failure of another branch, with which the fork would fail again at once.
 * 4. `selectForkEntries` refuses a fork that would repeat finished work, or build on compensated work.
 */

import { InvalidArgumentError } from '../../../../core/errors/errors.ts'
import { hasEnded, type JobTags, type StoredJob } from '../../../../core/ports/jobs/stored-job.ts'
import type { JobClient } from '../../core/internal-types.ts'
import { parseMeta } from '../../core/values.ts'
import { type ChildLookup, withChildren } from '../children/child-client.ts'
import { readHistory } from '../client/view.ts'
import { failedKeysOf } from '../repair/resume-plan.ts'
import type { CallRecord } from '../replay/call-record.ts'
import { describeCall } from '../replay/difference.ts'
import { cleanupPrefix, type ForkedEntry, parseCallKey } from '../replay/entries.ts'
import { History } from '../replay/history.ts'
import { replayStored } from '../replay-stored.ts'
import type { ForkOptions } from '../types.ts'
import { type Branches, findFixedTimers, groupBy, replayBranches } from './fork-branches.ts'
import {
  type CopiedEntry,
  canKeep,
  childOf,
  type ForkCall,
  ForkCopy,
  type ForkSource,
  hasResult,
  isFinished,
  isInDoubt,
  turnOf,
} from './fork-copy.ts'
import { isIncompleteFork } from './fork-origin.ts'
import { findWorkOfChildren } from './restarted-children.ts'
import { findShared, findUndone, referenceOf, type StoredRun, undoneError } from './shared-steps.ts'

/** @param subject `run "7" of workflow "order"`. */
export function findForkCall(subject: string, history: History, options: ForkOptions): CallRecord {
  const { before, number = 1 } = options
  const calls = [...history.records.values()].filter(
    (record) => !record.isUndo && !record.isCleanup,
  )
  const match = calls.find(({ key }) => {
    const parts = parseCallKey(key)
    return parts.name === before && parts.number === number
  })
  if (match !== undefined) return match
  const names = [...new Set(calls.map(({ key }) => `"${parseCallKey(key).name}"`))]
  const nameList = `${names.slice(0, 20).join(', ') || 'none'}${names.length > 20 ? ', …' : ''}`
  const call = number === 1 ? `"${before}"` : `"${before}" #${number}`
  throw new InvalidArgumentError(
    `${subject} has not stored a call ${call}; its calls are ${nameList}`,
  )
}

/** The tags at the cut, if they have changed since. */
export const tagsAt = (history: History, forkPosition: number): JobTags | undefined =>
  history.tagChanges.find(({ at }) => at >= forkPosition)?.previous

interface Selection extends Pick<ForkedEntry, 'timers'> {
  readonly entries: CopiedEntry[]
  readonly lagMs: number | undefined
  /** The first positions of the copied work that has no compensation yet. */
  readonly unshared: readonly number[]
}

/** A deploy may have added a `compensate` after its call was stored. */
async function addLaterCompensations(
  client: JobClient,
  { job, history }: StoredRun,
): Promise<void> {
  for (const record of findShared({ job, history }).keys()) record.hasUndo = true
  if (job.status === 'completed') return
  const calls = (await replayStored({ client, job }, history))?.original.calls
  for (const record of history.records.values())
    record.hasUndo ||= calls?.get(record.key)?.plan.compensate !== undefined
}

/** @throws {InvalidArgumentError} the fork would repeat finished work, or rely on undone work or on a child without a result. */
export async function selectForkEntries(
  client: JobClient,
  job: StoredJob,
  history: History,
  cut: CallRecord,
): Promise<Selection> {
  await addLaterCompensations(client, { job, history })
  const { source, copy, repeated, hasCode } = await planFork(toSource(client, job, history, cut))
  for (const child of source.handles) if (!copy.kept.has(child)) throw handleError(child)
  // The calls of other branches that the fork makes again, without their results.
  const restarted = [...copy.calls.keys()].filter(
    (record) => source.later.has(record) && !copy.kept.has(record) && !source.undone.has(record),
  )
  const names = [...new Set(repeated)].map(({ key }) => describeCall(key))
  const needsCode = !hasCode && names.length > 0
  names.push(...(await withChildren(client, (find) => findWorkOfChildren(find, restarted))))
  if (names.length > 0) {
    const list = `${names.slice(0, 20).join(', ')}${names.length > 20 ? ', …' : ''}`
    const remedy = needsCode
      ? 'call fork() in a process whose code fits this run, resume the run,'
      : 'resume the run,'
    throw new InvalidArgumentError(
      `a fork of run "${job.id}" before ${describeCall(cut.key)} would repeat finished work that may not depend on it: ${list}; ${remedy} or fork before a call that precedes all branches`,
    )
  }
  copy.inheritIds()
  await withChildren(client, (find) => requireNotUndoneByAncestor(find, job, copy))
  const nowMs = client.options.node.runtime.clock.wallMs()
  copy.alignTimers(nowMs)
  const inDoubt = restarted.filter((one) => isInDoubt(source, one))
  const unshared = [...source.earlier, ...copy.kept, ...inDoubt].filter(
    (one) => one.isWork && one.mayHaveEffect && history.isOwn(one) && !referenceOf(source, one),
  )
  return {
    entries: copy.entries,
    timers: await findFixedTimers(source, copy),
    lagMs: copy.measureLagMs(nowMs),
    unshared: unshared.map(({ firstAt }) => firstAt),
  }
}

interface ForkPlan extends Branches {
  readonly source: ForkSource
  readonly hasCode: boolean
}

async function findBranches(source: ForkSource): Promise<ForkPlan> {
  // A completed run has no call without a record, so with no later call there is nothing to find.
  const isSettled = source.later.size === 0 && source.job.status === 'completed'
  const replayed = isSettled ? undefined : await replayBranches(source)
  return { source, hasCode: replayed !== undefined, ...(replayed ?? inferBranches(source)) }
}

/**
 * A short step is stored only when it ends, so the history before the cut can hold the failure of another branch that has stopped
 * the run. The fork tries such calls again if that repeats no finished work: preferably all of them, or else those that ran
 * beside the cut.
 */
async function planFork(source: ForkSource): Promise<ForkPlan> {
  const { job, history, cut, earlier, later } = source
  const plan = await findBranches(source)
  const failedKeys = new Set(failedKeysOf(history))
  const fatal = [...earlier].filter(
    ({ key, isUnsuccessful, endAt = 0 }) =>
      isUnsuccessful && (failedKeys.has(key) || endAt > (history.stop?.at ?? Infinity)),
  )
  const isConcurrent = (call: CallRecord, { endAt = 0, endedAtMs = 0 }: CallRecord): boolean =>
    turnOf(history, call) < endAt || (call.turn === undefined && call.startedAtMs < endedAtMs)
  const concurrent = fatal.filter((one) => isConcurrent(cut, one))
  // A child whose handle the function already had cannot be begun again.
  const begun = new Set([...earlier].map((one) => one.kind === 'begin' && childOf(source, one)))
  for (const failures of [fatal, concurrent]) {
    const reopened = new Set(failures.filter((one) => !begun.has(one)))
    if (reopened.size === 0) continue
    const rest = [...earlier].filter((one) => !reopened.has(one))
    const sets = { reopened, earlier: new Set(rest), later: new Set([...reopened, ...later]) }
    const next = await findBranches({ ...source, ...sets })
    const isIndependent = (call: CallRecord) => failures.every((one) => isConcurrent(call, one))
    const losesWork = [...plan.copy.kept].some(
      (one) => isFinished(source, one) && !next.copy.kept.has(one),
    )
    const fits = next.hasCode || [cut, ...rest].every(isIndependent)
    const isHarmless = !losesWork && !next.throws && next.repeated.length === 0
    if (fits && isHarmless) return next
  }
  // A copied failure is acceptable only if it came before the cut, and the function goes on after it.
  const [failure] = plan.throws ? [...concurrent, ...fatal] : concurrent
  if (failure === undefined) return plan
  throw new InvalidArgumentError(
    `a fork of run "${job.id}" before ${describeCall(cut.key)} would keep the failure of ${describeCall(failure.key)}; resume the run, or fork before "${parseCallKey(failure.key).name}"`,
  )
}

/** The compensation of a child undoes all its work, and the parent does not know of the child's forks. */
async function requireNotUndoneByAncestor(
  find: ChildLookup,
  run: StoredJob,
  copy: ForkCopy,
): Promise<void> {
  const work = [...copy.history.records.values()].find((one) => one.isWork && one.mayHaveEffect)
  if (work === undefined) return
  for (let child = run; ; ) {
    const { parent } = parseMeta(child.meta)
    if (parent === undefined) return
    const { client, job } = await find(parent)
    if (job === undefined) return
    const history = await readHistory(client, job.id)
    const record = history.children.get(child.id)
    if (record === undefined) return
    await addLaterCompensations(client, { job, history })
    const isCommitted = job.status === 'completed' || [...history.pivots].some(hasResult)
    const mayUndo =
      !isCommitted && (!hasEnded(job.status) || findShared({ job, history }).has(record))
    const isAtRisk = mayUndo && record.hasUndo && record.mayHaveEffect
    if (isAtRisk || findUndone(client, { job, history }).has(record)) {
      throw new InvalidArgumentError(
        `run "${job.id}" has compensated ${describeCall(record.key)} or still may, so a fork of "${run.id}" cannot build on ${describeCall(work.key)}; resume or fork "${job.id}", or fork before "${parseCallKey(work.key).name}"`,
      )
    }
    child = job
  }
}

const handleError = ({ key }: CallRecord): InvalidArgumentError =>
  new InvalidArgumentError(
    `${describeCall(key)} was under way at that call, and has no result or was retried; fork before "${parseCallKey(key).name}"`,
  )

function toSource(
  client: JobClient,
  job: StoredJob,
  history: History,
  cut: CallRecord,
): ForkSource {
  if (isIncompleteFork(parseMeta(job.meta).forkOf, history))
    throw new InvalidArgumentError(`run "${job.id}" is an incomplete fork; fork its original`)
  const before = new History(job.id, client.values)
  for (const stored of history.stored.slice(0, cut.firstAt)) before.append(stored)
  const undone = findUndone(client, { job, history })
  const earlier = new Set<CallRecord>()
  const later = new Set<CallRecord>()
  const handles = new Set<CallRecord>()
  const reopened = new Set<CallRecord>()
  const source = { client, job, history, cut, before, undone, earlier, later, handles, reopened }
  for (const record of history.records.values()) {
    if (record === cut || record.isUndo || record.isCleanup) continue
    if (record.kind === 'begin' && childOf(source, record) === cut) continue
    const endAt = before.records.get(record.key)?.endAt
    if (endAt === undefined) later.add(record)
    else if (undone.has(record)) throw undoneError(job.id, record)
    // An operator has retried or skipped it since.
    else if (endAt !== record.endAt && hasResult(record)) later.add(record)
    else earlier.add(record)
  }
  for (const begin of earlier) {
    const child = begin.kind === 'begin' ? childOf(source, begin) : undefined
    if (child === undefined || earlier.has(child)) continue
    if (undone.has(child)) throw undoneError(job.id, child)
    if (!canKeep(source, child) || child.child?.id !== history.resultOf(begin))
      throw handleError(child)
    handles.add(child)
  }
  return source
}

/**
 * Decides from the journal alone. A call that was made before the cut ended does not depend on it. A later one does, unless
 * something else has ended beside the cut. Then only the code can tell, so finished later calls are reported as `repeated`,
 * and the fork is refused.
 */
function inferBranches(source: ForkSource): Branches {
  const { history, cut, later, earlier, before } = source
  const cutTurn = turnOf(history, cut)
  const endAt = history.completions.find(({ record }) => record === cut)?.at ?? Infinity
  const endMs = endAt === Infinity ? endAt : (history.read(endAt) as { atMs: number }).atMs
  // Release 0.4 stored no turns, and a short step only when it ended.
  const isTimed = ({ turn, kind }: CallRecord): boolean => turn === undefined && kind === 'step'
  const concurrent = new Set(
    [...later].filter(
      (one) => turnOf(history, one) < endAt || (isTimed(one) && one.startedAtMs < endMs),
    ),
  )
  const mayBeConcurrent = (one: CallRecord): boolean =>
    concurrent.has(one) || (isTimed(one) && !one.hasUndo && one.startedAtMs === endMs)
  const endedBesideCut = (one: CallRecord): boolean =>
    (one.endAt ?? 0) > cutTurn || (isTimed(cut) && (one.endedAtMs ?? 0) > cut.startedAtMs)
  const hasBranches =
    [...earlier].some(endedBesideCut) ||
    [...later].some((one) => one.end && one.end !== 'cancelled' && mayBeConcurrent(one))

  // Finished work is kept. So is any other result that the function needs to get as far as that work, which is up to `neededTo`.
  const ended = [...concurrent].filter(({ end }) => end !== undefined && end !== 'cancelled')
  ended.sort((a, b) => (a.endAt as number) - (b.endAt as number))
  const madeIn = (one: CallRecord): number => Math.min(turnOf(history, one), endAt - 1)
  const neededTo = ended.reduce(
    (to, one) => (isFinished(source, one) ? Math.max(to, madeIn(one)) : to),
    cutTurn,
  )
  const isKept = (one: CallRecord): boolean => {
    const work = (one.kind === 'begin' && childOf(source, one)) || one
    const isNeeded =
      (work.kind === 'child' && work.firstAt <= neededTo) || (work.endAt as number) <= neededTo
    return canKeep(source, one) && (isFinished(source, work) || source.handles.has(one) || isNeeded)
  }
  // What was made after a result that the fork lacks may have followed from it.
  const gapAt = ended.find((one) => !isKept(one))?.endAt ?? Infinity
  const copy = new ForkCopy(source)
  // A turn is the position of a result, so it changes when that result is copied. This maps the old positions to the new.
  const turns = new Map<number | undefined, number>()
  const toCall = (record: CallRecord): ForkCall => {
    const turn = madeIn(record)
    return { record, key: record.key, turn: turns.get(turn) ?? Math.min(turn, before.length - 1) }
  }
  const values = groupBy(
    [...history.values.values()].filter(
      ({ firstAt, key }) => firstAt >= before.length && !key.startsWith(cleanupPrefix),
    ),
    (value) => `${Math.max(turnOf(history, value), before.length - 1)}`,
  )
  function copyValues(at: number): void {
    for (const { key, value, turn = at } of values.get(`${at}`) ?? [])
      copy.append({ entry: { type: 'value', key, value, turn: turns.get(turn) ?? turn } })
  }
  copyValues(before.length - 1)
  for (const record of ended.filter((one) => isKept(one) && madeIn(one) < gapAt)) {
    copy.keep(toCall(record))
    turns.set(record.endAt, copy.entries.length - 1)
    if ((record.endAt as number) < Math.min(endAt, gapAt)) copyValues(record.endAt as number)
  }
  for (const record of [cut, ...later]) {
    const isMade = record === cut || (concurrent.has(record) && madeIn(record) < gapAt)
    // An unfinished child is listed to be checked for finished steps.
    if (isMade || (hasBranches && record.kind === 'child')) copy.calls.set(record, toCall(record))
  }
  const repeated = [...later].filter((one) => hasBranches && getsNewId(source, copy, one))
  return { copy, repeated }
}

const getsNewId = (source: ForkSource, { kept, calls }: ForkCopy, record: CallRecord): boolean =>
  !kept.has(record) &&
  (isFinished(source, record) || (isInDoubt(source, record) && !calls.has(record)))
