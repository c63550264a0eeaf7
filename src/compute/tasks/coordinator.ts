/**
 * The coordinator is a decision kind that runs the stages of a computation and records its result. It cleans up twice: it
 * deletes tasks and intermediate files at the end, and after `retainMs` it deletes the results and anything that late workers
 * left.
 */
import { DeadlineExceededError, isHoldfastError } from '../../errors.ts'
import type { DecisionKind } from '../../primitives/decision/decision-runner.ts'
import type { Ownership } from '../../primitives/decision/types.ts'
import type { StoredInput } from '../input/input.ts'
import type { InputCounts } from '../input/input-counts.ts'
import { computeSplits } from '../input/splits.ts'
import type { JobPlan, JobProgram, RunningJob } from './contract.ts'
import type { JobDefinition } from './definition.ts'
import type { PublishedJob, StageProgress } from './published-job.ts'
import { runStage } from './stage.ts'
import { type Ending, failed, isFinal, type TaskTable, taskKey } from './task-table.ts'

/** The plan is absent if the computation was cancelled before it started. */
export type JobState = {
  readonly plan?: JobPlan
  readonly checkpoint?: unknown
  readonly progress?: StageProgress | undefined
  readonly isSwept?: boolean
} | null

export interface Coordinator<Stored> extends DecisionKind<JobState, Ending<Stored>> {
  published(): readonly PublishedJob[]
  /** Leaves the running computations to other processes. */
  handOver(reason: Error): void
}

const saveEveryMs = 1_000
const endedMax = 5

export function coordinator<Work, Stored extends InputCounts>(
  definition: JobDefinition,
  tasks: TaskTable,
  program: JobProgram<Work, Stored, unknown>,
  /** Called before the cleanup, which is slow for a large computation. */
  decided: (key: string, ending: Ending<Stored>) => void,
): Coordinator<Stored> {
  type Own = Ownership<JobState, Ending<Stored>>
  const { node, kind, name, version, ttlMs, timeoutMs, retainMs } = definition
  const { runtime, observer } = node
  const { clock } = runtime
  const prefix = `${kind}/${name}/`
  const running = new Map<PublishedJob, AbortController>()
  let ended: PublishedJob[] = []
  let isHandingOver = false
  const isOverdue = ({ beganAtMs }: JobPlan): boolean => clock.wallMs() > beganAtMs + timeoutMs
  const overdue = () =>
    new DeadlineExceededError('not-applied', `the job did not end within ${timeoutMs} ms`)

  function jobOf(
    own: Own,
    plan: JobPlan,
    shown: PublishedJob,
    signal: AbortSignal,
  ): RunningJob<Work> {
    const { id } = shown
    let savedAtMs = clock.monotonicMs()
    async function progressed(progress: StageProgress): Promise<void> {
      if (isOverdue(plan)) throw overdue()
      shown.progress = progress
      if (clock.monotonicMs() < savedAtMs + saveEveryMs) return
      if (JSON.stringify(progress) === JSON.stringify(own.state?.progress)) return
      savedAtMs = clock.monotonicMs()
      await own.save({ ...own.state, progress })
    }
    return {
      id,
      plan,
      splits: plan.input.format === 'sql' ? [] : computeSplits(plan as StoredInput, plan.files),
      checkpoint: own.state?.checkpoint,
      save: (checkpoint) => own.save({ ...own.state, checkpoint }),
      stage: (stage, works, accept) =>
        runStage(runtime, tasks, {
          ...{ jobKey: plan.key, name: stage, works, signal, accept, progressed },
          copied: (task) => observer.event('stragglerCopied', { name, id, stage, task }),
        }),
      async reset(stage, indexes) {
        for (const index of indexes) {
          signal.throwIfAborted()
          await tasks.remove(taskKey(plan.key, stage, index))
        }
      },
    }
  }

  /** Returns permanent failures, and throws errors that another coordinator may not meet. */
  async function endingOf(job: RunningJob<Work>): Promise<Ending<Stored>> {
    if (isOverdue(job.plan) || job.plan.version !== version) return failed(overdue())
    try {
      return { output: await program.coordinate(job) }
    } catch (error) {
      if (isHoldfastError(error) && (isFinal(error) || isOverdue(job.plan))) return failed(error)
      throw error
    }
  }

  function report(shown: PublishedJob, ending: Ending<Stored>): void {
    const { id, beganAtMs } = shown
    const atMs = clock.wallMs()
    ended = [shown, ...ended].slice(0, endedMax)
    if ('failure' in ending) {
      const { code, message: error } = ending.failure
      shown.end = { atMs, error }
      if (code !== 'cancelled') observer.event('jobFailed', { name, id, error })
      return
    }
    const { records, skipped, badRecords } = ending.output
    shown.end = { atMs, skipped }
    observer.event('jobEnded', { name, id, records, tookMs: Math.round(atMs - beganAtMs) })
    if (skipped > 0) observer.event('recordsSkipped', { name, id, skipped, ...badRecords[0] })
  }

  async function decide(own: Own, plan: JobPlan): Promise<void> {
    const sizeBytes = plan.files.reduce((sum, file) => sum + file.sizeBytes, 0)
    const id = own.key.slice(prefix.length)
    const shown: PublishedJob = {
      kind,
      name,
      id,
      sizeBytes,
      beganAtMs: plan.beganAtMs,
      ...(plan.input.format === 'sql' && { isQuery: true }),
    }
    const stopping = new AbortController()
    running.set(shown, stopping)
    own.heed(() => own.stopped && stopping.abort(own.stopped))
    if (own.epoch > 1) observer.event('jobResumed', { name, id })
    try {
      const ending = await endingOf(jobOf(own, plan, shown, stopping.signal))
      await own.resolve(ending, { plan: { ...plan, files: [] }, progress: shown.progress })
    } catch (error) {
      if (!stopping.signal.aborted) throw error
    } finally {
      running.delete(shown)
    }
    if (own.outcome !== undefined) report(shown, own.outcome)
  }

  async function cleanUp(own: Own, ending: Ending<Stored>): Promise<void> {
    decided(own.key, ending)
    const { plan, isSwept } = own.state ?? {}
    if (plan !== undefined) {
      await tasks.removeAll(plan.key)
      await program.sweep?.(plan.key, !isSwept && 'output' in ending ? ending.output : undefined)
    }
    if (own.stopped !== undefined) return
    if (isSwept) await own.settle(ending, null)
    else await own.giveUp({ state: { ...own.state, isSwept: true }, dueInMs: retainMs })
  }

  return {
    prefix,
    ttlMs,
    concurrency: 16,
    retainMs: 1,
    // Any version may clean up, or fail an overdue computation whose own version no longer runs.
    accepts(state) {
      const { plan, isSwept = false } = state ?? {}
      return plan === undefined || isSwept || plan.version === version || isOverdue(plan)
    },
    async work(own) {
      const plan = own.state?.plan
      if (plan && own.outcome === undefined && !isHandingOver) await decide(own, plan)
      if (own.outcome !== undefined) await cleanUp(own, own.outcome)
      else if (own.stopped === undefined) await own.giveUp({ state: own.state, dueInMs: 0 })
    },
    published: () => [...running.keys(), ...ended],
    handOver(reason) {
      isHandingOver = true
      for (const stopping of running.values()) stopping.abort(reason)
    },
  }
}
