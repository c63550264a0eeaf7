/**
 * Checks an operator's `skip` of the stored calls that a changed function has not reached. If the function only makes them later,
 * as after an added or moved step, the skip would drop their compensations, and the run could not go on.
 *
 * A second replay looks ahead. It runs no step, and gets `undefined` for each call without a stored result.
 */
import { type ReplayedRun, startReplay } from './definition.ts'
import type { Call } from './replay/call.ts'
import { describeCall } from './replay/difference.ts'
import type { ParkedEntry } from './replay/entries.ts'
import { History } from './replay/history.ts'
import type { Replay } from './replay/replay.ts'

/** It also ends a loop that waits for a certain result. */
const newCallsMax = 1_000
const refusedText = '. skip() was refused, because '

/** @returns how to park the run again, if the skip must not take effect. */
export async function checkSkip(
  run: ReplayedRun,
  history: History,
): Promise<Omit<ParkedEntry, 'type' | 'atMs' | 'seen'> | undefined> {
  const skip = history.uncheckedSkip
  if (skip === undefined) return undefined
  const before = new History(run.about.id, run.client.values)
  for (const stored of history.stored.slice(0, skip.at)) before.append(stored)
  const probe = await startReplay(run, before)
  const { type: _, atMs: __, seen: ___, ...parking } = skip.parked
  // A run that release 0.3 began accepts its calls in any order, unless it has stopped.
  const isOrdered = probe.isStrict || history.stop !== undefined
  const key = isOrdered ? await findPostponedCall(probe, parking.keys) : undefined
  if (key === undefined) {
    history.uncheckedSkip = undefined
    return undefined
  }
  const [difference] = parking.reason.split(refusedText)
  const reason = `${difference}${refusedText}the function makes ${describeCall(key)} later. If that is a new call, give it another name`
  return { ...parking, reason, refusesSkip: true }
}

async function findPostponedCall(
  probe: Replay,
  missingKeys: readonly string[],
): Promise<string | undefined> {
  const { history, pending, matcher } = probe
  const endAt = ({ key }: Call): number => history.records.get(key)?.endAt ?? history.length
  let missing = missingKeys.flatMap((key) => history.records.get(key) ?? [])
  await probe.catchUp()
  if (probe.halted !== undefined || probe.end !== undefined) return undefined
  missing = missing.filter(({ key }) => !probe.calls.has(key))
  for (let newCalls = 0; newCalls < newCallsMax && missing.length > 0 && pending.size > 0;) {
    const call = [...pending].reduce((first, other) =>
      endAt(other) < endAt(first) ? other : first,
    )
    const record = history.records.get(call.key)
    if (record?.endAt === undefined) newCalls += 1
    call.state = 'settled'
    pending.delete(call)
    matcher.turn = Math.max(matcher.turn, endAt(call))
    await probe.turns.run(1, () => call.resolve(record && history.resultOf(record)))
    const isMade = (key: string): boolean =>
      probe.calls.has(key) || probe.halted?.keys.includes(key) === true
    const late = missing.find(
      ({ key, firstAt, isPureWait }) => isMade(key) && !isPureWait && firstAt < matcher.turn,
    )
    if (late !== undefined || probe.halted !== undefined) return late?.key
    missing = missing.filter(({ key }) => !isMade(key))
  }
  return undefined
}
