/**
 * The coordinator runs the stages of a computation and records its result. It is a decision kind, so one process owns
 * each computation, and another resumes from the stored checkpoint if that one dies.
 *
 * The owner's `work` has three phases, which the stored record tells apart:
 *
 * 1. No outcome yet: `decide` runs the program and stores its result.
 * 2. An outcome, not `isSwept`: `cleanUp` deletes tasks and intermediate files, and releases the record for `retainMs`.
 * 3. `isSwept`: `cleanUp` deletes the results and whatever late workers have left, and settles the record.
 */
import { DeadlineExceededError, isHoldfastError } from '../../../core/errors/errors.ts'
import type { DecisionKind } from '../../../core/primitives/decision/decision-runner.ts'
import type { Ownership } from '../../../core/primitives/decision/types.ts'
import type { InputCounts } from '../input/input-counts.ts'
import type { ComputationStatus, StageProgress } from './computation-status.ts'
import type { ComputationDefinition } from './definition.ts'
import { scopeOf, sizeBytesOf, taskInputsOf, versionOf } from './plan.ts'
import { runStage } from './stage.ts'
import { type Completion, isFinal, type TaskTable, taskKey, toFailure } from './task-table.ts'
import type { ComputationPlan, ComputationProgram, RunningComputation } from './types.ts'

/** The plan is absent if the computation was cancelled before it started. */
export type ComputationState = {
  readonly plan?: ComputationPlan
  readonly checkpoint?: unknown
  readonly progress?: StageProgress | undefined
  readonly isSwept?: boolean
} | null

export interface Coordinator<Stored> extends DecisionKind<ComputationState, Completion<Stored>> {
  statuses(): readonly ComputationStatus[]
  /** Leaves the running computations to other processes. */
  handOver(reason: Error): void
}

/** Progress is stored at most this often. */
const saveEveryMs = 1_000
/** How many ended computations the status lists. */
const endedMax = 5

export function createCoordinator<Work, Stored extends InputCounts>(
  definition: ComputationDefinition,
  tasks: TaskTable,
  program: ComputationProgram<Work, Stored, unknown>,
  /** Called before the cleanup, which is slow for a large computation. */
  onDecided: (key: string, result: Completion<Stored>) => void,
): Coordinator<Stored> {
  type Owned = Ownership<ComputationState, Completion<Stored>>
  const { node, kind, name, version, ttlMs, timeoutMs, retainMs } = definition
  const { runtime, observer } = node
  const { clock } = runtime
  const prefix = `${kind}/${name}/`
  const running = new Map<ComputationStatus, AbortController>()
  let ended: ComputationStatus[] = []
  let isHandingOver = false
  const isOverdue = ({ beganAtMs }: ComputationPlan): boolean =>
    clock.wallMs() > beganAtMs + timeoutMs
  const overdueError = () =>
    new DeadlineExceededError('not-applied', `the job did not end within ${timeoutMs} ms`)

  function createComputation(
    ownership: Owned,
    plan: ComputationPlan,
    status: ComputationStatus,
    signal: AbortSignal,
  ): RunningComputation<Work> {
    const { id } = status
    let savedAtMs = clock.monotonicMs()
    async function onProgress(progress: StageProgress): Promise<void> {
      if (isOverdue(plan)) throw overdueError()
      status.progress = progress
      if (clock.monotonicMs() < savedAtMs + saveEveryMs) return
      if (JSON.stringify(progress) === JSON.stringify(ownership.state?.progress)) return
      savedAtMs = clock.monotonicMs()
      await ownership.save({ ...ownership.state, progress })
    }
    return {
      id,
      plan,
      splits: taskInputsOf(plan),
      checkpoint: ownership.state?.checkpoint,
      save: (checkpoint) => ownership.save({ ...ownership.state, checkpoint }),
      stage: (stage, works, accept) =>
        runStage(runtime, tasks, {
          scope: scopeOf(plan),
          queue: plan.paged ? tasks.pagedQueue() : tasks.queue,
          name: stage,
          works,
          signal,
          accept,
          onProgress,
          onStragglerCopied: (task) => observer.event('stragglerCopied', { name, id, stage, task }),
        }),
      async reset(stage, indexes) {
        for (const index of indexes) {
          signal.throwIfAborted()
          await tasks.remove(taskKey(scopeOf(plan), stage, index))
        }
      },
    }
  }

  /** Returns permanent failures, and throws errors that another coordinator may not meet. */
  async function runProgram(computation: RunningComputation<Work>): Promise<Completion<Stored>> {
    // `accepts` lets a computation of another version through only when it is overdue.
    if (isOverdue(computation.plan) || versionOf(computation.plan) !== version)
      return toFailure(overdueError())
    try {
      return { output: await program.coordinate(computation) }
    } catch (error) {
      if (isHoldfastError(error) && (isFinal(error) || isOverdue(computation.plan)))
        return toFailure(error)
      throw error
    }
  }

  function report(status: ComputationStatus, result: Completion<Stored>): void {
    const { id, beganAtMs } = status
    const atMs = clock.wallMs()
    ended = [status, ...ended].slice(0, endedMax)
    if ('failure' in result) {
      const { code, message: error } = result.failure
      status.end = { atMs, error }
      if (code !== 'cancelled') observer.event('jobFailed', { name, id, error })
      return
    }
    const { records, skipped, badRecords } = result.output
    status.end = { atMs, skipped }
    observer.event('jobEnded', { name, id, records, tookMs: Math.round(atMs - beganAtMs) })
    if (skipped > 0) observer.event('recordsSkipped', { name, id, skipped, ...badRecords[0] })
  }

  async function decide(ownership: Owned, plan: ComputationPlan): Promise<void> {
    const id = ownership.key.slice(prefix.length)
    const status: ComputationStatus = {
      kind,
      name,
      id,
      sizeBytes: sizeBytesOf(plan),
      beganAtMs: plan.beganAtMs,
      ...(plan.input.format === 'sql' && { isQuery: true }),
    }
    const stopping = new AbortController()
    running.set(status, stopping)
    ownership.heed(() => ownership.stopped && stopping.abort(ownership.stopped))
    if (ownership.epoch > 1) observer.event('jobResumed', { name, id })
    try {
      const result = await runProgram(createComputation(ownership, plan, status, stopping.signal))
      await ownership.resolve(result, { plan: { ...plan, files: [] }, progress: status.progress })
    } catch (error) {
      if (!stopping.signal.aborted) throw error
    } finally {
      running.delete(status)
    }
    if (ownership.outcome !== undefined) report(status, ownership.outcome)
  }

  async function cleanUp(ownership: Owned, result: Completion<Stored>): Promise<void> {
    onDecided(ownership.key, result)
    const { plan, isSwept } = ownership.state ?? {}
    if (plan !== undefined) {
      await tasks.removeAll(plan.key)
      await program.sweep?.(plan.key, !isSwept && 'output' in result ? result.output : undefined)
    }
    if (ownership.stopped !== undefined) return
    if (isSwept) await ownership.settle(result, null)
    else await ownership.giveUp({ state: { ...ownership.state, isSwept: true }, dueInMs: retainMs })
  }

  return {
    prefix,
    ttlMs,
    concurrency: 16,
    retainMs: 1,
    // Any version may clean up, or fail an overdue computation whose own version no longer runs.
    accepts(state) {
      const { plan, isSwept = false } = state ?? {}
      return plan === undefined || isSwept || versionOf(plan) === version || isOverdue(plan)
    },
    async work(ownership) {
      const plan = ownership.state?.plan
      if (plan && ownership.outcome === undefined && !isHandingOver) await decide(ownership, plan)
      if (ownership.outcome !== undefined) await cleanUp(ownership, ownership.outcome)
      else if (ownership.stopped === undefined)
        await ownership.giveUp({ state: ownership.state, dueInMs: 0 })
    },
    statuses: () => [...running.keys(), ...ended],
    handOver(reason) {
      isHandingOver = true
      for (const stopping of running.values()) stopping.abort(reason)
    },
  }
}
