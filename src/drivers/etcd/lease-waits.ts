/**
 * Waits for a lease by watching the keys that must be deleted first, so that a release wakes only one process.
 */
import type { PlaceInLine } from '../../core/ports/lease-store.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import { sleep } from '../../core/runtime/sleep.ts'
import type { EtcdClient } from './client.ts'
import type { KeyRange } from './protocol/transaction.ts'

export interface WaitTarget {
  readonly keys: KeyRange
  /** The keys in the range whose deletion counts. */
  readonly entries: ReadonlySet<string>
  readonly departures: number
  /** A revision at which all of these keys existed. */
  readonly revision: bigint
  /** Aborts when the waiter's session, and with it its key, is lost. */
  readonly session: AbortSignal
}

export interface LeaseWaits {
  /** Wakes the waiter once. A second call for the same target keeps the watch and replaces the callback. */
  wait(attemptId: string, line: PlaceInLine, target: WaitTarget): void
  /** Cancels the wait. */
  end(attemptId: string): void
  close(): void
}

interface Wait {
  line: PlaceInLine
  readonly what: string
  readonly stopped: AbortController
}

const pauseMs = 500

export function leaseWaits(runtime: Runtime, client: EtcdClient): LeaseWaits {
  const waits = new Map<string, Wait>()

  function end(attemptId: string): void {
    waits.get(attemptId)?.stopped.abort()
    waits.delete(attemptId)
  }

  async function watch({ stopped: { signal } }: Wait, target: WaitTarget): Promise<void> {
    const { keys, entries, departures, revision } = target
    let deletions = 0
    try {
      const from = { revision: revision + 1n, only: 'deletions' } as const
      for await (const { deleted } of client.watch(keys, from, signal)) {
        deletions += deleted.filter((key) => entries.has(key)).length
        if (deletions >= departures) return
      }
    } catch {
      // The client has reported the failure, or the changes were compacted. The waiter asks again.
      await sleep(runtime.timers, pauseMs, { signal, background: true }).catch(() => {})
    }
  }

  return {
    wait(attemptId, line, target) {
      const targetKey = `${[...target.entries].join('\n')}\n${target.departures}`
      const existing = waits.get(attemptId)
      if (existing?.what === targetKey) {
        existing.line = line
        return
      }
      end(attemptId)
      const wait: Wait = { line, what: targetKey, stopped: new AbortController() }
      waits.set(attemptId, wait)
      const { session } = target
      const wake = (): void => {
        session.removeEventListener('abort', wake)
        if (waits.get(attemptId) !== wait) return
        end(attemptId)
        wait.line.wake()
      }
      session.addEventListener('abort', wake)
      runtime.tasks.spawn('etcd-lease-wait', () => watch(wait, target).then(wake))
    },
    end,
    close() {
      for (const attemptId of [...waits.keys()]) end(attemptId)
    },
  }
}
