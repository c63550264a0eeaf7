/**
 * Limits what the readers of one connection ask for at a time. The server drops a connection that has 64 MB pending, which fails
 * the calls of every feature on it.
 */
import type { NatsConnection } from './connection.ts'

export interface PendingReads {
  /** Runs `read` when the connection has room for this many more messages, up to `readsMax`. */
  run<Result>(count: number, read: () => Promise<Result>): Promise<Result>
  /** Counts a consumer that pulls. @returns a function that removes it. */
  addPuller(): () => void
  /** The `max_bytes` of one pull. */
  pullBytes(): number
}

/** A read by sequence has no limit in bytes. This many of the largest entries are 42 MB. */
const readsMax = 160
/** For all pulls together. A pull may wait for seconds, so each consumer has a fixed share. */
const pullsBytes = 16 * 1024 * 1024
const payloadBytesDefault = 1024 * 1024
/** The server also counts the subjects of a message. */
const subjectsBytes = 8 * 1024

const byConnection = new WeakMap<NatsConnection, PendingReads>()

export function pendingReadsOf(connection: NatsConnection): PendingReads {
  const reads = byConnection.get(connection) ?? createPendingReads(connection)
  byConnection.set(connection, reads)
  return reads
}

function createPendingReads(connection: NatsConnection): PendingReads {
  const waiters: { readonly count: number; start(): void }[] = []
  let pending = 0
  let pullers = 0

  function startWaiters(): void {
    for (let next = waiters[0]; next && pending + next.count <= readsMax; next = waiters[0]) {
      waiters.shift()
      pending += next.count
      next.start()
    }
  }

  return {
    async run(count, read) {
      if (waiters.length === 0 && pending + count <= readsMax) pending += count
      else await new Promise<void>((start) => waiters.push({ count, start }))
      try {
        return await read()
      } finally {
        pending -= count
        startWaiters()
      }
    },
    addPuller() {
      pullers += 1
      return () => {
        pullers -= 1
      }
    },
    pullBytes() {
      // The server refuses a pull that is too small for the next message.
      const largest = (connection.info?.max_payload ?? payloadBytesDefault) + subjectsBytes
      return Math.max(largest, Math.floor(pullsBytes / Math.max(1, pullers)))
    },
  }
}
