/**
 * Runs the parallel branches of a saga. They advance independently, and one loop stores their intents and results.
 *
 * As for single steps, an intent is durable before its call. Compensation, parking and operator requests are left to the
 * executor, once no call is in flight.
 */
import { ClosedError } from '../../errors.ts'
import { notifier, subscribers } from '../../runtime/notifier.ts'
import type { SagaOwnership, SagaState } from './state.ts'
import { type AttemptEnding, withinRecord } from './step-attempt.ts'
import {
  after,
  type CallOwner,
  type Execution,
  isLost,
  pause,
  pauseAfter,
  performStep,
  type StepCall,
  tellEnding,
  timedOut,
} from './step-call.ts'
import { begun, readyBranches } from './transitions.ts'

/**
 * @param first a call whose intent is already stored.
 * @returns the unsaved state once nothing is in flight.
 */
export async function runBranches(
  execution: Execution,
  own: SagaOwnership,
  first: StepCall,
): Promise<SagaState> {
  const { plan, runtime } = execution
  const { clock } = runtime
  const flights = inFlight(execution, own)
  const runOf = (index: number) => ({ kind: 'run', index }) as const
  let { state } = first

  function call(index: number): void {
    flights.add(index, (owner) =>
      performStep(execution, owner, { state, move: runOf(index), input: first.input }),
    )
  }

  function ended(index: number, answer: AttemptEnding): void {
    const ending = withinRecord(state, answer) // other branches have added their results since the call
    state = after(execution, state, runOf(index), ending, clock.wallMs())
    if (ending.kind === 'done' || ending.kind === 'cut') return
    const pauseMs = pauseAfter(execution, state, runOf(index), ending.thrown)
    tellEnding(execution, state, runOf(index), ending, pauseMs)
    if (pauseMs > 0)
      flights.add(index, (owner) => pause(execution, owner, pauseMs).then(() => undefined))
  }

  const isWanted = (): boolean =>
    own.requests.length > 0 || own.stopped !== undefined || execution.isDraining()

  try {
    call(first.move.index)
    for (;;) {
      state = timedOut(execution, state)
      const ready = isWanted() ? [] : readyBranches(plan, state)
      const starting = ready.filter((index) => !flights.busy.has(index))
      if (flights.busy.size === 0 && starting.length === 0) return state
      for (const index of starting) state = begun(state, runOf(index), clock.wallMs())
      // The executor stores that it is parked, and announces it.
      if (state.parked === undefined) await own.save(state)
      for (const index of starting) call(index)
      if (ready.length === 0 || isWanted()) flights.wake()
      const landed = await flights.next()
      if (isLost(own)) throw own.stopped
      for (const [index, ending] of landed) if (ending !== undefined) ended(index, ending)
    }
  } finally {
    flights.close()
  }
}

/** `undefined`: a pause is over. */
type Landing = AttemptEnding | undefined

/** Tracks the running call or backoff of each step, and fans out the ownership's single listener to them. */
function inFlight({ runtime }: Execution, own: SagaOwnership) {
  const listeners = subscribers()
  const changes = notifier(runtime.timers)
  const busy = new Set<number>()
  const landed: (readonly [number, Promise<Landing>])[] = []
  let closed: Error | undefined
  own.heed(listeners.notify)

  function owner(): CallOwner {
    let unsubscribe: (() => void) | undefined
    return {
      epoch: own.epoch,
      get requests() {
        return own.requests
      },
      get stopped() {
        return own.stopped ?? closed
      },
      heed(listener) {
        unsubscribe?.()
        unsubscribe = listener && listeners.add(listener)
      },
    }
  }

  return {
    busy,
    /** Ends pauses, and lets calls look for a cancellation. */
    wake: listeners.notify,
    add(index: number, work: (owner: CallOwner) => Promise<Landing>): void {
      const flight = work(owner())
      const land = (): void => {
        landed.push([index, flight])
        changes.notify()
      }
      busy.add(index)
      flight.then(land, land)
    },
    /** Waits until at least one task has finished. */
    async next(): Promise<ReadonlyMap<number, Landing>> {
      while (landed.length === 0) await changes.wait()
      const all = new Map<number, Landing>()
      for (const [index, flight] of landed.splice(0)) {
        busy.delete(index)
        all.set(index, await flight)
      }
      return all
    },
    close(): void {
      own.heed(undefined)
      if (busy.size === 0) return
      closed = new ClosedError('the executor has left the saga')
      listeners.notify()
    },
  }
}
