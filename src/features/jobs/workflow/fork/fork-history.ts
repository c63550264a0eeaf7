/**
 * Selects what a fork copies: the history before the chosen call (the cut), and the results of calls that do not depend on it.
 * 1. `toSource` sorts the original's calls into those that had ended at the cut (`earlier`) and the rest (`later`).
 * 2. `findBranches` finds the later calls that are independent of the cut. It replays the function if this process has fitting
 *    code (`fork-branches.ts`), and otherwise infers what it safely can from the journal (`inferred-branches.ts`).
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
import { type ForkedEntry, parseCallKey } from '../replay/entries.ts'
import { History } from '../replay/history.ts'
import { replayStored } from '../replay-stored.ts'
import type { ForkOptions } from '../types.ts'
import { type Branches, findFixedTimers, replayBranches } from './fork-branches.ts'
import {
  type CopiedEntry,
  canKeep,
  childOf,
  type ForkCopy,
  type ForkSource,
  hasResult,
  isFinished,
  isInDoubt,
  turnOf,
} from './fork-copy.ts'
import { isIncompleteFork } from './fork-origin.ts'
import { inferBranches } from './inferred-branches.ts'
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
  const { job, history, cut, earlier } = source
  const plan = await findBranches(source)
  const fatal = findFatalFailures(source)
  const concurrent = fatal.filter((failure) => wasMadeBeforeEnd(history, cut, failure))
  // A child whose handle the function already had cannot be begun again.
  const begun = new Set([...earlier].map((one) => one.kind === 'begin' && childOf(source, one)))
  for (const failures of [fatal, concurrent]) {
    const reopened = new Set(failures.filter((one) => !begun.has(one)))
    if (reopened.size === 0) continue
    const next = await findBranches(withReopened(source, reopened))
    if (isSafeToReopen(plan, next, failures)) return next
  }
  // A copied failure is acceptable only if it came before the cut, and the function goes on after it.
  const [failure] = plan.throws ? [...concurrent, ...fatal] : concurrent
  if (failure === undefined) return plan
  throw new InvalidArgumentError(
    `a fork of run "${job.id}" before ${describeCall(cut.key)} would keep the failure of ${describeCall(failure.key)}; resume the run, or fork before "${parseCallKey(failure.key).name}"`,
  )
}

/** The failures before the cut that have stopped or parked the original, or that came after its stop. */
function findFatalFailures({ history, earlier }: ForkSource): CallRecord[] {
  const failedKeys = new Set(failedKeysOf(history))
  const stopAt = history.stop?.at ?? Infinity
  return [...earlier].filter(
    ({ key, isUnsuccessful, endAt = 0 }) =>
      isUnsuccessful && (failedKeys.has(key) || endAt > stopAt),
  )
}

/** If so, `call` cannot have followed from the outcome of `other`. A call without a stored turn is also placed by its time. */
function wasMadeBeforeEnd(history: History, call: CallRecord, other: CallRecord): boolean {
  const { endAt = 0, endedAtMs = 0 } = other
  return turnOf(history, call) < endAt || (call.turn === undefined && call.startedAtMs < endedAtMs)
}

function withReopened(source: ForkSource, reopened: ReadonlySet<CallRecord>): ForkSource {
  const earlier = new Set([...source.earlier].filter((one) => !reopened.has(one)))
  return { ...source, reopened, earlier, later: new Set([...reopened, ...source.later]) }
}

/** @param next the plan that tries `failures` again, which `first` copies. */
function isSafeToReopen(first: ForkPlan, next: ForkPlan, failures: readonly CallRecord[]): boolean {
  const { history, cut, earlier } = next.source
  const losesWork = [...first.copy.kept].some(
    (one) => isFinished(first.source, one) && !next.copy.kept.has(one),
  )
  if (losesWork || next.throws || next.repeated.length > 0) return false
  if (next.hasCode) return true
  // Without a replay, the journal must show that neither the cut nor a copied call has followed from a failure.
  return [cut, ...earlier].every((call) =>
    failures.every((failure) => wasMadeBeforeEnd(history, call, failure)),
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
  for (let child = run; ;) {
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
  // The function had these handles at the cut, so the fork needs the ends of their children.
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
