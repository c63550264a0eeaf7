/**
 * One segment of a run: from taking its lease to suspending, parking or ending it. The loop stores what has happened, lets the
 * workflow function catch up, and starts what the function has asked for. The function is never told of a suspension or a cancel:
 * its promises just do not settle.
 */
import { isRefusedValue } from '../../../drivers/shared/turn-batch.ts'
import { errorText } from '../../../errors/describe-error.ts'
import { CancelledError } from '../../../errors.ts'
import type { JobError } from '../../core/contract.ts'
import { storableRefusal } from '../../core/store/refusal.ts'
import { jobErrorOf, type StoredEnd } from '../../core/values.ts'
import type { History } from '../replay/history.ts'
import type { Call } from '../replay/replay.ts'
import { thrownOf } from '../replay/stored-error.ts'
import { Activities } from './activities.ts'
import { Compensations } from './compensations.ts'
import { type Execution, startExecution } from './execution.ts'
import { type Exit, exitAtReturn, leave } from './exits.ts'
import { type Journal, RefusedEntry, UnreadableRun } from './journal.ts'
import { keysMax, type Parking, Planner } from './planner.ts'
import type { Site } from './site.ts'

/** A shorter wait is spent in the process, because a suspension would cost more. */
const lingerMs = 100

const astray: Parking = {
  cause: 'code',
  keys: [],
  reason:
    'the workflow function awaits something that is not a flow call, or its AbortSignal was aborted from outside; move that work into flow.step(), and use flow.sleep() for timers',
}

export class Segment {
  readonly #site: Site
  readonly #history: History
  readonly #journal: Journal
  readonly #activities: Activities
  #execution: Execution
  #planner: Planner
  #compensations: Compensations | undefined
  /** The last worker did not release the run, and the steps that it may have been running are not marked yet. */
  #isInDoubt: boolean
  #hasSeenEnd = false
  #hasSeenStop = false
  /** Of a function that has returned. */
  #result: StoredEnd | undefined
  /** Of a function that has thrown. */
  #failure: { readonly thrown: unknown } | undefined

  constructor(site: Site, journal: Journal, execution: Execution) {
    this.#site = site
    this.#history = execution.replay.history
    this.#journal = journal
    this.#activities = new Activities(site, journal)
    this.#isInDoubt = site.claim.job.attempt > 1
    this.#execution = execution
    this.#planner = new Planner(site, execution, journal, this.#activities, this.#isInDoubt)
  }

  /** @returns the execution, if the run was suspended and can go on from it. */
  async run(): Promise<Execution | undefined> {
    const { claim } = this.#site
    const activities = this.#activities
    this.#execution.wake = activities.wake
    claim.onChange(() => {
      if (claim.stopped !== undefined) activities.abortAll(claim.stopped)
      activities.wake()
    })
    try {
      for (;;) {
        if (claim.stopped !== undefined) return undefined
        const exit = await this.#advance()
        if (exit === undefined) continue
        if (await this.#leave(exit)) {
          return exit.kind === 'suspend' && !claim.isDraining ? this.#execution : undefined
        }
        await this.#journal.read()
      }
    } catch (error) {
      activities.abortAll(new CancelledError('this process has given up the run', { cause: error }))
      if (error instanceof UnreadableRun) error.hadStarted = true
      throw error
    } finally {
      claim.onChange(undefined)
      this.#execution.wake = undefined
    }
  }

  /** A result or next input that the store refuses fails the run, as one that cannot be encoded does. */
  async #leave(exit: Exit): Promise<boolean> {
    try {
      return await leave(this.#site, this.#history, exit, this.#isInDoubt)
    } catch (cause) {
      if (!isRefusedValue(cause)) throw cause
      const isOwn = exit.kind === 'continue' || (exit.kind === 'end' && exit.end === this.#result)
      const thrown = storableRefusal(isOwn ? 'the result of the run' : 'its new state', cause)
      if (!isOwn) throw new RefusedEntry(thrown.message, { cause })
      this.#failure = { thrown }
      return false
    }
  }

  async #advance(): Promise<Exit | undefined> {
    const history = this.#history
    const journal = this.#journal
    const activities = this.#activities
    const { claim } = this.#site
    const finished = await activities.collect()
    if (history.revision !== this.#execution.replay.revision) await this.#restart()
    const { replay, waits } = this.#execution
    const planner = this.#planner
    await replay.catchUp()
    const { length } = history
    for (const call of finished) planner.todo.add(call)
    for (const call of replay.changed.splice(0)) planner.todo.add(call)
    for (const entry of replay.unstored.splice(0)) journal.add(entry)
    journal.progress ??= replay.progress
    replay.progress = undefined
    const nowMs = Math.floor(this.#site.node.runtime.clock.wallMs())
    // While stored steps are missing, the pending calls are those of other code than the one that crashed.
    if (this.#isInDoubt && !replay.isAstray && !replay.isMissingAny()) {
      planner.noteInterruptions(nowMs)
      await journal.sync()
      this.#isInDoubt = false
      return undefined
    }
    this.#noteTransitions()
    await planner.plan(nowMs, () => this.#unpark(nowMs))
    this.#failIfFinal(nowMs)
    if (!journal.isCurrent || history.length !== length) return undefined
    const exit = activities.busy.size === 0 ? this.#conclude(nowMs) : undefined
    if (exit?.kind === 'suspend') this.#unpark(nowMs)
    if (!journal.isCurrent) return undefined
    if (claim.stopped !== undefined) return undefined
    if (exit === undefined) await activities.idle(waits.earliestMs)
    else if (exit.kind !== 'suspend' || exit.untilMs - nowMs > lingerMs) return exit
    else if (claim.isDraining) return exit
    else await activities.idle(exit.untilMs)
    return undefined
  }

  /** An operator has changed the past while this worker was checking a parked run. Nothing is running. */
  async #restart(): Promise<void> {
    this.#execution = await startExecution(this.#site, this.#history, this.#journal)
    this.#execution.wake = this.#activities.wake
    this.#planner = new Planner(this.#site, this.#execution, this.#journal, this.#activities, true)
    this.#hasSeenEnd = false
    this.#hasSeenStop = false
    this.#result = undefined
    this.#failure = undefined
  }

  #unpark(atMs: number): void {
    if (this.#history.parked === undefined) return
    const { node, about } = this.#site
    this.#journal.add({ type: 'resumed', atMs })
    this.#journal.status = this.#history.stop === undefined ? 'running' : 'compensating'
    node.observer.event('workflowUnparked', about)
  }

  #noteTransitions(): void {
    const { core, claim, about } = this.#site
    const { replay } = this.#execution
    const { stop, parked } = this.#history
    const planner = this.#planner
    if (stop !== undefined) {
      if (this.#hasSeenStop) return
      this.#hasSeenStop = true
      planner.parking = undefined
      planner.reconsider()
      if (parked === undefined && claim.job.status !== 'compensating')
        this.#journal.status = 'compensating'
      if (stop.error === undefined)
        this.#activities.abortAll(new CancelledError('the run was cancelled'))
      return
    }
    if (replay.isAstray) planner.parking ??= astray
    const { end } = replay
    if (end === undefined || this.#hasSeenEnd) return
    this.#hasSeenEnd = true
    planner.reconsider()
    if (end.kind === 'threw') this.#failure = { thrown: end.error }
    try {
      if (end.kind === 'returned') {
        this.#result = core.values.end(about.id, { status: 'completed', result: end.result })
      }
    } catch (thrown) {
      this.#failure = { thrown }
    }
    if (!replay.isMissingAny()) return
    planner.parkAtMissing()
    if (this.#failure !== undefined && planner.parking !== undefined) {
      planner.parking = { ...planner.parking, error: jobErrorOf(this.#failure.thrown) }
    }
  }

  /** A pivot that is still running may yet refuse, so this is asked after every change. */
  #failIfFinal(atMs: number): void {
    const history = this.#history
    if (this.#failure === undefined || history.stop !== undefined || history.isPastPivot) return
    if (this.#planner.parking !== undefined || this.#planner.isCutShort) return
    this.#unpark(atMs)
    this.#journal.add({ type: 'failing', error: jobErrorOf(this.#failure.thrown), atMs })
    this.#journal.status = 'compensating'
  }

  /** Nothing is in flight, and the function has caught up. @returns `undefined` if it has started something. */
  #conclude(nowMs: number): Exit | undefined {
    const { replay, waits } = this.#execution
    const { stop } = this.#history
    const planner = this.#planner
    if (planner.parking !== undefined) return { kind: 'park', parking: planner.parking }
    if (planner.isCutShort) return { kind: 'suspend', untilMs: nowMs }
    if (stop !== undefined) return this.#stopping(stop.error, nowMs)
    if (this.#failure !== undefined)
      return { kind: 'park', parking: this.#pastPivot(this.#failure.thrown) }
    if (this.#result !== undefined) return exitAtReturn(this.#site, replay, this.#result)
    if (replay.end?.kind === 'continued')
      return { kind: 'continue', input: replay.end.input, replay }
    return { kind: 'suspend', untilMs: waits.nextDueMs() }
  }

  #stopping(error: JobError | undefined, nowMs: number): Exit | undefined {
    const { core, about } = this.#site
    const execution = this.#execution
    const { replay, waits, children } = execution
    if (replay.isMissingAny()) {
      const untilMs = waits.nextDueMs()
      if (untilMs !== Number.POSITIVE_INFINITY) return { kind: 'suspend', untilMs }
      this.#planner.parkAtMissing()
      return this.#conclude(nowMs)
    }
    for (const call of children) {
      const isOpen = this.#history.records.get(call.key)?.end === undefined
      if (isOpen && !call.plan.child?.isDetached)
        return { kind: 'suspend', untilMs: Number.POSITIVE_INFINITY }
      children.delete(call)
    }
    this.#compensations ??= new Compensations(this.#site, replay, this.#journal, this.#activities)
    const next = this.#compensations.next(nowMs, () => this.#unpark(nowMs))
    if (next !== 'done') return next
    if (error === undefined)
      return { kind: 'end', end: core.values.end(about.id, { status: 'cancelled' }) }
    const end = core.values.end(about.id, { status: 'failed', error })
    return { kind: 'end', end, error: errorText(thrownOf(error)) }
  }

  /** Parks at the call whose error ended the function. `retry` also takes back failures that the function has not seen. */
  #pastPivot(thrown: unknown): Parking {
    const { replay } = this.#execution
    const cause: Call | undefined = replay.failed.get(thrown) ?? replay.lastFailed
    const unseen = [...replay.pending].filter(
      ({ key }) => this.#history.records.get(key)?.end === 'failed',
    )
    const keys = [...(cause === undefined ? [] : [cause]), ...unseen]
      .slice(0, keysMax)
      .map(({ key }) => key)
    const reason = `it failed after its pivot, so nothing is undone: ${errorText(thrown)}`
    return { cause: 'failed', keys, reason, error: jobErrorOf(thrown) }
  }
}
