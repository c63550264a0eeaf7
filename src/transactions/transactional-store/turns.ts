/**
 * Prevents starvation between the processes of one store. Any commit by another process fails a transaction, so a slow one
 * would never succeed beside a busy writer. It therefore reserves the log, and the others wait until it has ended.
 *
 * A reservation is advisory, and safety rests on the version of the log. Release 0.2 ignores it, and the next commit removes
 * it.
 */
import { sleep } from '../../runtime/sleep.ts'
import { type LogSite, logSpace, readHead, type StoredLog } from './redo-log.ts'

export interface Turns {
  /** Resolves when no other process has the log reserved. */
  wait(site: LogSite): Promise<void>
  /** Changes the version of the log, so every process must recover. It gives up if the log stays busy. */
  reserve(site: LogSite, forMs: number, isWanted: () => boolean): Promise<void>
  /** For a transaction that ended without a write. */
  release(site: LogSite): Promise<void>
}

const lookEveryMs = 10
const triesMax = 100

export function turns(self: string, stopped: AbortSignal): Turns {
  async function headWhenFree(site: LogSite) {
    const { clock, timers } = site.runtime
    let seen: { readonly version: unknown; readonly atMs: number } | undefined
    for (let looks = 1; ; looks += 1) {
      const head = await readHead(site)
      const { reserved } = head.log
      if (reserved === undefined || reserved.by === self) return head
      if (seen?.version !== head.version)
        seen = { version: head.version, atMs: clock.monotonicMs() }
      // Either clock may say that its holder has died.
      const isOver =
        clock.monotonicMs() - seen.atMs > reserved.forMs ||
        clock.wallMs() > reserved.atMs + reserved.forMs
      if (isOver) return head
      await sleep(timers, Math.min(10, looks) * lookEveryMs, { signal: stopped })
    }
  }

  async function write(
    site: LogSite,
    expected: bigint | 'absent',
    log: StoredLog,
  ): Promise<boolean> {
    const value = JSON.stringify(log)
    return (
      (await site.records.put({ space: logSpace, key: site.name, expected, value })) !== undefined
    )
  }

  return {
    wait: async (site) => void (await headWhenFree(site)),
    async reserve(site, forMs, isWanted) {
      for (let tries = 0; tries < triesMax; tries += 1) {
        const { version, log } = await headWhenFree(site)
        const reserved = { by: self, atMs: site.runtime.clock.wallMs(), forMs }
        if (!isWanted() || (await write(site, version, { ...log, reserved }))) return
      }
    },
    async release(site) {
      const { version, log } = await readHead(site)
      const { reserved, ...free } = log
      if (reserved?.by === self) await write(site, version, free)
    },
  }
}
