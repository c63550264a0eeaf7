/**
 * Completes a repair. `Promise.all` throws only its first error, so a command cannot know which other failures the function
 * handles. If the replay throws one of those, the worker reopens that call too, instead of failing the run again.
 */
import { toJobError } from '../../core/values.ts'
import { encodeEntry, wallMs } from '../client/commands.ts'
import type { Entry } from '../replay/entries.ts'
import type { Replay } from '../replay/replay.ts'
import type { Activities } from '../worker/activities.ts'
import type { Journal } from '../worker/journal.ts'
import { type RunContext, retryWhileLeased, runDeadlineAtMs } from '../worker/run-context.ts'
import { findCauses, findFailedKeys } from './failed-calls.ts'
import { planChildren, skipIfRefused } from './resume.ts'
import { markFinallySteps } from './resume-plan.ts'

/** The calls to reopen, if the function has thrown a failure from before the repair. */
export function findUnrepairedKeys(replay: Replay): readonly string[] | undefined {
  const { history, end, calls, matcher } = replay
  const { repair, stop, parked, fork, records } = history
  if (end?.kind !== 'threw' || repair === undefined || stop || parked) return undefined
  if (repair.at < (fork?.at ?? -1)) return undefined
  if (matcher.turn > repair.at && findCauses(replay, end.error).length === 0) return undefined
  // An earlier failure may have led to the repaired call, such as a refund in `catch`, and then it must stand.
  const from = calls.get(repair.key)?.turn ?? Infinity
  const isUnrepaired = (key = ''): boolean => {
    const { endAt = Infinity } = records.get(key) ?? {}
    return endAt > from && endAt < repair.at
  }
  const keys = findFailedKeys(replay, end.error)
  return isUnrepaired(keys[0]) ? keys.filter(isUnrepaired) : undefined
}

/**
 * Reopening restarts the replay, so it waits for the running steps.
 * @returns `false` if the run has timed out meanwhile.
 */
export async function followUp(
  context: RunContext,
  replay: Replay,
  journal: Journal,
  activities: Activities,
  untilMs: number,
): Promise<boolean> {
  if (untilMs <= context.node.runtime.clock.wallMs()) {
    replay.history.repair = undefined
    return false
  }
  if (!journal.isCurrent) return true
  if (activities.busy.size > 0) await activities.waitForChange(untilMs)
  else {
    await retryWhileLeased(context, () => reopenUnrepaired(context, replay))
    await journal.read()
  }
  return true
}

/** Safe to repeat. If a child cannot continue, the repair is over. */
async function reopenUnrepaired(context: RunContext, replay: Replay): Promise<void> {
  const { client } = context
  const { id } = context.about
  const { history, isStrict, end } = replay
  const seen = history.length
  const keys = findUnrepairedKeys(replay)
  if (keys === undefined || end?.kind !== 'threw') return
  const children = await planChildren(client, id, history, keys).catch((error: unknown) =>
    skipIfRefused(client, id, error),
  )
  if (children) {
    const deadlineAtMs = runDeadlineAtMs(context, history)
    const atMs = wallMs(client)
    const entries: Entry[] = [
      ...markFinallySteps(history, keys, toJobError(end.error)),
      { type: 'resume', keys, undone: [], isStrict, deadlineAtMs, atMs, isFollowUp: true },
      ...children,
    ]
    const encoded = entries.map((entry) => encodeEntry(client, id, entry))
    if ((await client.write({ id, seen, entries: encoded })).outcome === 'applied') return
    if ((await client.journal(id, seen)).length > 0) return
  }
  history.repair = undefined
}
