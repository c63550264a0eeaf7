import type { DriverContext } from '../../../ports/driver.ts'
import type { Transfer } from '../../../ports/transfer/transfer.ts'
import { runMigrations } from '../../../runtime/migrations/migrator.ts'
import { isClusterClient } from '../cluster/clients.ts'
import { markNamespace, placementOf, withKeyPrefix } from '../namespace/marks.ts'
import { type RedisTarget, withServers } from '../namespace/open.ts'
import { storedSettings } from '../namespace/settings.ts'
import { redisTarget } from '../server/migrations.ts'
import { redisCollections } from './index.ts'

export function redisTransfer(
  { client, keyPrefix }: RedisTarget,
  context: DriverContext,
  migrate: boolean,
): Promise<Transfer> {
  const { runtime, namespace } = context
  const { timers } = runtime
  return withServers(client, { timers }, async (plain, primaries) => {
    const placement = await placementOf(plain, namespace, keyPrefix)
    const connection = withKeyPrefix(plain, placement.keyPrefix)
    const settings = storedSettings(connection)
    const spreads = isClusterClient(client) || primaries.length > 1
    return {
      collections: redisCollections({ connection, runtime, timers, namespace, settings, spreads }),
      async prepare() {
        await markNamespace(connection, namespace, placement)
        await runMigrations(redisTarget(context, connection), context, migrate)
      },
      close: async () => plain.close(),
    }
  })
}
