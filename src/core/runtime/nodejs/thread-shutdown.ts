/**
 * Shuts a SQLite thread down safely. Terminating a thread during a call into SQLite can abort the whole process, and
 * `process.exit()` terminates every thread at once. So each call, or each whole transaction, runs inside a guard. The main
 * thread blocks new calls and waits for the running one before it terminates the thread. An open transaction is rolled back,
 * as after a crash.
 */
import type { SyncDatabase } from '../sqlite/sqlite.ts'

/** Two flags that the threads share: whether shutdown has begun, and whether a call is running. */
export type ShutdownFlags = Int32Array<SharedArrayBuffer>

const stopping = 0
const inCall = 1

/** Longer than any commit on a disk that still works. */
const waitMsMax = 5_000

export function createShutdownFlags(): ShutdownFlags {
  return new Int32Array(new SharedArrayBuffer(8))
}

/** Called by the main thread. It blocks until no call is running. */
export function blockSqliteCalls(flags: ShutdownFlags): void {
  Atomics.store(flags, stopping, 1)
  Atomics.wait(flags, inCall, 1, waitMsMax)
}

/** Runs a call in the SQLite thread, or blocks for ever if shutdown has begun. Nested calls always run. */
export type CallGuard = <Value>(call: () => Value) => Value

export function createCallGuard(flags: ShutdownFlags): CallGuard {
  let isInside = false

  function leave(): void {
    isInside = false
    Atomics.store(flags, inCall, 0)
    // A shutdown that begins after this check sees no running call, and does not wait.
    if (Atomics.load(flags, stopping) === 1) Atomics.notify(flags, inCall)
  }

  return (call) => {
    if (isInside) return call()
    isInside = true
    Atomics.store(flags, inCall, 1)
    if (Atomics.load(flags, stopping) === 1) {
      leave()
      Atomics.wait(flags, stopping, 1) // until the thread is ended
    }
    try {
      return call()
    } finally {
      leave()
    }
  }
}

export function guardDatabase(database: SyncDatabase, guard: CallGuard): SyncDatabase {
  return {
    exec: (sql) => guard(() => database.exec(sql)),
    prepare(sql) {
      const statement = guard(() => database.prepare(sql))
      return { run: (parameters) => guard(() => statement.run(parameters)) }
    },
    close: () => guard(() => database.close()),
  }
}
