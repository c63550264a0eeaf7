/**
 * Guards against programs that would pass a simulation although they are broken: a handler that always throws, a promise
 * that nobody awaits, a node that is never started, and programs that do nothing.
 */
import type { Observer } from '../core/observability/observer.ts'
import type { Runtime } from '../core/runtime/runtime.ts'
import { sleep } from '../core/runtime/sleep.ts'
import { watchHandlers } from './handler-failures.ts'
import { waitForPendingWork } from './simulator/machines/pending-work.ts'
import { getRunState } from './simulator/scenario-world.ts'
import type { World } from './simulator/world.ts'

type Main = (runtime: Runtime) => Promise<void>

export interface ProgramGuards {
  observer(mayFail: readonly string[]): Partial<Observer>
  client(main: Main): Main
  /** Called when a program has returned and its node has no background work. */
  returned(runtime: Runtime): Promise<void>
  /** Called when a program has returned and its node has consumers or services. */
  started(name: string, runtime: Runtime, isStarted: () => boolean): Promise<void>
}

const startWithinMs = 10_000

export function createGuards(world: World): ProgramGuards {
  const runState = getRunState(world)
  let hasReturned = false
  let hasWorked = false
  runState.doubts.push(() =>
    hasReturned && !hasWorked && runState.reached.size === 0 && !runState.histories.isUsed()
      ? 'every program returned without waiting for anything'
      : undefined,
  )

  async function returned(runtime: Runtime): Promise<void> {
    // A failure ends the run with this event, and the timeline should show the program's end.
    if (runState.hasFailed()) return
    await waitForPendingWork(runtime)
    hasReturned = true
    // An idle program schedules two events: its start and the check for pending work.
    hasWorked ||= (runState.core.scheduler.current()?.scheduled ?? 0) > 2
  }

  return {
    observer: watchHandlers(runState),
    returned,
    client: (main) => async (runtime) => {
      await main(runtime)
      await returned(runtime)
    },
    async started(name, { timers }, isStarted) {
      hasWorked = true
      if (!isStarted()) await sleep(timers, startWithinMs)
      if (!isStarted())
        runState.fail(
          name,
          'it defines consumers, services or schedules, but never calls node.start()',
        )
    },
  }
}
