/**
 * Shuts a SQLite thread down safely. Terminating a thread during a call into SQLite can abort the whole process, and
 * `process.exit()` terminates every thread at once. So each call, or each whole transaction, runs inside a guard. The main
 * thread blocks new calls and waits for the running one before it terminates the thread. An open transaction is rolled back,
 * as after a crash.
 */
import type { SyncDatabase } from '../sqlite/sqlite.ts'

/** Two flags that the threads share: whether shutdown has begun, and whether a call is running. */
export type GateCells = Int32Array<SharedArrayBuffer>

const shut = 0
const inside = 1

/** Longer than any commit on a disk that still works. */
const waitMsMax = 5_000

export function gateCells(): GateCells {
  return new Int32Array(new SharedArrayBuffer(8))
}

/** Called by the main thread. It blocks until no call is running. */
export function shutGate(cells: GateCells): void {
  Atomics.store(cells, shut, 1)
  Atomics.wait(cells, inside, 1, waitMsMax)
}

/** Runs a call in the SQLite thread, or blocks for ever if shutdown has begun. Nested calls always run. */
export type Pass = <Value>(call: () => Value) => Value

export function gatePass(cells: GateCells): Pass {
  let isInside = false

  function leave(): void {
    isInside = false
    Atomics.store(cells, inside, 0)
    // A shutdown that begins after this check sees no running call, and does not wait.
    if (Atomics.load(cells, shut) === 1) Atomics.notify(cells, inside)
  }

  return (call) => {
    if (isInside) return call()
    isInside = true
    Atomics.store(cells, inside, 1)
    if (Atomics.load(cells, shut) === 1) {
      leave()
      Atomics.wait(cells, shut, 1) // until the thread is ended
    }
    try {
      return call()
    } finally {
      leave()
    }
  }
}

export function gated(database: SyncDatabase, pass: Pass): SyncDatabase {
  return {
    exec: (sql) => pass(() => database.exec(sql)),
    prepare(sql) {
      const statement = pass(() => database.prepare(sql))
      return { run: (parameters) => pass(() => statement.run(parameters)) }
    },
    close: () => pass(() => database.close()),
  }
}
