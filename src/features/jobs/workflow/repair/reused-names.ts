/**
 * Keeps a repaired run from giving a call the stored result of another call with the same name.
 *
 *     try { await flow.step('ship', ship) } catch (error) { await flow.step('notify', apologize); throw error }
 *     await flow.step('notify', confirm)
 *
 * Calls are matched by name and number. If `ship` fails, `apologize` is stored as the first `notify`. After an operator has resumed
 * the run and `ship` succeeds, `confirm` is the first `notify`, and would be skipped as already done. The same happens to a later
 * iteration of a loop.
 *
 * So the history is replayed once up to each repair, with a trace of the call stacks, to learn which code made the calls that
 * followed the failure. Each new call is then compared with that trace. There are three outcomes:
 * - It is the same code, so the match stands.
 * - It is plainly other work. The record is `replaced`, and the call runs with a new id.
 * - It is unclear, or work would run twice. The run is parked with one of the reasons at the end of this file.
 */
import { encodeAccepted } from '../../core/values.ts'
import { type ReplayedRun, type ReplayHost, startReplay } from '../definition.ts'
import { CallRecord, type ValueRecord } from '../replay/call-record.ts'
import { type Difference, describeCall } from '../replay/difference.ts'
import { firstTurn, parseCallKey } from '../replay/entries.ts'
import type { CallSource } from '../replay/flow.ts'
import type { History } from '../replay/history.ts'
import { isPlainStep } from '../replay/repairs.ts'
import type { Replay } from '../replay/replay.ts'
import { copyHistory } from '../replay-stored.ts'
import { rulesOf } from '../rules.ts'
import { captureFrames, type Frame, isOtherPlace } from './call-stacks.ts'

/** A flow call of one replay, with what is needed to recognize it in another. */
interface TracedCall {
  readonly key: string
  /** With its kind. */
  readonly name: string
  readonly turn: number
  /** The key of the last result that the function had received. */
  readonly after: string
  /** How many writes were pending. */
  readonly writes: number
  readonly frames: readonly Frame[]
  /** A child's target and input, what the rules know of a step, or else the place of the call. */
  readonly work: string | undefined
}

/** A call that followed a failure, as the replay up to the repair made it. */
interface StoredCall extends TracedCall {
  /** The records that belong to it. `flow.begin` has two. */
  readonly keys: readonly string[]
  readonly isDetached: boolean
  /** The function had returned to the place of the failed call. */
  readonly isInLaterIteration: boolean
}

function nameOf(key: string): string {
  const { kind, name } = parseCallKey(key)
  return `${kind}:${name}`
}

const recordOf = (history: History, key: string): CallRecord | ValueRecord | undefined =>
  history.records.get(key) ?? history.values.get(key)

/** The position of the repair that has undone the failure which this call followed. */
const repairOf = (record: CallRecord | ValueRecord): number | undefined =>
  record.repairedAt ?? record.replacedAfter

function describeWork(run: ReplayedRun, { plan, input }: CallSource): string | undefined {
  const work = plan?.isSignal ? undefined : (plan?.transaction?.work ?? plan?.work)
  if (plan?.child === undefined) return work && rulesOf(run.meta).describeStep(work)
  try {
    return `${plan.child.target.client.subject} ${encodeAccepted('an input', input)}`
  } catch {
    return undefined // a replay does not check the input of a child that has ended
  }
}

/** Starts a replay that appends each of its flow calls to `trace`. */
async function startTracing(
  run: ReplayedRun,
  history: History,
  host?: ReplayHost,
): Promise<{ readonly replay: Replay; readonly trace: TracedCall[] }> {
  const trace: TracedCall[] = []
  let started: Replay | undefined
  function onCall(key: string, source: CallSource): void {
    const frames = captureFrames(source.method).filter(({ isScheduler }) => !isScheduler)
    trace.push({
      key,
      name: nameOf(key),
      turn: started?.matcher.turn ?? firstTurn,
      after: started?.lastDelivered ?? '',
      writes: started?.pendingWrites.length ?? 0,
      frames,
      // A `begin` call directly follows that of its child.
      work: source.plan?.childKey
        ? trace.at(-1)?.work
        : (describeWork(run, source) ?? frames[0]?.place),
    })
  }
  started = await startReplay({ ...run, onCall }, history, host)
  return { replay: started, trace }
}

/** Like `startReplay`. It replays the history once more for each repair whose failure was followed by calls. */
export async function startCheckedReplay(
  run: ReplayedRun,
  history: History,
  host: ReplayHost,
): Promise<{ readonly replay: Replay; readonly reusedNames?: ReusedNames }> {
  const followers = history.revision > 0 ? history.order.filter(repairOf) : []
  if (followers.length === 0) return { replay: await startReplay(run, history, host) }
  const names = new Set(followers.map(({ key }) => nameOf(key)))
  // With `skip`, an operator has accepted the match for that name.
  for (const { key } of followers) if (recordOf(history, key)?.skips) names.delete(nameOf(key))
  const stored = new Map<string, StoredCall>()
  const displaced: TracedCall[] = []
  for (const at of new Set(followers.map(repairOf))) {
    const before = copyHistory(run.client, run.about.id, history, at)
    const { replay, trace } = await startTracing(run, before)
    await replay.catchUp()
    const replaced = new Set(followers.flatMap((one) => (one.replacedAfter === at ? one.key : [])))
    displaced.push(...trace.filter(({ key, name }) => replaced.has(key) && names.has(name)))
    const followed = trace.filter(
      ({ key, name }) => names.has(name) && recordOf(history, key)?.repairedAt === at,
    )
    addStoredCalls(stored, followed, findRepairedCall(trace, before, history), replay)
  }
  const { replay, trace } = await startTracing(run, history, host)
  return { replay, reusedNames: new ReusedNames(replay, trace, stored, displaced) }
}

/** The failed call whose end a repair has changed. @param before the history up to that repair. */
function findRepairedCall(
  trace: readonly TracedCall[],
  before: History,
  history: History,
): TracedCall | undefined {
  return trace.find(({ key }) => {
    const record = before.records.get(key)
    return record?.isUnsuccessful && history.records.get(key)?.endAt !== record.endAt
  })
}

/** @param followed the calls that followed `failed` in `replay`, in their order. */
function addStoredCalls(
  stored: Map<string, StoredCall>,
  followed: readonly TracedCall[],
  failed: TracedCall | undefined,
  replay: Replay,
): void {
  let isInLaterIteration = false
  for (const call of followed) {
    isInLaterIteration ||= failed !== undefined && !isOtherPlace(call.frames, failed.frames)
    // `flow.begin` has a record for the handle and one for the child. Both must be replaced together.
    const workKey = replay.calls.get(call.key)?.plan.childKey ?? call.key
    const keys = [...new Set([workKey, call.key])]
    const isDetached = replay.calls.get(workKey)?.plan.child?.isDetached === true
    stored.set(call.key, { ...call, keys, isDetached, isInLaterIteration })
    const child = stored.get(workKey)
    if (child !== undefined) stored.set(workKey, { ...child, keys })
  }
}

export class ReusedNames {
  /** Set with a halt that needs no operator: the records to replace before the next replay. */
  replaced: readonly string[] | undefined
  readonly #replay: Replay
  /** The live trace of the replay. `check` empties it. */
  readonly #unchecked: TracedCall[]
  /** The calls that followed a failure, by key. */
  readonly #stored: ReadonlyMap<string, StoredCall>
  /** The calls whose records were replaced. The function may still reach one, as in `finally`. */
  readonly #displaced: readonly TracedCall[]
  /** The stored calls that the function has now made after another result. */
  readonly #moved: StoredCall[] = []
  /** The calls that the function has made in this replay, by key. */
  readonly #made = new Map<string, TracedCall>()
  /** The names whose numbers have shifted, because another branch has taken the record of a `catch`. */
  readonly #shifted = new Set<string>()

  constructor(
    replay: Replay,
    unchecked: TracedCall[],
    stored: ReadonlyMap<string, StoredCall>,
    displaced: readonly TracedCall[],
  ) {
    this.#replay = replay
    this.#unchecked = unchecked
    this.#stored = stored
    this.#displaced = displaced
  }

  /** Halts the replay at a wrong match. Call it after `catchUp`, before anything is stored or started. */
  check(): void {
    const replay = this.#replay
    const { history } = replay
    const calls = this.#unchecked.splice(0)
    if (history.stop !== undefined) {
      this.replaced = undefined
      return
    }
    const firstAt = ({ key }: TracedCall): number => recordOf(history, key)?.firstAt ?? -1
    // A match that later work has built on stays, whatever a deploy has moved since.
    const builtOnTo = calls.findLastIndex((call) => firstAt(call) > call.turn)
    for (const [index, call] of calls.entries()) {
      const stored = this.#stored.get(call.key)
      this.#remember(call, stored)
      if (index <= builtOnTo) continue
      const difference =
        this.#checkDisplaced(call, stored) ??
        (stored ? this.#checkMatch(call, stored, calls) : this.#checkNew(call))
      if (difference === undefined) continue
      // The next replay must take the same path, so the values before the call are stored.
      replay.pendingWrites = replay.pendingWrites
        .slice(0, call.writes)
        .filter((write) => 'entry' in write && write.entry.type === 'value')
      replay.end = undefined
      replay.halted = difference
      return
    }
  }

  /** Keeps `#made`, `#moved` and `#shifted` current. It sees every call, also one whose match is not checked. */
  #remember(call: TracedCall, stored: StoredCall | undefined): void {
    this.#made.set(call.key, call)
    if (stored === undefined || stored.after === call.after) return
    this.#moved.push(stored)
    const repairedAt = recordOf(this.#replay.history, call.key)?.repairedAt ?? firstTurn
    const isBeforeRepair = call.turn < repairedAt
    if (isBeforeRepair && isOtherPlace(call.frames, stored.frames)) this.#shifted.add(call.name)
  }

  /** The function has reached a call whose record was given to another, so its work would run a second time. */
  #checkDisplaced(call: TracedCall, stored: StoredCall | undefined): Difference | undefined {
    const hasOwnRecord = stored
      ? isSameCode(stored, call)
      : this.#replay.history.records.has(call.key)
    const own = hasOwnRecord ? undefined : this.#displaced.find((one) => isSameCode(one, call))
    return own && repeatedCall(own.key)
  }

  /** Judges a call whose key belongs to a call that followed the failure. @returns `undefined` if it may have that record. */
  #checkMatch(
    call: TracedCall,
    stored: StoredCall,
    calls: readonly TracedCall[],
  ): Difference | undefined {
    const { history } = this.#replay
    const { repairedAt = Infinity } = recordOf(history, call.key) ?? {}
    // A call from before the repair only replays what happened then.
    if (call.turn < repairedAt) return undefined
    if (this.#shifted.has(call.name)) return this.#refuse(stored)
    if (!isOtherPlace(call.frames, stored.frames))
      return this.#isEarlierIteration(call, stored) ? this.#refuse(stored) : undefined
    // Recursion, or a cleanup on both paths, reaches one call from two places.
    const isSameWork = call.work === stored.work
    const record = history.records.get(stored.keys[0] as string)
    if (isSameWork && (record === undefined || record.kind === 'child')) return undefined
    // If either piece of code also makes another call of this name, the numbers have only shifted, and new ids would repeat work.
    const isRepeat =
      [...this.#stored.values()].some((other) => isSameCode(other, call)) ||
      calls.some((other) => other.turn >= call.turn && isSameCode(other, stored))
    if (isRepeat) return record?.isWork ? reusedName(stored.key) : this.#refuse(stored)
    if (isSameWork && record && !record.isPureWait) return ambiguousCall(stored.key)
    const { child, end } = record ?? {}
    // The run must still be able to cancel an attached child, so its record is not replaced.
    const hasRunningChild = child !== undefined && end === undefined && !stored.isDetached
    if (!hasRunningChild) this.replaced = stored.keys
    return reusedName(stored.key)
  }

  /** The stored call followed a result that the function has yet to ask for, at the place where it has just got another. */
  #isEarlierIteration(call: TracedCall, { after }: StoredCall): boolean {
    const then = this.#stored.get(after)
    const now = this.#made.get(call.after)
    if (!then?.isInLaterIteration || now === undefined || this.#made.has(after)) return false
    if (this.#replay.history.records.get(now.key)?.repairedAt !== undefined) return false
    // After a failure, the loop may only have been retrying.
    const hasSucceeded = this.#replay.history.records.get(after)?.end === 'completed'
    return hasSucceeded && !isOtherPlace(then.frames, now.frames)
  }

  /** A call would run again if an earlier one has taken its record. */
  #checkNew(call: TracedCall): Difference | undefined {
    const own = this.#moved.find((one) => one.after === call.after && isSameCode(one, call))
    return own && this.#refuse(own)
  }

  /**
   * Parks the run for a record that goes to the wrong call, unless that is harmless: a step that runs again takes no result, and a time
   * or timer that has shifted repeats no work.
   */
  #refuse({ key }: StoredCall): Difference | undefined {
    const { history } = this.#replay
    const record = recordOf(history, key)
    if (record?.repairedAt === undefined) return undefined
    if (!(record instanceof CallRecord))
      return key.startsWith('uuid:') ? reusedName(key) : undefined
    const runsAgain = record.repeatsAfter && isPlainStep(history, record)
    return record.isPureWait || runsAgain ? undefined : reusedName(key)
  }
}

const isSameCode = (first: TracedCall, second: TracedCall): boolean =>
  first.name === second.name && !isOtherPlace(first.frames, second.frames)

/** Nothing shows whether two functions do the same. */
function ambiguousCall(key: string): Difference {
  const reason = `${describeCall(key)} ran after the failure, and the repaired run calls it from another place; if that is other work, retry(id) runs it with a new id, and if it is the same, skip(id) treats both as one call`
  return { ...reusedName(key), reason, replacesOnRetry: true }
}

function repeatedCall(key: string): Difference {
  const reason = `${describeCall(key)} ran after the failure and would repeat with a new id, because the repaired run has made another call of that name; do the remaining work by hand and force the run, or skip() to let it repeat. To prevent this, give the calls in catch and finally their own names`
  return { ...reusedName(key), reason }
}

function reusedName(key: string): Difference {
  const expected = `the ${describeCall(key)} that followed the failure`
  const got = 'another call of that name'
  const reason = `after the repair, the result of ${expected} would go to ${got}; do the remaining work by hand and force the run, or skip() to accept that a call of that name is left out and another may repeat. To prevent this, give each call its own name, as with the id of its item`
  return { keys: [key], expected, got, reason }
}
