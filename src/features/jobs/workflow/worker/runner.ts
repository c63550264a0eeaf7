/**
 * Executes a leased run: finds its version, reads its journal, starts the replay, and runs a segment. A run that this process
 * cannot execute is reported, and released with a delay.
 */

import { errorFields, errorText } from '../../../../core/errors/describe-error.ts'
import { SchemaMismatchError } from '../../../../core/errors/errors.ts'
import { childSpanOptions } from '../../../../core/observability/tracing/propagation.ts'
import { createDeadlines } from '../../../../core/runtime/lifecycle/deadlines.ts'
import type { Claim, JobClient } from '../../core/internal-types.ts'
import { toJobError, versionOf } from '../../core/values.ts'
import { isolationMsAfter } from '../../core/worker/crash-isolation.ts'
import { recordSkippedJob } from '../../core/worker/presence.ts'
import { readVersion } from '../continuation/run-version.ts'
import type { Definition } from '../definition.ts'
import { startArbiterIfUsed } from '../exclusive/arbiter.ts'
import { incompleteForkError, isIncompleteFork } from '../fork/fork-origin.ts'
import { History } from '../replay/history.ts'
import { createTransactionSteps } from '../transactions/transaction-steps.ts'
import { type Execution, startExecution } from './execution.ts'
import { ExecutionCache } from './execution-cache.ts'
import { conflictsMax, type Exit, retryAtMsOf, storeExit } from './exits.ts'
import { Journal, RefusedEntry, UnreadableRun } from './journal.ts'
import type { RunContext } from './run-context.ts'
import { Segment } from './segment.ts'

// A fork replays the function, so it is loaded with the worker.
export { forkRun } from '../fork/fork.ts'

export interface Runner {
  work(claim: Claim): Promise<void>
  beforeRetry(claim: Claim): number
  close(): void
}

/** Above the limit for one step, so that a run is parked at its step if there is one. */
const crashesWithoutProgressMax = 15
/** A graceful stop that interrupts a step counts too, so the first few are no reason to slow a run down. */
const crashesBeforeIsolation = 4
/** How long a run that this process cannot execute is left to others. */
const skipDelayMs = 5_000
const reportEveryMs = 60_000
const blockedMax = 100_000

/** @param definitions by version. More may be added later. */
export function createRunner(
  client: JobClient,
  definitions: ReadonlyMap<number, Definition>,
  ttlMs: number,
): Runner {
  const { node, name: workflow } = client.options
  const { observer, runtime } = node
  const deadlines = createDeadlines(runtime.clock, runtime.timers)
  const transactions = createTransactionSteps(client, ttlMs)
  const cache = new ExecutionCache(client)
  /** Runs in which a step has made a flow call. Each check would run that step again, and this process has the same code. */
  const blocked = new Set<string>()
  const reportedAtMs = new Map<string, number>()
  startArbiterIfUsed(node, ttlMs)

  /** Many runs can be skipped repeatedly for one cause, so each cause is reported once a minute. */
  async function skipRun(
    claim: Claim,
    cause: string,
    hadStarted: boolean,
    report: () => void,
  ): Promise<void> {
    const nowMs = runtime.clock.monotonicMs()
    if (nowMs - (reportedAtMs.get(cause) ?? Number.NEGATIVE_INFINITY) >= reportEveryMs) {
      reportedAtMs.set(cause, nowMs)
      report()
    }
    observer.count('workflowsPassedOn', { name: workflow, cause })
    await (hadStarted
      ? claim.release(skipDelayMs, { attempt: 1 })
      : claim.releaseUnstarted(skipDelayMs))
  }

  function skipVersion(claim: Claim, version: number): Promise<void> {
    const { id } = claim.job
    const report = (): void => observer.event('workflowVersionMissing', { workflow, id, version })
    recordSkippedJob(client, id, version)
    return skipRun(claim, `version ${version}`, false, report)
  }

  async function execute(context: RunContext & { definition: Definition }): Promise<void> {
    const { claim } = context
    const cached = cache.has(claim.job.id) ? await cache.take(context) : undefined
    const resumed = cached?.execution
    const history = resumed?.replay.history ?? new History(claim.job.id, client.values)
    const journal = new Journal(context, history)
    if (cached !== undefined) journal.append(cached.later)
    if (claim.journalLength > history.length) await journal.read()
    const version = history.version ?? versionOf(context.meta)
    const definition = definitions.get(version)
    if (definition === undefined) return skipVersion(claim, version)
    context.definition = definition
    if (context.meta.forkOf !== undefined && (await endIncompleteFork(context, history, journal)))
      return
    const blockedKey = (): string => `${claim.job.id}@${claim.job.createdAtMs}:${history.revision}`
    if (await keepParked(context, history, journal, () => blocked.has(blockedKey()))) return
    let execution: Execution
    try {
      const isCurrent = resumed?.replay.revision === history.revision
      execution = isCurrent ? resumed : await startExecution(context, history, journal)
    } catch (error) {
      if (!(error instanceof SchemaMismatchError)) throw error
      await exitWithoutExecuting(context, history, journal, context.wasInterrupted ? 1 : 0, () =>
        exitForInvalidInput(context, history, error),
      )
      return
    }
    const suspended = await new Segment(context, journal, execution).run()
    if (suspended !== undefined) cache.keep(claim.job, suspended)
    if (execution.replay.blockedStep === undefined) return
    if (blocked.size >= blockedMax) blocked.delete(blocked.values().next().value as string)
    blocked.add(blockedKey())
  }

  return {
    async work(claim) {
      const about = { workflow, id: claim.job.id }
      const { meta, job } = claim
      const version = definitions.has(versionOf(meta))
        ? versionOf(meta)
        : await readVersion(client, job)
      const definition = definitions.get(version)
      if (definition === undefined) return skipVersion(claim, version)
      const readInput = (): unknown => {
        try {
          return client.values.decodeInput(job)
        } catch (cause) {
          throw new UnreadableRun('its input cannot be read', { cause })
        }
      }
      // An orderly exit resets a run's attempt count to 0, so a count above 1 means that an earlier lease was interrupted.
      const wasInterrupted = job.attempt > 1
      const context = {
        node,
        client,
        ttlMs,
        deadlines,
        transactions,
        claim,
        meta,
        definition,
        about,
        wasInterrupted,
        readInput,
      }
      client.internals.recorder.countStart(workflow, job)
      const options = childSpanOptions(claim.meta, 'consumer', { workflow, id: job.id, version })
      try {
        await observer.span(`run ${workflow}`, options, () => execute(context))
      } catch (error) {
        if (claim.stopReason !== undefined) return
        if (error instanceof RefusedEntry) return parkAfterRefusal(context, error)
        if (!(error instanceof UnreadableRun)) throw error
        const fields = { ...about, ...errorFields(error.cause) }
        const report = (): void => observer.event('workflowUnreadable', fields)
        recordSkippedJob(client, job.id)
        await skipRun(claim, 'unreadable', error.hadStarted, report)
      }
    },
    beforeRetry: ({ job: { attempt } }) =>
      attempt > crashesBeforeIsolation ? isolationMsAfter(attempt - crashesBeforeIsolation + 1) : 0,
    close() {
      deadlines.close()
      cache.clear()
    },
  }
}

/**
 * Ends the lease without running a segment. `chooseExit` is called again after each conflict.
 * @returns `false` if it chooses no exit.
 */
async function exitWithoutExecuting(
  context: RunContext,
  history: History,
  journal: Journal,
  attempt: number,
  chooseExit: () => Exit | undefined,
): Promise<boolean> {
  for (let conflicts = 0; ; conflicts++) {
    const exit = chooseExit()
    if (exit === undefined) return false
    if (await storeExit(context, history, exit, { attempt, conflicts })) return true
    if (exit.kind === 'end' && conflicts >= conflictsMax) journal.status = 'compensating'
    await journal.sync()
    await journal.read()
  }
}

/** Ends a fork that became due although its caller never finished the copy. */
function endIncompleteFork(
  context: RunContext,
  history: History,
  journal: Journal,
): Promise<boolean> {
  const { client, meta, about } = context
  return exitWithoutExecuting(context, history, journal, 0, () => {
    if (!isIncompleteFork(meta.forkOf, history)) return undefined
    if (history.stop !== undefined)
      return { kind: 'end', end: client.values.encodeEnd(about.id, { status: 'cancelled' }) }
    const error = toJobError(
      incompleteForkError(about.id, 'fork again with this id'),
      'not-applied',
    )
    const end = client.values.encodeEnd(about.id, { status: 'failed', error })
    return { kind: 'end', end, error: error.message }
  })
}

/** Releases a run that a signal has woken although it is parked, and parks one that keeps crashing its workers. */
function keepParked(
  context: RunContext,
  history: History,
  journal: Journal,
  isBlocked: () => boolean,
): Promise<boolean> {
  const crashes = context.claim.job.attempt - 1
  const nowMs = context.node.runtime.clock.wallMs()
  const retryAtMs = (): number => retryAtMsOf(history, history.parked)
  const isParked = (): boolean =>
    history.parked !== undefined && history.parked.cause !== 'code' && retryAtMs() > nowMs
  return exitWithoutExecuting(
    context,
    history,
    journal,
    isParked() || isBlocked() ? crashes : 1,
    () => {
      if (isParked()) return { kind: 'suspend', untilMs: retryAtMs() }
      if (history.parked !== undefined && isBlocked())
        return { kind: 'park', parking: history.parked }
      if (crashes < crashesWithoutProgressMax) return undefined
      const reason = `its process was lost ${crashes} times without any progress`
      return { kind: 'park', parking: { cause: 'crashes', keys: [], reason } }
    },
  )
}

/** The run cannot record what it does, as with a step's name that the database cannot encode, so going on would repeat it. */
async function parkAfterRefusal(
  context: RunContext,
  { message: reason }: RefusedEntry,
): Promise<void> {
  const history = new History(context.claim.job.id, context.client.values)
  const journal = new Journal(context, history)
  const exit: Exit = { kind: 'park', parking: { cause: 'failed', keys: [], reason } }
  await journal.read()
  await exitWithoutExecuting(context, history, journal, 1, () => exit)
}

/** Only an input that no schema has accepted fails its run. Otherwise the code has changed, and a rollback helps. */
function exitForInvalidInput(
  { client, about, meta, wasInterrupted }: RunContext,
  history: History,
  thrown: Error,
): Exit {
  const error = toJobError(thrown, history.continuations > 0 ? 'unknown' : 'invalid')
  const reason = errorText(thrown)
  const mayHaveWorked = history.records.size > 0 || wasInterrupted
  if (!mayHaveWorked && history.stop !== undefined && history.stop.error === undefined)
    return { kind: 'end', end: client.values.encodeEnd(about.id, { status: 'cancelled' }) }
  if (mayHaveWorked || history.continuations > 0 || meta.isValidated)
    return { kind: 'park', parking: { cause: 'code', keys: [], reason, error } }
  return {
    kind: 'end',
    end: client.values.encodeEnd(about.id, { status: 'failed', error }),
    error: reason,
  }
}
