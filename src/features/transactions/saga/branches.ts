/**
 * Runs the parallel branches of a saga. They advance independently, and one loop stores their intents and results.
 *
 * As for single steps, an intent is durable before its call. Compensation, parking and operator requests are left to the
 * executor, once no call is in flight.
 *
 * Each step has at most one task, which is a call or the backoff after one. Only the loop changes `state`, so the results
 * of the branches cannot overwrite each other.
 */

import { notifier } from '../../../core/runtime/notifier.ts'
import { withEarlyInput } from './calls/arguments.ts'
import type { StepCall } from './calls/invoke.ts'
import { performMove } from './calls/items.ts'
import { shareOwner } from './calls/shared-owner.ts'
import type { SagaOwnership, SagaState } from './state.ts'
import {
  applyResult,
  applyTimeout,
  type CallOwner,
  type CallResult,
  type Execution,
  fitResult,
  isLost,
  planRetry,
  waitForRetry,
} from './step-call.ts'
import { readyBranches, recordIntent } from './transitions.ts'

/**
 * @param first a call whose intent is already stored.
 * @returns the unsaved state once nothing is in flight, and what a stop has left of the longest backoff.
 */
export async function runBranches(
  execution: Execution,
  ownership: SagaOwnership,
  first: StepCall,
): Promise<{ readonly state: SagaState; readonly leftMs: number }> {
  const { plan, runtime } = execution
  const { clock } = runtime
  const tasks = trackTasks(execution, ownership)
  const runMove = (index: number) => ({ kind: 'run', index }) as const
  let { state } = first
  let leftMs = 0

  function call(index: number): void {
    tasks.add(index, (owner) =>
      performMove(execution, owner, { state, move: runMove(index), input: first.input }),
    )
  }

  function onEnded(index: number, result: CallResult): void {
    const ending = fitResult(state, index, result) // other branches have added their results since the call
    state = applyResult(execution, state, runMove(index), ending, clock.wallMs())
    const pauseMs = planRetry(execution, state, runMove(index), ending)
    if (pauseMs === 0) return
    tasks.add(index, async (owner) => {
      const ownLeftMs = await waitForRetry(execution, owner, pauseMs)
      leftMs = Math.max(leftMs, ownLeftMs)
      return undefined
    })
  }

  const shouldYield = (): boolean =>
    ownership.requests.length > 0 || ownership.stopped !== undefined || execution.isDraining()

  try {
    call(first.move.index)
    for (;;) {
      state = applyTimeout(execution, state)
      const ready = shouldYield() ? [] : readyBranches(plan, state)
      const starting = ready.filter((index) => !tasks.busy.has(index))
      if (tasks.busy.size === 0 && starting.length === 0) return { state, leftMs }
      for (const index of starting) {
        state = withEarlyInput(execution, state, index, first.input)
        state = recordIntent(state, runMove(index), clock.wallMs())
      }
      // The executor stores that it is parked, and announces it.
      if (state.parked === undefined) await ownership.save(state)
      execution.onSaved()
      for (const index of starting) call(index)
      // No further call will start, so the backoffs need not run to their end.
      if (ready.length === 0 || shouldYield()) tasks.wake()
      const finished = await tasks.next()
      if (isLost(ownership)) throw ownership.stopped
      for (const [index, ending] of finished) if (ending !== undefined) onEnded(index, ending)
    }
  } finally {
    tasks.close()
  }
}

/** `undefined`: a pause is over. */
type TaskResult = CallResult | undefined

/** Tracks the running call or backoff of each step. */
function trackTasks({ runtime }: Execution, ownership: SagaOwnership) {
  const { owner, wake, close } = shareOwner(ownership)
  const changes = notifier(runtime.timers)
  const busy = new Set<number>()
  const finished: (readonly [number, Promise<TaskResult>])[] = []

  return {
    busy,
    wake,
    close,
    add(index: number, work: (owner: CallOwner) => Promise<TaskResult>): void {
      const task = work(owner())
      const onSettled = (): void => {
        finished.push([index, task])
        changes.notify()
      }
      busy.add(index)
      task.then(onSettled, onSettled)
    },
    /** Waits until at least one task has finished. */
    async next(): Promise<ReadonlyMap<number, TaskResult>> {
      while (finished.length === 0) await changes.wait()
      const results = new Map<number, TaskResult>()
      for (const [index, task] of finished.splice(0)) {
        busy.delete(index)
        results.set(index, await task)
      }
      return results
    },
  }
}
