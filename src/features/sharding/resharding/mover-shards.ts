/**
 * The databases as the mover connects to them.
 */
import { ConfigurationError } from '../../../core/errors/errors.ts'
import { incrementVersion, selectHead } from '../database/ownership.ts'
import { createShard, type Shard } from '../database/shard.ts'
import { getShard, type ShardSet } from '../map/shard-map.ts'
import { withoutForeignKeys } from './schema/sqlite.ts'

export async function openMoverShard(set: ShardSet, name: string): Promise<Shard> {
  const shard = set.moverShards?.get(name) ?? getShard(set, name)
  if (shard.dialect.name !== 'sqlite') return shard
  const connection = await shard.use(async (tx) => tx, { isAutocommit: true })
  const database = withoutForeignKeys(shard.database, connection)
  return createShard({ scope: shard.scope, name, database }, set.node.runtime.timers, set.timeoutMs)
}

/** A restored copy has the same name and buckets, but it does not see a write. @throws {ConfigurationError} */
export async function requireSameDatabase(set: ShardSet, name: string): Promise<void> {
  const appShard = getShard(set, name)
  const mover = set.moverShards?.get(name)
  if (mover === undefined) return
  const version = async () => Number((await mover.run(selectHead(mover))).rows[0]?.version)
  const before = await version()
  await appShard.run(incrementVersion(appShard))
  if ((await version()) > before) return
  throw new ConfigurationError(
    `"${name}" in moverDatabases is another database than in databases; expected the same one`,
  )
}
