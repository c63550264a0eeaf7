/**
 * MariaDB does not detect a deadlock between `ALTER TABLE` and a transaction that has checked a foreign key against that table and
 * then reads it. Both wait for `innodb_lock_wait_timeout`, by default 50 s, as do all later queries of the table.
 */
import { lockWaitTimeout } from '../database/shard.ts'
import type { ShardSet } from '../map/shard-map.ts'
import { ask, type ConnectedShard } from './connections.ts'
import { useSettings } from './settings.ts'

/** They are few, because a statement can have rebuilt its table before it waits. */
const shortWaitsSeconds = [2, 2, 2, 4]
const ownWaitSql = `SELECT LEAST(@@innodb_lock_wait_timeout, @@lock_wait_timeout) AS seconds
  FROM DUAL WHERE VERSION() LIKE '%MariaDB%'`

/** Sends DDL with short lock waits first, and at last with the connection's own. After a failure, close the connection. */
export async function withShortWaitsFirst(
  { node, name }: ShardSet,
  shard: ConnectedShard,
  send: () => Promise<unknown>,
): Promise<void> {
  const [own] = shard.dialect.name === 'mysql' ? await ask(shard, ownWaitSql) : []
  for (const seconds of shortWaitsSeconds.filter((short) => short < Number(own?.seconds))) {
    const restore = await useSettings(shard, new Map([['innodb_lock_wait_timeout', `${seconds}`]]))
    const isSent = await send().then(
      () => true,
      (error: unknown) => {
        if (Object(error).errno !== lockWaitTimeout) throw error
        node.observer.event('shardStatementRepeated', { name, error })
        return false
      },
    )
    await restore()
    if (isSent) return
  }
  await send()
}
