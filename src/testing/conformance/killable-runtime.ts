/**
 * A runtime that can be killed. After `die`, its timers never fire and its pending batches never settle, as after SIGKILL. A
 * conformance case can thus kill one client while the process keeps running.
 */
import type { Runtime } from '../../core/runtime/runtime.ts'
import type { SqlFile } from '../../core/runtime/sql.ts'

export interface KillableRuntime {
  readonly runtime: Runtime
  die(): void
}

export function killableRuntime(inner: Runtime): KillableRuntime {
  let dead = false
  const never = new Promise<never>(() => {})

  /** After `die`, new calls are not sent and pending ones never settle. */
  async function whileAlive<Value>(work: () => Promise<Value>): Promise<Value> {
    if (dead) return never
    return work().then(
      (value) => (dead ? never : value),
      (error: unknown) => (dead ? never : Promise.reject(error)),
    )
  }
  const unlessDead = (callback: () => void) => (): void => {
    if (!dead) callback()
  }
  const wrapFile = (file: SqlFile): SqlFile => ({
    run: (batch) => whileAlive(() => file.run(batch)),
    listen: (topic, wake) => file.listen(topic, unlessDead(wake)),
    close: () => file.close(),
  })

  return {
    runtime: {
      ...inner,
      timers: {
        schedule: (delayMs, callback, options) =>
          inner.timers.schedule(delayMs, unlessDead(callback), options),
        defer: (callback) => inner.timers.defer(unlessDead(callback)),
      },
      tasks: {
        spawn(name, work) {
          if (!dead) inner.tasks.spawn(name, work)
        },
      },
      sql: {
        open: (options) => whileAlive(async () => wrapFile(await inner.sql.open(options))),
      },
    },
    die() {
      dead = true
    },
  }
}
