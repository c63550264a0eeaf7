/**
 * Makes a transaction of the pool a `broadcast()`: it writes at the source, the other databases try the changes before the commit,
 * and they get them after it.
 */
import { beginAtSource } from '../../broadcast/broadcast.ts'
import { findSourceForWrite, hopsMax, unstableSourceError } from '../../broadcast/replication.ts'
import { guardSettings } from '../../guard/settings.ts'
import { notAShardError } from '../../ownership.ts'
import type { LocalTransaction } from '../local-transaction.ts'
import { broadcastTables, type PoolTransaction } from '../transaction.ts'

export async function broadcastLocal(transaction: PoolTransaction): Promise<LocalTransaction> {
  const { context, progress } = transaction
  const { set } = context
  if (progress.broadcast) return progress.broadcast.local
  await transaction.bind([broadcastTables])
  for (let hop = 0; hop < hopsMax; hop++) {
    const source = await findSourceForWrite(set)
    if (source === undefined) throw notAShardError(context.home)
    const isNew = !transaction.locals.has(source)
    const local = await transaction.localOf(source)
    const verify = await local.asOwner(() => local.use((tx) => beginAtSource(set, source, tx)))
    if (verify) {
      const guard = guardSettings(set, source.dialect, [], true)
      local.hasGuard = guard.length > 0
      if (local.hasGuard) await local.defer(`SELECT ${guard}`)
      progress.broadcast = { local, verify: () => local.asOwner(() => local.use(verify)) }
      await transaction.addWriter(local)
      return local
    }
    if (isNew) await transaction.discard(local)
  }
  throw unstableSourceError(set)
}
