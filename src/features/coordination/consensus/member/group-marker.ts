/**
 * The marker of a Raft group: a record in the shared store that says that the group exists. Every member that has a log
 * writes it. While it is absent, a majority of the founders may begin the group without the others.
 *
 * Not guaranteed: that the marker exists while the store is down. The group does not depend on the store to make progress.
 */
import type { RecordStore } from '../../../../core/ports/record-store.ts'
import { trackOutage } from '../../../../core/runtime/lifecycle/outage.ts'
import { repeatUntilStopped } from '../../../../core/runtime/lifecycle/retry-loop.ts'
import { notifier } from '../../../../core/runtime/notifier.ts'
import { settledWithin } from '../../../../core/runtime/sleep.ts'
import type { LogOptions } from './log.ts'

export interface GroupMarker {
  /** Whether a recent check found no marker in the store, and an empty log in every registered process. */
  isGroupNew(): boolean
  start(hasLog: () => boolean): void
  /** Call it once the log has entries. Waits for the marker, for a limited time and only once. Never rejects. */
  waitUntilWritten(): Promise<void>
  close(): Promise<void>
}

const space = 'raft-groups'
const pollMs = 250
/** Longer than a poll, which waits up to a second for a process. */
const checkValidMs = 2_000
const writeWaitMs = 1_000
/** On an engine that can lose writes. */
const rewriteMs = 60_000

export function createGroupMarker(options: LogOptions): GroupMarker {
  const { node, peers, founders, groupId, subject } = options
  const { clock, timers } = node.runtime
  const { process } = peers.self
  const needsCheck = options.bootstrap === undefined && founders.includes(process)
  const stopped = new AbortController()
  const wake = notifier(timers)
  /** When the last check began, if it found the group new. */
  let newAtMs = -Infinity
  let writing: Promise<unknown> | undefined
  let firstWait: Promise<void> | undefined
  /** The marker is stored, or never will be. */
  const { promise: finished, resolve: finish } = Promise.withResolvers<void>()

  async function checkIsNew(records: RecordStore): Promise<void> {
    const checkedAtMs = clock.monotonicMs()
    const others = peers.current().filter((peer) => peer.process !== process)
    const responses = await Promise.all(others.map((peer) => peers.describe(peer.address)))
    const areEmpty = responses.every(
      (response) => response !== undefined && response.hasLog !== true,
    )
    const isNew = (await records.get(space, groupId)) === undefined && areEmpty
    newAtMs = isNew ? checkedAtMs : -Infinity
  }

  /** @returns the pause before the next step. */
  async function step(hasLog: () => boolean): Promise<number> {
    // A majority of one or two founders is all of them.
    const records = founders.length > 2 ? await node.sharedPort?.('records') : undefined
    if (records === undefined) {
      finish()
      stopped.abort()
      return 0
    }
    if (!hasLog()) {
      if (needsCheck) await checkIsNew(records)
      return pollMs
    }
    const value = JSON.stringify({ group: subject, founders })
    writing = records.put({ space, key: groupId, expected: 'absent', value, evenIfFull: true })
    await writing
    finish()
    if (records.capabilities.forgets === 'never') stopped.abort()
    return rewriteMs
  }

  return {
    isGroupNew: () => clock.monotonicMs() - newAtMs < checkValidMs,
    start(hasLog) {
      const { signal } = stopped
      const task = `the record that ${subject} exists`
      const retries = {
        signal,
        wake,
        background: true,
        stream: 'raft-group-marker',
        outage: trackOutage(node, { task, signal }),
        backoff: { baseMs: 100, capMs: 5_000 },
      }
      void repeatUntilStopped(node.runtime, retries, () => step(hasLog))
    },
    waitUntilWritten() {
      if (firstWait === undefined && writing === undefined) wake.notify()
      firstWait ??= settledWithin(timers, Math.min(writeWaitMs, options.timeoutMs / 2), finished)
      return firstWait
    },
    async close() {
      stopped.abort()
      finish()
      if (writing) await settledWithin(timers, writeWaitMs, writing)
    },
  }
}
