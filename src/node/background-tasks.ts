/**
 * Background tasks of a node's parts. A lock that gives up waiting leaves the line after its caller has heard of it; the
 * node closes its ports only then, or the lock might stay taken by nobody.
 */
import type { Runtime } from '../runtime/runtime.ts'
import { sleep } from '../runtime/sleep.ts'

export interface BackgroundTasks {
  /** The same runtime, whose tasks are counted. */
  readonly runtime: Runtime
  /** Waits until no task runs, `waitMs` at most. */
  ended(waitMs: number): Promise<void>
}

export function backgroundTasks(runtime: Runtime): BackgroundTasks {
  let running = 0
  let allEnded = (): void => {}
  return {
    runtime: {
      ...runtime,
      tasks: {
        spawn(name, work) {
          running += 1
          runtime.tasks.spawn(name, async () => {
            try {
              await work()
            } finally {
              running -= 1
              if (running === 0) allEnded()
            }
          })
        },
      },
    },
    async ended(waitMs) {
      // Who was told to end a moment ago has yet to begin its last task.
      await sleep(runtime.timers, 0)
      if (running === 0) return
      await new Promise<void>((resolve) => {
        const timer = runtime.timers.schedule(waitMs, resolve)
        allEnded = () => {
          timer.cancel()
          resolve()
        }
      })
    },
  }
}
