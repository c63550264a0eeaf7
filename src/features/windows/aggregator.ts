/**
 * The loop of the process that holds an aggregation's lease. It reads events, closes windows, commits its state and
 * then sends the outputs. The steps run in sequence, so a slow store applies backpressure to reading.
 *
 * Outputs are sent exactly once. They are committed with the state, together with the end positions of their logs.
 * After a crash, the next holder reads the logs from those positions, and sends only the outputs that it does not find
 * there.
 */

import { LeaseLostError } from '../../core/errors/errors.ts'
import { requireLength } from '../../core/options/arguments.ts'
import { exponentialMs } from '../../core/runtime/backoff.ts'
import { sleep } from '../../core/runtime/sleep.ts'
import { stringifyValue } from '../../core/values/json/text.ts'
import { createIntake, type IntakeStores, type Round } from './intake.ts'
import { findUnsent, readLogEnds, rewindLogEnds, sendOutputs } from './outputs.ts'
import { RetentionHold } from './retention-hold.ts'
import { type Definition, requireSameDefinition, type State, translatePositions } from './state.ts'
import { claimState } from './storage/segments.ts'
import { publishWatermark } from './upstream.ts'
import { firstStartMs, gridOf } from './window.ts'

export interface LeaderContext {
  readonly signal: AbortSignal
  isHeld(): boolean
  /** Called when everything that was read has been stored. */
  onProgress(): Promise<void>
  /** Reports a call that gets no answer. */
  watch<Result>(call: Promise<Result>): Promise<Result>
  onRestored(state: State): void
}

const pollBackoff = { baseMs: 20, capMs: 1_000 }
/** Without outputs, a commit only shortens the replay after a crash, and lets followers move on. */
const commitEveryMs = 5_000
const outputEveryMs = 100
const publishEveryMs = 1_000
/** The pause after a commit, as a multiple of the time it took: many changes are stored less often. */
const pauseFactor = 4
/** This many pending outputs force a commit. */
const outputsMax = 10_000
const noRound: Round = { count: 0, hasMore: false, hasChanged: false }

async function openStores({ node, source, logs }: Definition): Promise<IntakeStores> {
  const store = await source.log.open()
  const declared = new Map<string, number>()
  for (const log of [source.log, ...Object.values(logs)]) {
    await log.open()
    declared.set(log.name, (await store.declare(log.name, {})).partitions)
  }
  return {
    logs: store,
    records: await node.port('records'),
    countPartitions: async (log) => store.countPartitions?.(log) ?? (declared.get(log) as number),
  }
}

export async function aggregate(definition: Definition, leader: LeaderContext): Promise<void> {
  await requireSameDefinition(definition)
  const stores = await openStores(definition)
  const hold = new RetentionHold(definition, stores.logs, leader.signal)
  try {
    await runLoop(definition, leader, stores, hold)
  } finally {
    const left = hold.leave()
    // A failure is reported at once, but a stop waits for the last positions to reach the group.
    if (leader.signal.aborted) await left
  }
}

async function runLoop(
  definition: Definition,
  leader: LeaderContext,
  stores: IntakeStores,
  hold: RetentionHold,
): Promise<void> {
  const { node, name, source } = definition
  const { clock, timers, random } = node.runtime
  const { logs, records } = stores
  const store = await claimState(records, name, random.id('aggregation'), definition)
  const { state } = store
  await translatePositions(logs, source.log.name, state)
  const { windows, time } = state
  leader.onRestored(state)
  hold.advance(state)
  const grid = gridOf(definition.window)
  /** It changes when the watermark passes the end of a possible window. */
  const openFromMs = (): number => firstStartMs(grid, windows.time.closedMs)
  /**
   * A commit is needed, because the stored state lacks events, still lists outputs that were sent, or is in the format
   * of 0.5.
   */
  let isStale = state.outputs.length > 0 || store.isImported
  /** The last commit. */
  let last = { atMs: clock.monotonicMs(), tookMs: 0, totals: { ...state.totals } }
  /** The value of `openFromMs` in the last commit. */
  let committedMs = openFromMs()
  let published = { atMs: -Infinity, openFromMs: Number.NaN }

  async function save(): Promise<void> {
    await store.commit()
    hold.advance(state)
  }

  async function prepareCommit(): Promise<void> {
    state.ends = await leader.watch(readLogEnds(logs, stores.countPartitions, state.outputs))
  }

  /** @returns `false` if a shutdown has interrupted it. The next holder sends the rest. */
  async function send(): Promise<boolean> {
    const isSent = await sendOutputs(logs, state.outputs, leader.isHeld)
    if (isSent) state.outputs = []
    else if (!leader.signal.aborted)
      throw new LeaseLostError('the lease has ended; the next holder sends the results')
    return isSent
  }

  async function commit(): Promise<void> {
    await prepareCommit()
    const startMs = clock.monotonicMs()
    await save()
    report(definition, state, last.totals)
    const atMs = clock.monotonicMs()
    last = { atMs, tookMs: Math.min(atMs - startMs, commitEveryMs), totals: { ...state.totals } }
    committedMs = openFromMs()
    isStale = state.outputs.length > 0
  }

  /** Followers may only learn of a watermark whose results are committed and sent. */
  async function publish(): Promise<void> {
    const atMs = clock.monotonicMs()
    if (committedMs !== openFromMs() || committedMs === published.openFromMs) return
    if (atMs - published.atMs < publishEveryMs) return
    await leader.watch(publishWatermark(records, definition, state))
    published = { atMs, openFromMs: committedMs }
  }

  const rewoundEnds = await rewindLogEnds(logs, name, state.ends)
  if (rewoundEnds !== undefined) {
    // The next holder must look for the outputs where they are sent now.
    state.ends = rewoundEnds
    await save()
  }
  // First the outputs that the previous holder has committed and may not have sent.
  state.outputs = await findUnsent(logs, state.ends, state.outputs)
  if (!(await send())) return save()
  await publish()
  const readRound = await createIntake(definition, stores, state)
  for (let emptyRounds = 0; leader.isHeld();) {
    // A leap of the watermark is closed in steps, and no event is read until it has been.
    const isClosing = windows.time.closedMs < time.watermarkMs
    const { count, hasMore, hasChanged } = isClosing ? noRound : await leader.watch(readRound())
    closeWindows(definition, state)
    isStale ||= hasChanged || committedMs !== openFromMs()
    if (!isStale) await leader.onProgress()
    const waitedMs = clock.monotonicMs() - last.atMs - pauseFactor * last.tookMs
    const { length } = state.outputs
    const isDue = length > 0 ? waitedMs >= outputEveryMs : isStale && waitedMs >= commitEveryMs
    if (isDue || length >= outputsMax) {
      await commit()
      if (!(await send())) return save()
      await leader.onProgress()
    }
    await publish()
    emptyRounds = count > 0 ? 0 : emptyRounds + 1
    // Some stores answer at once, and would hold up the event loop.
    if (hasMore || length >= outputsMax) await new Promise<void>(timers.defer)
    else
      await sleep(timers, exponentialMs(pollBackoff, emptyRounds + 1), {
        signal: leader.signal,
        background: true,
      }).catch(() => {})
  }
  if (!leader.signal.aborted) return
  // A stop keeps the work since the last commit. The next holder sends its outputs.
  await prepareCommit()
  await save()
  report(definition, state, last.totals)
}

function closeWindows(
  { name, logs, accumulator }: Definition,
  { windows, time, outputs, totals }: State,
): void {
  const subject = `a result of the aggregation "${name}"`
  for (const [key, startMs, endMs, state] of windows.close(time.watermarkMs, outputsMax)) {
    const id = `${startMs}/${key}`
    const result = {
      key,
      start: new Date(startMs).toISOString(),
      end: new Date(endMs).toISOString(),
      value: accumulator.result(state),
    }
    const body = stringifyValue(subject, result) as string
    // Once committed, a result that no log accepts could not be corrected.
    requireLength(`the result ${id} as JSON`, body, 262_144)
    outputs.push([logs.results.name, { id, key: `/${key}`, body }])
    totals.results += 1
  }
}

/** Reports only what is committed, so a replay does not count twice. */
function report(
  { node, name, logs }: Definition,
  { totals, outputs }: State,
  before: State['totals'],
): void {
  const { observer } = node
  for (const outcome of ['counted', 'late', 'rejected'] as const) {
    const count = totals[outcome] - before[outcome]
    if (count > 0) observer.count('aggregationEvents', { aggregation: name, outcome }, count)
  }
  if (totals.late > before.late)
    observer.event('eventsCameLate', { aggregation: name, count: totals.late - before.late })
  const first = outputs.find(([log]) => log === logs.rejected.name)
  if (first === undefined) return
  const { id, reason } = JSON.parse(first[1].body)
  observer.event('eventsRejected', {
    aggregation: name,
    count: totals.rejected - before.rejected,
    id,
    reason,
  })
}
