/**
 * Finds the steps that ran in `finally` or in a `catch` that rethrew, and so run again after a repair. A loop that goes on after
 * an error and throws it at the end leaves the same journal. So this replays the failure, and compares call stacks: only a loop
 * returns to the place that made the failed call.
 */
import { type ReplayedRun, startReplay } from '../definition.ts'
import { type Entry, parseCallKey } from '../replay/entries.ts'
import type { History } from '../replay/history.ts'
import type { Repair } from '../replay/repairs.ts'
import { copyHistory } from '../replay-stored.ts'
import { captureFrames, type Frame } from './call-stacks.ts'
import { isAfter, isRepeatable } from './resume-plan.ts'

/** Whether the function that was resumed for the later call is where it was for the failed one, and has the same callers. */
function isSamePlace(failed: readonly Frame[], later: readonly Frame[]): boolean {
  const [resumed, ...callers] = later.slice(later.findLastIndex(({ isAsync }) => !isAsync))
  const depth = failed.findIndex(({ place }) => place === resumed?.place)
  // A running caller is at its call and a suspended one at its `await`, so only the latter can be compared.
  return (
    depth >= 0 &&
    callers.every(({ place }, at) => {
      const caller = failed[depth + 1 + at]
      return !caller?.isAsync || caller.place === place
    })
  )
}

export async function findFinallySteps(
  run: ReplayedRun,
  history: History,
  failed: Repair,
): Promise<Entry> {
  const before = copyHistory(run.client, run.about.id, history, failed.at)
  const failedAt = before.records.get(failed.key)?.endAt ?? Infinity
  const returning = new Set<string>()
  let failedFrames: readonly Frame[] | undefined
  function onCall(key: string): void {
    if (key === failed.key) failedFrames = captureFrames()
    else if (failedFrames) void compare(key, failedFrames, captureFrames())
  }
  async function compare(
    key: string,
    first: readonly Frame[],
    later: readonly Frame[],
  ): Promise<void> {
    // The frames below a bare microtask belong to the event loop or the simulator.
    await undefined
    const base = new Set(captureFrames().map(({ place }) => place))
    const own = (frames: readonly Frame[]) => frames.filter(({ place }) => !base.has(place))
    if (isSamePlace(own(first), own(later))) returning.add(key)
  }
  const replay = await startReplay({ ...run, onCall }, before)
  await replay.catchUp()
  const { name } = parseCallKey(failed.key)
  // Another branch may run the same code, so only the calls that follow from the failure count. After a join, all do.
  const turns = new Set<number | undefined>([failedAt])
  const hasOwnTurn = [...replay.calls.values()].some(({ turn }) => turn === failedAt)
  let isLoop = false
  for (const call of replay.calls.values()) {
    if (hasOwnTurn ? !turns.has(call.turn) : call.turn < failedAt) continue
    turns.add(before.records.get(call.key)?.endAt)
    isLoop ||= returning.has(call.key) || call.name === name
  }
  const steps = [...before.records.values()].filter(
    (one) =>
      isAfter(one, failedAt) &&
      isRepeatable(one) &&
      history.records.get(one.key)?.endAt === one.endAt,
  )
  const readings = [...before.values.values()].filter(
    ({ key, firstAt }) => firstAt > failedAt && key.startsWith('now:'),
  )
  const keys = isLoop ? [] : [...steps, ...readings].map(({ key }) => key)
  return { type: 'repeatable', keys, unwoundAt: failed.at }
}
