/**
 * The event loop of a member. Each tick passes all queued inputs to the protocol and then executes the outputs, so a burst of
 * proposals becomes one write and one message to each follower. An idle member sleeps until its next deadline.
 */
import { asError } from '../../../errors/describe-error.ts'
import type { Timer } from '../../../runtime/clock.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import { deadlineMs, step, take } from '../../raft/raft.ts'
import type { RaftState } from '../../raft/state.ts'
import type { RaftInput, RaftOutputs } from '../../raft/types.ts'

export interface EventLoop {
  /** Inputs are queued until this is called. */
  start(): void
  /** Queues an input and schedules a tick. */
  push(input: RaftInput): void
  /** Schedules a tick, because `gather` has new inputs. */
  wake(): void
  stop(): void
}

export interface EventLoopOptions {
  readonly runtime: Runtime
  readonly state: RaftState
  /** Returns inputs that are queued elsewhere. */
  gather(): readonly RaftInput[]
  handleOutputs(outputs: RaftOutputs): void
  /** Called once if a tick throws. */
  failed(error: Error): void
}

export function createEventLoop(options: EventLoopOptions): EventLoop {
  const { runtime, state } = options
  const { clock, timers } = runtime
  let inputs: RaftInput[] = []
  // Starts as `true`, so that `wake` does nothing before `start`.
  let scheduled = true
  let stopped = false
  let timer: { readonly atMs: number; readonly timer: Timer } | undefined

  function wake(): void {
    if (scheduled || stopped) return
    scheduled = true
    queueMicrotask(tick)
  }

  function tick(): void {
    scheduled = false
    if (stopped) return
    try {
      const nowMs = clock.monotonicMs()
      const due = inputs
      inputs = []
      for (const input of due) step(state, input, nowMs)
      for (const input of options.gather()) step(state, input, nowMs)
      if (nowMs >= deadlineMs(state)) step(state, { kind: 'time' }, nowMs)
      options.handleOutputs(take(state))
      arm(nowMs)
    } catch (error) {
      stop()
      options.failed(asError(error))
    }
  }

  /** An early timer only costs a tick, so the timer is reset only if it would be late. */
  function arm(nowMs: number): void {
    if (stopped) return
    const atMs = deadlineMs(state)
    if (timer !== undefined && timer.atMs <= atMs) return
    timer?.timer.cancel()
    const fire = (): void => {
      timer = undefined
      wake()
    }
    timer = { atMs, timer: timers.schedule(Math.max(0, atMs - nowMs), fire) }
  }

  function stop(): void {
    stopped = true
    timer?.timer.cancel()
    inputs = []
  }

  return {
    start() {
      scheduled = false
      wake()
    },
    push(input) {
      if (stopped) return
      inputs.push(input)
      wake()
    },
    wake,
    stop,
  }
}
