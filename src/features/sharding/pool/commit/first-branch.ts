/**
 * Makes the default database a branch although the transaction began there. Most such transactions are never prepared, so the
 * statements that label a branch's connection wait until the prepare.
 */
import type { SessionBranch } from '../../../../core/ports/database-store.ts'
import type { ShardSet } from '../../map/shard-map.ts'
import type { Connection } from '../context.ts'
import type { LocalTransaction } from '../local-transaction.ts'
import { branchIdOf, requireBranches } from './branches.ts'

const branchWith = (set: ShardSet, local: LocalTransaction, id: string, ask: Connection['ask']) =>
  requireBranches(set, local.shard).branchOn(
    { ...local.connection, ask },
    branchIdOf(id, 1, local.shard),
  )

/** Postgres can prepare any open transaction. A second BEGIN would log a warning. */
export async function adoptOnPostgres(
  set: ShardSet,
  local: LocalTransaction,
  id: string,
): Promise<SessionBranch> {
  const branch = await branchWith(set, local, id, (text, ...values) =>
    local.connection.ask(text.replace(/^BEGIN; /, ''), ...values),
  )
  await local.asOwner(() => local.use(branch.begin))
  return branch
}

/** MySQL can prepare only what began with XA START. */
export async function firstBranchOnMysql(
  set: ShardSet,
  local: LocalTransaction,
  id: string,
): Promise<SessionBranch> {
  const { ask } = local.connection
  let isLabelled = false
  let isRollingBack = false
  const branch = await branchWith(set, local, id, async (text, ...values) => {
    if (!isLabelled && /^DO (GET|RELEASE)_LOCK/.test(text)) return []
    // After a deadlock XA END fails, and XA ROLLBACK still frees the connection.
    if (isRollingBack && text.startsWith('XA END')) return ask(text).catch(() => [])
    return ask(text, ...values)
  })
  return {
    ...branch,
    async prepare() {
      isLabelled = true
      await ask('DO GET_LOCK(?, 0)', branch.id.key)
      await branch.prepare()
    },
    rollback() {
      isRollingBack = true
      return branch.rollback()
    },
  }
}
