/**
 * Finds the calls of `invalidate` whose transaction has ended. Once the outbox has been emptied after that, each of them was rolled
 * back, or its keys were removed by some process.
 */

import type { DatabaseStore } from '../../../core/ports/database-store.ts'
import { isInTransaction, type SyncSqlite } from '../../../core/runtime/sqlite/sqlite.ts'
import { parseKey } from '../../messaging/outbox/outbox-table.ts'
import { callId, type PendingCall } from './pending.ts'

export async function findEnded(
  database: DatabaseStore,
  outbox: string,
  calls: readonly PendingCall[],
): Promise<readonly PendingCall[]> {
  if (database.dialect === 'sqlite')
    return calls.filter(({ transaction }) => !isOpenOnSqlite(transaction as SyncSqlite))
  if (database.dialect === 'mysql') {
    const written = await readUncommitted(database, outbox)
    return calls.filter(({ id }) => !written.has(id))
  }
  const { rows } = await database.run({
    text: 'SELECT txid_current_snapshot()::text AS snapshot',
    values: [],
  })
  const [, next = '', running = ''] = String(rows[0]?.snapshot).split(':')
  const open = new Set(running.split(','))
  return calls.filter(
    ({ transaction }) => Number(transaction) < Number(next) && !open.has(String(transaction)),
  )
}

/** An ORM does not tell, but the relay's next statement waits for a transaction on the node's connection. */
function isOpenOnSqlite(tx: SyncSqlite): boolean {
  try {
    return typeof tx.prepare === 'function' && isInTransaction(tx) === true
  } catch {
    return false // the connection is closed
  }
}

/** MySQL lists transactions only for privileged users, but anyone can see whether their rows still exist. */
async function readUncommitted(
  database: DatabaseStore,
  outbox: string,
): Promise<ReadonlySet<string>> {
  const session = await database.session?.()
  if (session === undefined) return new Set()
  let isClean = false
  try {
    await session.ask('SET TRANSACTION ISOLATION LEVEL READ UNCOMMITTED')
    await session.ask('BEGIN')
    const rows = await session.ask(
      'SELECT DISTINCT id, at FROM holdfast_outbox WHERE outbox = ?',
      outbox,
    )
    await session.ask('COMMIT AND NO CHAIN NO RELEASE')
    isClean = true
    return new Set(rows.map(parseKey).map(({ at, id }) => callId([at, Number(id)])))
  } finally {
    session.release(isClean)
  }
}
