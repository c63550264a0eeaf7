/**
 * The log shipper moves the log of one generation into the archive. The database may reuse its log only after the archive
 * has confirmed it. Pieces are numbered and never replaced, so of two processes that ship at once, one is refused.
 */
import type { LogFollower, LogPiece } from '../../../core/ports/data/backup-engine.ts'
import { type Archive, type LogEnd, logName } from './archive.ts'

export interface LogShipper {
  /**
   * Archives the log up to now. Calls run one at a time.
   * @returns the latest time that can be restored.
   */
  ship(): Promise<number>
  close(): Promise<void>
}

export function createLogShipper(
  archive: Archive,
  generation: number,
  follower: LogFollower,
  end?: LogEnd,
): LogShipper {
  let { pieces = 0, untilMs = 0 } = end ?? {}
  /** A piece that was read but is not yet confirmed. After an unknown outcome, the same bytes are written under the same name. */
  let pending: LogPiece | undefined
  let previous: Promise<unknown> = Promise.resolve()

  async function shipPending(): Promise<number> {
    for (;;) {
      pending ??= await follower.read()
      const { bytes, position, hasMore } = pending
      untilMs = Math.max(untilMs, pending.untilMs)
      await archive.write(logName(generation, pieces + 1), { position, untilMs }, bytes)
      pieces += 1
      pending = undefined
      await follower.confirm(position)
      if (!hasMore) return untilMs
    }
  }

  return {
    ship() {
      // Retrying a failed round only catches up to when it started, so another round follows.
      const shipping = previous.catch(shipPending).then(shipPending)
      previous = shipping
      return shipping
    },
    close: follower.close,
  }
}
