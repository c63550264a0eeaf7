/**
 * Makes a transaction of the pool a `broadcast()`: it writes at the source, the other databases try the changes before the commit,
 * and they get them after it.
 */

import { beginAtSource } from '../../broadcast/broadcast.ts'
import { findSource, hopsMax, unstableSourceError } from '../../broadcast/replication.ts'
import { notAShardError } from '../../database/ownership.ts'
import { guardSettings } from '../../guard/settings.ts'
import { unsupportedSql } from '../../sql/refusal.ts'
import type { LocalTransaction } from '../local-transaction.ts'
import { broadcastTables, type PoolTransaction } from '../transaction.ts'

export async function broadcastLocal(transaction: PoolTransaction): Promise<LocalTransaction> {
  const { context, progress } = transaction
  const { set } = context
  if (progress.broadcast) return progress.broadcast.local
  await transaction.bind([broadcastTables])
  for (let hop = 0; hop < hopsMax; hop++) {
    const source = (await findSource(set))?.shard
    if (source === undefined) throw notAShardError(context.home)
    const isNew = !transaction.locals.has(source)
    const local = await transaction.localOf(source)
    const open = await local.asOwner(() => local.use((tx) => beginAtSource(set, source, tx)))
    if (open) {
      const guard = guardSettings(set, source.dialect, [], true)
      local.hasGuard = guard.length > 0
      if (local.hasGuard) await local.defer(`SELECT ${guard}`)
      progress.broadcast = {
        local,
        verify: () => local.asOwner(() => local.use(open.verify)),
        mayHaveCascaded: () => local.asOwner(() => local.use(open.mayHaveCascaded)),
      }
      await transaction.addWriter(local)
      return local
    }
    if (isNew) await transaction.discard(local)
  }
  throw unstableSourceError(set)
}

/** For a read of these tables in any database but the source. @throws {InvalidArgumentError} */
export async function requireUnaffected(
  { context: { set }, progress }: PoolTransaction,
  tables: readonly string[],
): Promise<void> {
  const isAffected =
    tables.some((table) => set.broadcast.includes(table)) ||
    (tables.some((table) => set.logicalTables.has(table)) &&
      (await progress.broadcast?.mayHaveCascaded()))
  if (!isAffected) return
  throw unsupportedSql(
    'This transaction has changed broadcast tables, and the other databases get the change after its commit',
    'Commit before you join them with sharded tables, or read the result of a cascade',
  )
}
