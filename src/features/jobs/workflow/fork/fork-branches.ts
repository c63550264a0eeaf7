/**
 * Finds the calls that do not depend on the cut of a fork, which is the call that the fork runs again.
 *
 *     await Promise.all([flow.step('pay', pay), flow.step('pack', pack).then(() => flow.step('label', label))])
 *     await flow.step('ship', ship)
 *
 * A fork before `pay` must keep `pack` and `label`, and run `ship` again. The journal cannot tell `label` from `ship`, because both may
 * have been stored after `pay`. So a *probe* replays the function, gives it every result except that of the cut, and sees which calls
 * it makes. It builds the fork's journal, a `ForkCopy`, on the way. The replays run no step and write nothing.
 *
 * Without the cut's result, a timer or failure that raced with the cut would win. Such a *rival* is withheld too, in a further probe.
 */
import { CancelledError } from '../../../../core/errors/errors.ts'
import { hasEnded } from '../../../../core/ports/jobs/stored-job.ts'
import { type ReplayedRun, startReplay } from '../definition.ts'
import type { Tracked } from '../races/tracked.ts'
import type { Call } from '../replay/call.ts'
import { CallRecord, type ValueRecord } from '../replay/call-record.ts'
import { type ForkedEntry, firstTurn, parseCallKey } from '../replay/entries.ts'
import type { Replay } from '../replay/replay.ts'
import { copyHistory, replayStored } from '../replay-stored.ts'
import {
  canKeep,
  childOf,
  type ForkCall,
  ForkCopy,
  type ForkSource,
  hasResult,
  isFinished,
  workOf,
} from './fork-copy.ts'

export interface Branches {
  readonly copy: ForkCopy
  /** Finished calls that the copy lacks, although they may not depend on the cut. */
  readonly repeated: readonly CallRecord[]
  /** With the copied results, the function throws whatever the cut returns. */
  readonly throws?: boolean
}

interface Probe extends Branches {
  /** A timer or failure with which the function went on without the cut, as in a race. */
  readonly rival?: CallRecord | undefined
  /** Failed calls that the copy lacks, although another call has won their race. */
  readonly replaced?: readonly CallRecord[]
}

/** They must fit in one journal entry. */
const fixedTimersMax = 1_000

/** Without the branch of the cut, calls of one name get other numbers. So they are matched by their turn. */
function siteOf(turn: number | undefined, key: string): string {
  const { kind, name } = parseCallKey(key)
  return `${turn}:${kind}:${name}`
}

/** The timers after the cut that wait until a fixed time: their durations change if the copied clock readings do. */
export async function findFixedTimers(
  source: ForkSource,
  copy: ForkCopy,
): Promise<ForkedEntry['timers']> {
  const { client, job, history, later } = source
  const timers = [...later].filter((one) => !one.isWork && one.dueAtMs && !copy.calls.has(one))
  const readings = new Set(
    copy.entries.flatMap(({ entry }) =>
      entry.type === 'value' && entry.key.startsWith('now:') ? [entry.value] : [],
    ),
  )
  if (readings.size === 0) return undefined
  if (timers.length === 0) return history.fork?.timers
  // With every reading of the clock a millisecond earlier, a timer until a fixed time gets longer, and any other stays as it is.
  const shifted = copyHistory(client, job.id, history)
  for (const [key, record] of shifted.values)
    if (readings.has(record.value))
      shifted.values.set(key, { ...record, value: (record.value as number) - 1 })
  const replays = [await replayStored(source, history), await replayStored(source, shifted)]
  const fixed = { ...history.fork?.timers }
  for (const { key, dueAtMs = 0 } of timers.slice(0, fixedTimersMax)) {
    const [durationMs, shiftedMs] = replays.map(
      (one) => one?.original.calls.get(key)?.plan.durationMs,
    )
    if (durationMs && shiftedMs && shiftedMs > durationMs) fixed[key] = { durationMs, dueAtMs }
  }
  return fixed
}

/**
 * Probes with all results first. Then it also withholds the failures that the fork should try again, and keeps them after all if
 * finished work would otherwise be repeated.
 * @returns `undefined` if this process has no code that fits the history.
 */
export async function replayBranches(source: ForkSource): Promise<Branches | undefined> {
  const { history, cut, later, reopened } = source
  const replayed = await replayStored(source, history)
  if (replayed === undefined) return undefined
  const { run, original } = replayed
  const finished = [...later].filter((record) => isFinished(source, record))
  const required = [cut, ...finished.filter(({ isMovable, skips }) => !isMovable && skips === 0)]
  if (!required.every(({ key }) => original.calls.has(key))) return undefined

  const rivals = new Set(reopened)
  /** Repeats the probe until it meets no further rival. Each round adds one, so this ends. */
  async function probeWith(isGiven: (record: CallRecord) => boolean): Promise<Probe> {
    for (;;) {
      const found = await probe(source, run, original, (one) => !rivals.has(one) && isGiven(one))
      if (found.rival === undefined) return found
      rivals.add(found.rival)
    }
  }
  const all = await probeWith(
    (record) => canKeep(source, record) || hasResult(record) || record.end === 'failed',
  )
  if (!all.copy.calls.has(cut)) return undefined
  const independent = finished.filter((record) => all.copy.kept.has(record))
  // A failed call is tried again, unless finished work has followed from its failure.
  const causes = findCauses(source, all.copy, independent)
  let best = all
  for (const keepsFailures of [false, true]) {
    const isGiven = (record: CallRecord): boolean => {
      const work = workOf(source, record)
      const isRetried = work.end === 'failed' && !keepsFailures && !causes.has(work)
      return canKeep(source, record) && !isRetried && !rivals.has(work)
    }
    let found = [...all.copy.kept].every(isGiven) ? all : await probeWith(isGiven)
    // A failure stays if its call has lost a race, because the function has gone on with the winner.
    for (const record of found.replaced ?? []) causes.add(record)
    if (found.replaced?.some(isGiven)) found = await probeWith(isGiven)
    const { copy, repeated } = found
    best = {
      ...found,
      repeated: [...repeated, ...independent.filter((one) => !copy.kept.has(one))],
    }
    if (best.repeated.length === 0) break
  }
  return best
}

/** The calls whose results have led to the finished work, or to a handle that the function has. */
function findCauses(
  source: ForkSource,
  copy: ForkCopy,
  finished: readonly CallRecord[],
): Set<CallRecord | undefined> {
  const causes = new Set<CallRecord | undefined>([...finished, ...source.handles])
  // The set grows during the loop: it follows each call back to the one whose result led to it.
  for (const record of causes) {
    if (record === undefined) continue
    causes.add(copy.byEnd.get(copy.calls.get(record)?.turn)?.record)
    if (record.kind === 'begin') causes.add(childOf(source, record))
  }
  return causes
}

/**
 * Fails a call, to see which loser of a race was waiting for it.
 * @param losers with the turns in which they lost.
 */
async function findLostTurn(
  replay: Replay,
  call: Call | undefined,
  losers: ReadonlyMap<Tracked, number>,
): Promise<number | undefined> {
  const pending = [...losers].filter(([{ state }]) => state === 'pending')
  if (call === undefined || pending.length === 0) return undefined
  replay.matcher.findValue = undefined
  await replay.turns.run(1, () => call.reject(new CancelledError('the run is being forked')))
  return pending.find(([{ state }]) => state !== 'pending')?.[1]
}

const callOf = (replay: Replay, copy: ForkCopy, record: CallRecord): Call | undefined =>
  replay.calls.get(copy.calls.get(record)?.key ?? '')

/**
 * Finds out whether the cut, or a failed call that runs again, has lost a race in the probe. It rejects calls of the replay, so it
 * must be the last use of it.
 */
async function inspectRaces(
  { cut }: ForkSource,
  copy: ForkCopy,
  replay: Replay,
  losers: ReadonlyMap<Tracked, number>,
  abortedTurn: number | undefined,
): Promise<Pick<Probe, 'rival' | 'replaced' | 'throws'>> {
  const throws = replay.end?.kind === 'threw'
  const lostTurnOf = (record: CallRecord): Promise<number | undefined> =>
    findLostTurn(replay, callOf(replay, copy, record), losers)
  const winner = copy.byEnd.get(abortedTurn ?? (await lostTurnOf(cut)))?.record
  if (winner?.isPureWait || winner?.end === 'failed') return { rival: winner }
  const replaced: CallRecord[] = []
  for (const record of copy.calls.keys()) {
    const isRetried = record !== cut && record.end === 'failed' && !copy.kept.has(record)
    if (isRetried && (await lostTurnOf(record)) !== undefined) replaced.push(record)
  }
  return { replaced, throws }
}

/** A step without a compensation can run for a second before it has a record. */
function recordOf({ history, job }: ForkSource, { key, kind, plan }: Call): CallRecord | undefined {
  const isIdle =
    job.status === 'completed' || history.parked || (hasEnded(job.status) && history.stop)
  const mayRun = !isIdle && kind === 'step' && !plan.compensate && !plan.isPivot
  return (
    history.records.get(key) ??
    (mayRun ? new CallRecord(key, history.length, Math.floor(job.changedAtMs)) : undefined)
  )
}

/**
 * Finds what the original has stored for the calls and values of a probe. Keys cannot serve for that, so they are matched by their
 * *site*: their kind, their name, and the result after which the function made them. Each match is used once.
 */
class OriginalCalls {
  /** Later calls that the probe may have made, but that cannot be told from others of their name. */
  readonly ambiguous: CallRecord[] = []
  readonly #source: ForkSource
  readonly #copy: ForkCopy
  readonly #callsBySite: Map<string, Call[]>
  readonly #valuesBySite: Map<string, ValueRecord[]>
  readonly #recordsByName: Map<string, CallRecord[]>
  readonly #turnsWithCalls: ReadonlySet<number>
  /** The last turn in which the probe has asked for a random value. */
  #randomTurn = firstTurn - 1

  constructor(source: ForkSource, original: Replay, copy: ForkCopy) {
    const { history, before, earlier, later } = source
    const calls = [...original.calls.values()].filter(
      ({ key }) => !earlier.has(history.records.get(key) as CallRecord),
    )
    const values = [...history.values.values()].filter(({ firstAt }) => firstAt >= before.length)
    this.#source = source
    this.#copy = copy
    this.#callsBySite = Map.groupBy(calls, ({ turn, key }) => siteOf(turn, key))
    this.#valuesBySite = Map.groupBy(values, ({ turn, key }) => siteOf(turn, key))
    this.#recordsByName = Map.groupBy(later, ({ key }) => siteOf(undefined, key))
    this.#turnsWithCalls = new Set(calls.map(({ turn }) => turn))
  }

  /** Whether the original made a call when it got the result of this one. */
  hasLedToCall({ endAt }: CallRecord): boolean {
    return this.#turnsWithCalls.has(endAt as number)
  }

  /** The function must see the times, ids and random numbers that it saw in the original. The value is added to the copy. */
  takeValue(key: string, turn: number): ValueRecord | undefined {
    const sameKey = this.#source.history.values.get(key)
    const isUnplaced = sameKey?.isMovable || sameKey?.turn === undefined
    const atSite = this.#valuesBySite.get(this.#originalSiteOf(turn, key))?.shift()
    const found = atSite ?? (isUnplaced ? sameKey : undefined)
    if (found !== undefined)
      this.#copy.append({ entry: { type: 'value', key, value: found.value, turn } })
    if (/^(uuid|random):/.test(key)) this.#randomTurn = turn
    return found
  }

  takeRecord({ key, turn }: Call): CallRecord | undefined {
    const atSite = this.#callsBySite.get(this.#originalSiteOf(turn, key))?.shift()
    if (atSite !== undefined) return recordOf(this.#source, atSite)
    // A call comes in another turn than before if it waited for any of several results, as in a pool of limited size.
    const named = this.#recordsByName.get(siteOf(undefined, key)) ?? []
    const unmatched = named.filter((one) => !this.#copy.calls.has(one))
    // After a random value, the call may have other arguments than it had in the original.
    if (unmatched.length === 1 && this.#randomTurn !== turn) return unmatched[0]
    this.ambiguous.push(...unmatched)
    return undefined
  }

  #originalSiteOf(turn: number, key: string): string {
    return siteOf(this.#copy.byEnd.get(turn)?.record.endAt ?? turn, key)
  }
}

/**
 * Replays the function on a growing copy. Each round identifies the function's new calls with calls of the original, and then
 * appends the one that ended first there. It ends when the function makes no further call whose result may be given.
 * @param original the replay of the whole history.
 * @param isGiven whether the function may get the result of this call.
 */
async function probe(
  source: ForkSource,
  run: ReplayedRun,
  original: Replay,
  isGiven: (record: CallRecord) => boolean,
): Promise<Probe> {
  const { cut, later } = source
  const copy = new ForkCopy(source)
  const originals = new OriginalCalls(source, original, copy)
  const replay = await startReplay(run, copy.history)
  replay.matcher.findValue = (key) => originals.takeValue(key, replay.matcher.turn)
  /** The calls whose results the function is still to get. The earliest end is last. */
  const ready: ForkCall[] = []
  /** The losers of races, with the turns in which they lost. */
  const losers = new Map<Tracked, number>()
  let abortedTurn: number | undefined
  replay.subscribers.onLost = (loser) => losers.set(loser, replay.matcher.turn)
  for (const seen = new Set<Call>(); ;) {
    await replay.catchUp()
    const { length } = ready
    const last = copy.byEnd.get(replay.matcher.turn)?.record
    for (const call of replay.changedCalls.splice(0)) {
      const { key, turn } = call
      if (seen.has(call) || copy.history.records.has(key)) continue
      seen.add(call)
      // In the original, the last result led to no call. If it does now, it has won a race that the cut won then.
      if (last && !isFinished(source, last) && !originals.hasLedToCall(last))
        return { copy, repeated: originals.ambiguous, rival: last }
      const record = originals.takeRecord(call)
      if (record === undefined || copy.calls.has(record)) continue
      copy.calls.set(record, { record, key, turn })
      if (later.has(record) && isGiven(record)) ready.push({ record, key, turn })
    }
    if (callOf(replay, copy, cut)?.state === 'aborted') abortedTurn ??= replay.matcher.turn
    if (ready.length > length) ready.sort((a, b) => (b.record.endAt ?? 0) - (a.record.endAt ?? 0))
    const next = ready.pop()
    if (next === undefined) break
    copy.keep(next)
  }
  // A probe that has halted shows nothing about the calls that it did not reach.
  const unsure = replay.halted && !original.halted ? [...later] : originals.ambiguous
  const lacking = unsure.filter((one) => isFinished(source, one) && !copy.kept.has(one))
  lacking.push(...findUnreached(source, original, replay))
  const races = await inspectRaces(source, copy, replay, new Map(losers), abortedTurn)
  return { copy, repeated: lacking, ...races }
}

/** The copied calls that the function made only because of a failure that is now reopened. */
function findUnreached(
  { reopened, earlier }: ForkSource,
  original: Replay,
  replay: Replay,
): CallRecord[] {
  if (reopened.size === 0) return []
  return [...earlier].filter(({ key }) => original.calls.has(key) && !replay.calls.has(key))
}
