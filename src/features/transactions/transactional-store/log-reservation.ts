/**
 * Prevents starvation between the processes of one store. Any commit by another process fails a transaction, so a slow one
 * would never succeed beside a busy writer. It therefore reserves the log, and the others wait until it has ended.
 *
 * A reservation is advisory, and safety rests on the version of the log. The next commit removes it.
 */
import { sleep } from '../../../core/runtime/sleep.ts'
import { type LogContext, logSpace, readHead, type StoredLog } from './redo-log.ts'

export interface LogReservation {
  /** Resolves when no other process has the log reserved. */
  wait(context: LogContext): Promise<void>
  /** Changes the version of the log, so every process must recover. It gives up if the log stays busy. */
  reserve(context: LogContext, forMs: number, isWanted: () => boolean): Promise<void>
  /** For a transaction that ended without a write. */
  release(context: LogContext): Promise<void>
}

const pollMs = 10
const triesMax = 100

export function createLogReservation(self: string, stopped: AbortSignal): LogReservation {
  async function headWhenFree(context: LogContext) {
    const { clock, timers } = context.runtime
    let seen: { readonly version: unknown; readonly atMs: number } | undefined
    for (let polls = 1; ; polls += 1) {
      const head = await readHead(context)
      const { reserved } = head.log
      if (reserved === undefined || reserved.by === self) return head
      if (seen?.version !== head.version)
        seen = { version: head.version, atMs: clock.monotonicMs() }
      // Either clock may say that its holder has died.
      const isExpired =
        clock.monotonicMs() - seen.atMs > reserved.forMs ||
        clock.wallMs() > reserved.atMs + reserved.forMs
      if (isExpired) return head
      await sleep(timers, Math.min(10, polls) * pollMs, { signal: stopped })
    }
  }

  async function write(
    context: LogContext,
    expected: bigint | 'absent',
    log: StoredLog,
  ): Promise<boolean> {
    const value = JSON.stringify(log)
    return (
      (await context.records.put({ space: logSpace, key: context.name, expected, value })) !==
      undefined
    )
  }

  return {
    wait: async (context) => void (await headWhenFree(context)),
    async reserve(context, forMs, isWanted) {
      for (let tries = 0; tries < triesMax; tries += 1) {
        const { version, log } = await headWhenFree(context)
        const reserved = { by: self, atMs: context.runtime.clock.wallMs(), forMs }
        if (!isWanted() || (await write(context, version, { ...log, reserved }))) return
      }
    },
    async release(context) {
      const { version, log } = await readHead(context)
      const { reserved, ...free } = log
      if (reserved?.by === self) await write(context, version, free)
    },
  }
}
