/**
 * Limits what the readers of one connection ask for at a time. The server drops a connection that has 64 MB pending, which fails
 * the calls of every feature on it.
 */
import type { NatsConnection } from './connection.ts'

export interface PendingReads {
  /** Runs a read of one message when the connection has room for it. */
  run<Result>(read: () => Promise<Result>): Promise<Result>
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
  const waiters: (() => void)[] = []
  let pending = 0
  let pullers = 0

  return {
    async run(read) {
      if (pending < readsMax) pending += 1
      else await new Promise<void>((start) => waiters.push(start))
      try {
        return await read()
      } finally {
        const next = waiters.shift()
        if (next === undefined) pending -= 1
        else next()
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
