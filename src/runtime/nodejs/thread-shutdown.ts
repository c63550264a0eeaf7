/**
 * Shuts a SQLite thread down safely. A thread must not be ended in the middle of a call into SQLite:
 * that can abort the whole process, and `process.exit()` ends every thread at once. So calls pass a gate, those
 * of one transaction together. Who wants to end the thread shuts the gate, waits until nobody is inside, and
 * ends it then; a transaction that was open is rolled back, as after any death.
 */
import type { SyncDatabase } from '../sqlite/sqlite.ts'

/** Two cells shared by the threads: is the gate shut, and is somebody inside? */
export type GateCells = Int32Array<SharedArrayBuffer>

const shut = 0
const inside = 1

/** Longer than any commit on a disk that still works. */
const waitMsMax = 5_000

export function gateCells(): GateCells {
  return new Int32Array(new SharedArrayBuffer(8))
}

/** From the other thread: blocks until no call is under way. */
export function shutGate(cells: GateCells): void {
  Atomics.store(cells, shut, 1)
  Atomics.wait(cells, inside, 1, waitMsMax)
}

/** In the file's own thread: runs a call, or stops there for ever. Calls within one that passed do so, too. */
export type Pass = <Value>(call: () => Value) => Value

export function gatePass(cells: GateCells): Pass {
  let isInside = false

  function leave(): void {
    isInside = false
    Atomics.store(cells, inside, 0)
    // Whoever shuts the gate after this look finds nobody inside, and does not wait.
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
