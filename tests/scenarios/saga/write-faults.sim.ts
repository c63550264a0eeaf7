/**
 * Faults aimed at writes: now and then a process dies while a record that it sent is on its way to the
 * store, or loses the store for longer than a write is repeated. Random faults strike by the clock and hardly
 * ever meet the moment between a write and its answer, which is the only one at which it shows that something
 * was done before it was durable.
 */

import { type Runtime, sleep } from '../../../src/api/runtime.ts'
import { UnavailableError } from '../../../src/core/errors/errors.ts'
import type { RecordStore } from '../../../src/core/ports/record-store.ts'
import type { Process } from '../../../src/testing/simulator/world.ts'

const crashShare = 0.1
/** Time enough for whatever did not wait for the write to reach another machine. */
const inTransitMs = 200
const outageShare = 0.03
/** Mostly longer than a write is repeated, and over before the right of its owner has run out. */
const outageMs = 800

export interface WriteFaults {
  readonly runtime: Runtime
  readonly process: Process
  /** Not for ever: a crash also recovers, and hides a process that does nothing but hold on. */
  readonly isTime: () => boolean
}

export function withWriteFaults(
  store: RecordStore,
  { runtime, process, isTime }: WriteFaults,
): RecordStore {
  const random = (): number => runtime.random.fraction('write-faults')
  let outageEndMs = 0
  return {
    ...store,
    async put(write) {
      const nowMs = runtime.clock.monotonicMs()
      if (isTime() && random() < outageShare) outageEndMs = nowMs + outageMs
      if (nowMs < outageEndMs) throw new UnavailableError('the store is out of reach')
      if (!isTime() || random() >= crashShare) return store.put(write)
      // Half of these writes arrive, and only their answer is lost with the process.
      if (random() < 0.5) store.put(write).catch(() => {})
      await sleep(runtime.timers, random() * inTransitMs)
      process.kill()
      process.restart()
      return new Promise(() => {})
    },
  }
}
