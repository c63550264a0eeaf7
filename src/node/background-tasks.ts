/**
 * Tracks background tasks, so that the node closes its ports only after they end. For example, a lock that times out leaves
 * the wait queue in the background. If that were cut short, the lock could be granted to a waiter that is gone.
 */
import type { Runtime } from '../core/runtime/runtime.ts'
import { sleep } from '../core/runtime/sleep.ts'

export interface BackgroundTasks {
  /** A runtime that counts the tasks that it spawns. */
  readonly runtime: Runtime
  /** Waits until no task runs, `waitMs` at most. */
  waitForIdle(waitMs: number): Promise<void>
}

export function trackBackgroundTasks(runtime: Runtime): BackgroundTasks {
  let running = 0
  let onIdle = (): void => {}
  return {
    runtime: {
      ...runtime,
      detachedTasks: runtime.detachedTasks ?? runtime.tasks,
      tasks: {
        spawn(name, work) {
          running += 1
          runtime.tasks.spawn(name, async () => {
            try {
              await work()
            } finally {
              running -= 1
              if (running === 0) onIdle()
            }
          })
        },
      },
    },
    async waitForIdle(waitMs) {
      // A part that has just been stopped may not have spawned its cleanup task yet.
      await sleep(runtime.timers, 0)
      if (running === 0) return
      await new Promise<void>((resolve) => {
        const timer = runtime.timers.schedule(waitMs, resolve)
        onIdle = () => {
          timer.cancel()
          resolve()
        }
      })
    },
  }
}
