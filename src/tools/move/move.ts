/**
 * Moves a namespace from one engine to another: checks, marks both sides so that no node starts, copies, compares, and opens the
 * target. Every step is safe to repeat, so the same call continues after a crash.
 *
 * `plan.ts` decides from the marks of both sides where a move stands, and `run.ts` describes those marks and changes them.
 */

import { type MovablePort, type MoveMark, parseMark } from '../../core/ports/transfer/move-mark.ts'
import {
  type Leftover,
  markerLeftovers,
  ratesLeftover,
  stepRecordsLeftover,
  tableLeftovers,
} from '../../core/ports/transfer/transfer.ts'
import {
  foreignLeftovers,
  requireEmptyTarget,
  requireOnlyOldCopy,
  requireSourceData,
  requireStopped,
  requireUnambiguousNames,
  requireValuesFit,
  unsupportedFeatures,
} from './checks.ts'
import { createClaim, waitForIdleMark } from './claim.ts'
import type { KindSummary } from './compare.ts'
import type { Move, MoveOptions } from './context.ts'
import { planMove, portsIn } from './plan.ts'
import { hasRates } from './rates.ts'
import { listIndexes, readModelLeftovers } from './read-models.ts'
import { findFollowers, withRecordsOf } from './record-ports.ts'
import { markSource, revivesTarget, run, sameStoreError } from './run.ts'
import { listMovedIndexes, planSearch } from './search-indexes.ts'
import { kindsOf, openStore, type Store, type TargetMark } from './store.ts'
import { databasesOf, hasHistories, leftInTables, requireFreeHistories } from './tables/tables.ts'
import { requireNothingUnsent } from './transactional-work.ts'

export interface MoveReport {
  readonly ports: readonly MovablePort[]
  /** Absent if an earlier call had copied and compared everything. */
  readonly summaries?: readonly KindSummary[] | undefined
  /** What the target had, and `replace` has deleted in this call. */
  readonly replaced: readonly string[]
  readonly leftovers: readonly Leftover[]
  /** The search indexes that the target has, and that were not copied. They lack what was written to another engine. */
  readonly oldIndexes: readonly string[]
  /** The ports that only the source offers. */
  readonly missingPorts: readonly string[]
  /** Features whose records were moved, but which do not support the target's engine. */
  readonly unsupported: readonly string[]
  /** The target's clock minus the source's. */
  readonly skewMs: number
}

/** @throws {OutcomeUnknownError} if the move has started and is unfinished. After any other error, no data has changed. */
export async function moveNamespace(options: MoveOptions): Promise<MoveReport> {
  const source = await openStore('the source', options.from, options)
  try {
    const target = await openStore('the target', options.to, options)
    return await moveBetween(source, target, options).finally(target.close)
  } finally {
    await source.close()
  }
}

async function moveBetween(
  source: Store,
  target: Store,
  options: MoveOptions,
): Promise<MoveReport> {
  const { runtime, namespace, replace = false, silenceMs = 3_000, progress = () => {} } = options
  if (source.identity === target.identity) throw sameStoreError()
  const targetText = await waitForIdleMark(runtime, target, silenceMs)
  const sourceText = await source.readMark()
  const marks = {
    sourceMark: parseMark(sourceText),
    targetMark: parseMark(targetText) as TargetMark,
  }
  const followers = await findFollowers(source, marks.sourceMark)
  const request = { namespace, ports: options.ports, followers, replace }
  const plan = planMove({ source, target, ...marks, ...request })
  const { ports } = plan
  const copiedPorts = ports.includes('records') ? [...ports, ...followers] : ports
  const id = 'id' in plan ? plan.id : runtime.random.id('move')
  const move: Move = {
    options,
    namespace,
    source: withRecordsOf(source, copiedPorts),
    target: withRecordsOf(target, copiedPorts),
    ports,
    copiedPorts,
    kinds: kindsOf(ports),
    id,
    progress,
  }
  let summaries: MoveReport['summaries']
  let replaced: MoveReport['replaced'] = []
  let kept = marks.targetMark.run?.checkpoint?.keptIndexes ?? []
  if (plan.step === 'finish') {
    await source.prepare([])
    await markSource(move, 'left')
  } else if (plan.step !== 'none') {
    // Once the copy has begun, the target holds the move's own data, so the checks for an empty target no longer apply.
    const hasBegun = plan.step === 'continue' && marks.targetMark.run?.checkpoint !== undefined
    if (!hasBegun) replaced = await checkData(move, marks.targetMark)
    const checkSourceAgain = await checkProcesses(move, hasBegun)
    if (!hasBegun) {
      const search = await planSearch(move, portsIn(marks.targetMark, 'left').length > 0)
      const indexes = search.replaced.map((name) => `the search index "${name}"`)
      replaced = [...replaced, ...(await requireFreeHistories(move)), ...indexes]
      kept = search.kept
    }
    const claim = createClaim(runtime, target, targetText)
    summaries = await run(move, plan, claim, sourceText, checkSourceAgain, kept).finally(
      claim.release,
    )
  }
  const outcome = { summaries, replaced, kept, sourceMark: marks.sourceMark }
  if (plan.step === 'none' && databasesOf(move)) await source.prepare([])
  return buildReport(move, outcome)
}

interface MoveOutcome extends Pick<MoveReport, 'summaries' | 'replaced'> {
  /** The search indexes in which the target is ahead. */
  readonly kept: readonly string[]
  /** As it was before this call. */
  readonly sourceMark: MoveMark
}

async function buildReport(move: Move, outcome: MoveOutcome): Promise<MoveReport> {
  const { namespace, source, target, ports, options } = move
  const { summaries, replaced, kept, sourceMark } = outcome
  const { offers } = target.driver
  const copied = [
    ...Object.values(markerLeftovers),
    ...(databasesOf(move) ? Object.values(tableLeftovers) : []),
    ports.includes('jobs') && stepRecordsLeftover,
  ]
  const moved = [...(await listMovedIndexes(move)).keys()]
  const oldIndexes = summaries && revivesTarget(options) ? await listIndexes(target, namespace) : []
  const haveRatesMoved = ports.includes('rates') || sourceMark.ports.rates?.state === 'left'
  const leftovers = (await source.leftovers()).filter(({ what }) => {
    if (what === ratesLeftover.what) return !haveRatesMoved
    return target.database === undefined || !copied.includes(what)
  })
  return {
    ports,
    summaries,
    replaced,
    leftovers: [
      ...leftovers,
      ...(summaries ? await leftInTables(move, kept) : []),
      ...(await readModelLeftovers(move, moved)),
      ...(await foreignLeftovers(move)),
    ],
    oldIndexes: oldIndexes.filter((name) => !moved.includes(name)),
    unsupported: await unsupportedFeatures(move),
    missingPorts: Object.keys(source.driver.offers).filter((port) => !Object.hasOwn(offers, port)),
    skewMs: await Promise.all([target.nowMs(), source.nowMs()]).then(([one, other]) => one - other),
  }
}

/** @returns what `replace` will delete. */
async function checkData(move: Move, targetMark: MoveMark): Promise<readonly string[]> {
  const { replace = false, ports } = move.options
  move.progress('checking both sides')
  const hasOtherData =
    (move.ports.includes('rates') && (await hasRates(move.source))) ||
    (await hasHistories(move)) ||
    (ports === undefined &&
      move.target.search &&
      (await listIndexes(move.source, move.namespace)).length > 0)
  if (!hasOtherData) await requireSourceData(move)
  const replaced = await requireEmptyTarget(move, replace)
  await requireUnambiguousNames(move)
  if (replace && ports === undefined) await requireOnlyOldCopy(move, targetMark)
  if (move.kinds.includes('records')) await requireValuesFit(move, 'records')
  return replaced
}

/** Also creates the tables. @returns a second check for running processes on the source. */
async function checkProcesses(move: Move, hasBegun: boolean): Promise<() => Promise<unknown>> {
  const { namespace, source, target, kinds, options, progress } = move
  const { runtime, watchMs = 15_000 } = options
  const watch = { namespace, watchMs, waiting: progress }
  const watched = hasBegun ? [source] : [source, target]
  const results = await Promise.allSettled(
    watched.map((store) => requireStopped(runtime, store, watch)),
  )
  const [sourceActivity, targetActivity] = results.map((result) => {
    if (result.status === 'rejected') throw result.reason
    return result.value
  })
  // It creates no tables of jobs in a source without jobs.
  const hasJobs =
    kinds.includes('jobs') && ((await source.collections.jobs?.names())?.length ?? 0) > 0
  await source.prepare(kinds.filter((kind) => kind !== 'jobs' || hasJobs))
  for (const kind of kinds) if (!hasBegun && kind !== 'records') await requireValuesFit(move, kind)
  if (!hasBegun && options.ports === undefined) await requireNothingUnsent(move, move.ports)
  await target.prepare(kinds)
  // The waits and migrations above leave a process time to start.
  if (!hasBegun) await requireStopped(runtime, target, watch, targetActivity)
  return () => requireStopped(runtime, source, watch, sourceActivity)
}
