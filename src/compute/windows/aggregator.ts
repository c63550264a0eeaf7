/**
 * The loop of the process that holds an aggregation's lease. It reads events, closes windows, commits a snapshot and then
 * sends the outputs. The steps run in sequence, so a slow store applies backpressure to reading.
 */
import { exponentialMs } from '../../runtime/backoff.ts'
import { sleep } from '../../runtime/sleep.ts'
import { backlogMin, createIntake } from './intake.ts'
import { findUnsent, readLogEnds, sendOutputs } from './outputs.ts'
import { claimSnapshots } from './snapshots.ts'
import {
  type Definition,
  requireSameDefinition,
  restoreState,
  type State,
  toSnapshotRows,
  translatePositions,
} from './state.ts'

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
/** Without outputs, a snapshot only shortens the replay after a crash. */
const snapshotEveryMs = 5_000
const outputEveryMs = 100
/** The pause after a snapshot, as a multiple of the time it took: a large state is stored less often. */
const pauseFactor = 4
/** This many pending outputs force a commit, unless even more windows are open. */
const outputsMax = 10_000

export async function aggregate(definition: Definition, leader: LeaderContext): Promise<void> {
  const { node, name, source, logs } = definition
  const { clock, timers, random } = node.runtime
  await requireSameDefinition(definition)
  const store = await source.log.open()
  const partitions = new Map<string, number>()
  for (const log of [source.log, ...Object.values(logs)]) {
    await log.open()
    partitions.set(log.name, (await store.declare(log.name, {})).partitions)
  }
  const snapshots = await claimSnapshots(await node.port('records'), name, random.id('aggregation'))
  const state = await restoreState(definition, snapshots, partitions.get(source.log.name) as number)
  await translatePositions(store, source.log.name, state)
  const { windows, time } = state
  leader.onRestored(state)
  /** The last snapshot lacks events, or has outputs that are sent. */
  let isStale = state.outputs.length > 0
  await sendOutputs(
    store,
    await findUnsent(store, state.ends, state.outputs.splice(0)),
    leader.isHeld,
  )
  const readRound = await createIntake(definition, store, state)
  let last = { atMs: clock.monotonicMs(), tookMs: 0, totals: { ...state.totals } }

  async function commit(): Promise<void> {
    state.ends = await leader.watch(readLogEnds(store, partitions, state.outputs))
    const startMs = clock.monotonicMs()
    await snapshots.commit(toSnapshotRows(state))
    report(definition, state, last.totals)
    const atMs = clock.monotonicMs()
    last = { atMs, tookMs: Math.min(atMs - startMs, snapshotEveryMs), totals: { ...state.totals } }
    isStale = state.outputs.length > 0
    await sendOutputs(store, state.outputs.splice(0), leader.isHeld)
    await leader.onProgress()
  }

  for (let emptyRounds = 0, sinceClose = 0; leader.isHeld(); ) {
    const count = await leader.watch(readRound())
    isStale ||= count > 0
    if (!isStale) await leader.onProgress()
    sinceClose += count
    const waitedMs = clock.monotonicMs() - last.atMs - pauseFactor * last.tookMs
    // Closing visits every key, so wait until enough events amortize it, or `windowsMax` is near.
    const shouldClose =
      waitedMs >= outputEveryMs ||
      sinceClose * 4 >= windows.size() ||
      windows.size() * 2 > definition.windowsMax
    if (shouldClose && windows.earliestEndMs() <= time.watermarkMs) {
      closeWindows(definition, state)
      sinceClose = 0
    }
    const { length } = state.outputs
    const isDue = length > 0 ? waitedMs >= outputEveryMs : isStale && waitedMs >= snapshotEveryMs
    if (isDue || length >= Math.max(outputsMax, windows.size())) await commit()
    emptyRounds = count > 0 ? 0 : emptyRounds + 1
    // Some stores answer at once, and would hold up the event loop.
    if (count >= backlogMin) await new Promise<void>(timers.defer)
    else
      await sleep(timers, exponentialMs(pollBackoff, emptyRounds + 1), {
        signal: leader.signal,
        background: true,
      }).catch(() => {})
  }
  // A stop keeps the work since the last snapshot. The next holder sends what this one has not.
  if (leader.signal.aborted) await commit()
}

function closeWindows({ logs }: Definition, { windows, time, outputs, totals }: State): void {
  for (const [key, startMs, endMs, value] of windows.close(time.watermarkMs)) {
    const body = JSON.stringify({ key, start: new Date(startMs), end: new Date(endMs), value })
    outputs.push([logs.results.name, { id: `${startMs}/${key}`, key: `/${key}`, body }])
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
