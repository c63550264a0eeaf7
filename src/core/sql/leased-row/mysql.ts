/**
 * Watches a statement that waits for a leased row on MySQL or MariaDB. InnoDB shows who has locked a row only while a session
 * waits for it, so the statement blocks as usual and a second connection looks.
 */
import { type Ask, secondConnections } from './connections.ts'
import { findBlocker, isDenied, listIdleSessions, readToken, waitForTick } from './mysql-locks.ts'
import { idleTimeoutRemedy, type RowWait } from './row-wait.ts'
import type { LeasedRow } from './types.ts'
import { unknownBlocker, watchStatement } from './watch.ts'

export function watchOnMysql<Result>(
  tx: unknown,
  row: LeasedRow,
  statement: Promise<Result>,
): Promise<Result> {
  const { ttlMs } = row.holder

  async function inspect(ask: Ask, wait: RowWait, isWaiting: () => boolean): Promise<boolean> {
    await waitForTick(ask)
    const token = await readToken(ask, row)
    try {
      const blocker = await findBlocker(ask, row, token)
      if (!isWaiting()) return false
      if (blocker !== undefined) return await wait.handle(blocker)
      if (wait.waitedMs >= 3 * ttlMs) wait.report(unknownBlocker, idleTimeoutRemedy)
    } catch (error) {
      if (!isDenied(error)) throw error
      const suspects = await listIdleSessions(ask, wait.waitedMs)
      wait.reportIfLong(
        `${token ? `the holder of token ${token}` : unknownBlocker}${suspects && `, perhaps ${suspects}`}`,
        'KILL its session if it is frozen; Holdfast does that if you grant this user PROCESS',
      )
    }
    return false
  }

  return watchStatement(row, statement, () => secondConnections(tx, row.holder), inspect)
}
