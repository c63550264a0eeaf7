/**
 * The part of a move that changes data: marks both sides, copies, compares, and opens the target.
 *
 * A mark is one value in each store, with a state for each port. Nodes refuse a port unless it is unmarked, `open` or `arrived`.
 * The marks change in this order, so that no crash leaves a port usable on both sides:
 *
 *   source    target
 *   leaving                no node starts on the source, and a second check finds any that has just started
 *   leaving   arriving     the data is copied and compared, with a checkpoint in the target's mark
 *   leaving   arrived      nodes may start on the target
 *   left      arrived
 *
 * `claim` writes the target's mark, and keeps a second command out. Call `claim.confirm` before each write to the target.
 */

import { errorMessage } from '../../core/errors/describe-error.ts'
import {
  ConfigurationError,
  CorruptDataError,
  InvalidArgumentError,
  OutcomeUnknownError,
  StoreBusyError,
} from '../../core/errors/errors.ts'
import { isRecordPort, placementSpace } from '../../core/ports/record-ports.ts'
import {
  type MovablePort,
  type MoveMark,
  markOf,
  type PortMark,
  parseMark,
} from '../../core/ports/transfer/move-mark.ts'
import { type CollectionKind, numbersPerMs } from '../../core/ports/transfer/transfer.ts'
import { sleep } from '../../core/runtime/sleep.ts'
import { waitUntilMarkIsSeen } from './checks.ts'
import type { Claim } from './claim.ts'
import { compareAll, type KindSummary } from './compare.ts'
import type { Move, MoveOptions } from './context.ts'
import { copyAdditions, copyAll } from './copy.ts'
import { copyMarkers } from './markers.ts'
import type { Plan } from './plan.ts'
import { copyRates, hasOldRates, hasRates } from './rates.ts'
import { refillOldIndexes } from './read-models.ts'
import { mergeSharedSpaces } from './record-ports.ts'
import { compareIndexes, copyIndexes, listCopiedIndexes } from './search-indexes.ts'
import type { Checkpoint, TargetMark } from './store.ts'
import {
  clearHistories,
  compareTables,
  copyTables,
  databasesOf,
  listHistories,
} from './tables/tables.ts'
import { copyStepRecords } from './transactional-work.ts'

/** If the target's clock is behind by at most this, the move waits for it, so that versions and fencing tokens need no offset. */
const waitMsMax = 2_000n

/** Whether the target's caches and search indexes may be from an earlier use, and have missed every change since. */
export const revivesTarget = ({ ports, replace = false }: MoveOptions): boolean =>
  ports === undefined || replace

const holdsRecords = (port: MovablePort): boolean => port === 'records' || isRecordPort(port)

export const sameStoreError = (): Error =>
  new InvalidArgumentError('the source and the target are the same store; expected two')

export async function run(
  move: Move,
  plan: Plan,
  claim: Claim,
  sourceText: string | undefined,
  checkSourceAgain: () => Promise<unknown>,
  keptIndexes: readonly string[],
): Promise<readonly KindSummary[]> {
  const { id, ports, source } = move
  const before = claim.mark().run
  await claim.update((mark) => ({
    ...mark,
    run: plan.step === 'continue' ? before : { id, ports },
  }))
  if (plan.step === 'begin') {
    const abandon = () => claim.update((mark) => ({ ...mark, run: before }))
    await closeSource(move, sourceText, checkSourceAgain, abandon)
  }
  try {
    if (claim.mark().run?.checkpoint === undefined) {
      const { runtime, markValidMs: validMs = source.markValidMs ?? 0 } = move.options
      await waitUntilMarkIsSeen(runtime, source, { validMs, waiting: move.progress })
      await markTarget(move, claim, keptIndexes)
    }
    return await transfer(move, claim)
  } catch (cause) {
    throw new OutcomeUnknownError(
      `${errorMessage(cause)}. The move is unfinished, and no node starts on either side: run the same command again, ` +
        'or go back to the source with --unlock',
      { cause },
    )
  }
}

/**
 * Marks the source as `leaving`, unless its mark has changed since it was read, or a process has started on it.
 * @param abandon removes the move from the target's mark.
 */
async function closeSource(
  move: Move,
  sourceText: string | undefined,
  checkSourceAgain: () => Promise<unknown>,
  abandon: () => Promise<void>,
): Promise<void> {
  const { id, source, target } = move
  const unmarked = parseMark(sourceText)
  const marked = JSON.stringify(withPorts(unmarked, move, 'leaving', target.place))
  const isMarked = await source.swapMark(sourceText, marked)
  if (!isMarked) {
    // If the source shows what was just written to the target, two addresses name one store.
    const isSame = (parseMark(await source.readMark()) as TargetMark).run?.id === id
    await abandon()
    if (isSame) throw sameStoreError()
    throw new StoreBusyError(`another "holdfast move" has just begun on ${source.title}`)
  }
  // A process that started since the first check has not read the mark.
  await checkSourceAgain().catch(async (error: unknown) => {
    await source.swapMark(marked, JSON.stringify(unmarked))
    await abandon()
    throw error
  })
}

function withPorts<Mark extends MoveMark>(
  mark: Mark,
  { ports, id }: Move,
  state: PortMark['state'],
  peer: string,
  more: (port: MovablePort) => Partial<PortMark> = () => ({}),
): Mark {
  const marked = ports.map((port) => [
    port,
    { ...markOf(mark, port), state, id, peer, ...more(port) },
  ])
  return { ...mark, ports: { ...mark.ports, ...Object.fromEntries(marked) } }
}

/** @throws {ConfigurationError} the source was unlocked meanwhile. */
export async function markSource(move: Move, state: 'leaving' | 'left'): Promise<void> {
  const { source, target, ports, id } = move
  const text = await source.readMark()
  const mark = parseMark(text)
  const isOurs = ports.every(
    (port) => mark.ports[port]?.id === id && mark.ports[port].state !== 'open',
  )
  const next = JSON.stringify(withPorts(mark, move, state, target.place))
  const isMarked = isOurs && (next === text || (await source.swapMark(text, next)))
  if (isMarked) return
  throw new ConfigurationError(`${source.title} was unlocked during the move`)
}

/**
 * Marks the target as `arriving`, with the first checkpoint.
 *
 * No node can start on the source any more, so its versions and fencing tokens are final. Those of the target come from its
 * clock, and must be higher. If that clock is far behind, the `gap` becomes an offset that nodes add to every number.
 */
async function markTarget(move: Move, claim: Claim, keptIndexes: readonly string[]): Promise<void> {
  const { source, target, options } = move
  const sourceMark = parseMark(await source.readMark())
  const larger = (one: bigint, other: bigint): bigint => (one > other ? one : other)
  const highest = larger(
    await source.highestNumber(),
    BigInt((await source.nowMs()) + 1) * numbersPerMs,
  )
  const behind = highest - BigInt(await target.nowMs()) * numbersPerMs
  const gap = behind > waitMsMax * numbersPerMs ? behind : 0n
  const checkpoint = {
    highest: String(highest),
    gap: String(gap),
    keptIndexes,
    mustClear: options.replace ?? false,
    mustClearRates: hasOldRates(claim.mark().ports.rates, options.replace ?? false),
  }
  const keepsRates =
    move.ports.includes('rates') && !checkpoint.mustClearRates && !(await hasRates(source))
  const arriving: PortMark = { state: 'arriving', id: move.id, peer: source.place }
  const incomplete = {
    ...((await listHistories(move)).length > 0 && { database: arriving }),
    ...((await listCopiedIndexes(move, keptIndexes)).length > 0 && { search: arriving }),
  }
  await claim.update((mark) => {
    const marked = withPorts(mark, move, 'arriving', source.place, (port) => {
      const {
        offset: inherited = '0',
        additionsUntilMs,
        earlierEngines = [],
      } = markOf(sourceMark, port) ?? {}
      const offset = larger(BigInt(inherited) + gap, BigInt(markOf(mark, port)?.offset ?? 0))
      const hasNumbers = holdsRecords(port) || port === 'leases' || port === 'registry'
      return {
        offset: hasNumbers && offset > 0n ? String(offset) : undefined,
        additionsUntilMs,
        isUntouched: (port === 'rates' && keepsRates) || undefined,
        earlierEngines: [...new Set([...earlierEngines, source.driver.name])],
      }
    })
    return {
      ...marked,
      ports: { ...marked.ports, ...incomplete },
      run: { id: move.id, ports: move.ports, checkpoint },
    }
  })
}

/** Copies and compares. The collections and search indexes continue at their checkpoints, and all else is safe to repeat. */
async function transfer(move: Move, claim: Claim): Promise<readonly KindSummary[]> {
  const { target, kinds, progress, options } = move
  const checkpoint = claim.mark().run?.checkpoint as Checkpoint
  const save = (change: Partial<Checkpoint>): Promise<void> =>
    claim.update(({ run, ...mark }) => ({
      ...mark,
      run: run && { ...run, checkpoint: { ...(run.checkpoint as Checkpoint), ...change } },
    }))
  function createCounter(verb: string) {
    let total = 0
    return (kind: CollectionKind, name: string, count: number): void => {
      total += count
      progress(`${verb} ${total.toLocaleString('en-US')} items, now at ${kind} "${name}"`)
    }
  }

  if (checkpoint.mustClear) {
    progress('deleting the old data of the target')
    for (const kind of kinds) await claim.confirm().then(() => target.clear(kind))
    await clearHistories(move, claim.confirm)
    await save({ mustClear: false })
  }
  const gap = BigInt(checkpoint.gap)
  await copyAll(move, {
    from: checkpoint.position,
    gap,
    confirm: claim.confirm,
    save: (position) => save({ position }),
    onCopied: createCounter('copied'),
  })
  if (kinds.includes('jobs')) {
    await copyStepRecords(options.runtime, move, (workflow) => {
      progress(`copying the records of flow.transaction of "${workflow}"`)
      return claim.confirm()
    })
  }
  await copyMarkers(options.runtime, move, (table) => {
    progress(`copying ${table}`)
    return claim.confirm()
  })
  await copyTables(move, claim.confirm)
  const { keptIndexes: kept = [], searchPosition } = checkpoint
  await copyIndexes(
    move,
    { kept, position: searchPosition },
    { confirm: claim.confirm, save: (searchPosition) => save({ searchPosition }) },
  )
  if (kinds.includes('records')) await mergeSharedSpaces(move, claim.confirm)
  const additionsUntilMs = kinds.includes('records') ? await copyAdditions(move, claim.confirm) : 0
  let rates = 0
  if (move.ports.includes('rates')) {
    progress('copying rate limits')
    rates = await copyRates(move, checkpoint.mustClearRates ?? false, claim.confirm)
  }
  if (revivesTarget(options)) {
    await target.clearCache?.()
    await refillOldIndexes(move)
  }

  const comparisons = [
    await compareAll(move, createCounter('compared')),
    await compareTables(move),
    await compareIndexes(move, kept),
  ]
  const summaries = comparisons.flatMap((one) => one.summaries)
  const { difference } = comparisons.find((one) => one.difference !== undefined) ?? {}
  if (difference !== undefined) {
    await save({ mustClear: true, position: undefined, searchPosition: undefined })
    throw new CorruptDataError(
      `the two sides differ: ${difference}. A process may still be using one of them; the next attempt copies everything again`,
    )
  }
  await openTarget(move, claim, checkpoint, additionsUntilMs)
  return rates > 0 ? [...summaries, { kind: 'rates', names: rates, counts: {} }] : summaries
}

/** Lets nodes start on the target, once both sides are known to be equal. */
async function openTarget(
  move: Move,
  claim: Claim,
  { highest, gap }: Checkpoint,
  additionsUntilMs: number,
): Promise<void> {
  const { source, target, progress, options } = move
  const behindMs =
    Number((BigInt(highest) - BigInt(gap)) / numbersPerMs) + 1 - (await target.nowMs())
  if (behindMs > 0) {
    progress("waiting for the target's clock to pass the source's fencing tokens")
    await sleep(options.runtime.timers, behindMs)
  }
  for (const port of move.copiedPorts.filter(isRecordPort))
    await target.clearSpace(placementSpace(port))
  // This changes nothing, but throws if the source was unlocked during the copy and may be in use again.
  await markSource(move, 'leaving')
  const complete = databasesOf(move) && { database: undefined, search: undefined }
  await claim.update((mark) => ({
    ...withPorts(
      { ...mark, ports: { ...mark.ports, ...complete } },
      move,
      'arrived',
      source.place,
      (port) => {
        const untilMs = Math.max(additionsUntilMs, mark.ports[port]?.additionsUntilMs ?? 0)
        return holdsRecords(port) && untilMs > 0 ? { additionsUntilMs: untilMs } : {}
      },
    ),
    run: undefined,
  }))
  await markSource(move, 'left')
}
