import type { DriverContext } from '../../../ports/driver.ts'
import type { Transfer } from '../../../ports/transfer/transfer.ts'
import { ensureSchema } from '../../../runtime/migrations/sql-target.ts'
import { unreported } from '../../shared/connection/outages.ts'
import { postgresConnection } from '../client.ts'
import { postgresDatabase } from '../database.ts'
import { postgresJobSchema } from '../jobs/schema.ts'
import type { ClientSource } from '../server/client-source.ts'
import type { PostgresSettings } from '../server/options.ts'
import { postgresStoreSchema } from '../server/schema.ts'
import { postgresCollections } from './index.ts'

export async function postgresTransfer(
  source: ClientSource,
  context: DriverContext,
  { schema, migrate }: PostgresSettings,
): Promise<Transfer> {
  const { timers } = context.runtime
  const { client, release } = await source.open(timers, unreported)
  const options = { timers, schema, isPrepared: false, answerWithinMs: 120_000 }
  const connection = postgresConnection(client, options)
  const database = { ...postgresDatabase(connection, timers, schema), migrate }
  return {
    collections: postgresCollections({ ...context, connection, database }),
    async prepare(kinds) {
      await ensureSchema(context, database, postgresStoreSchema)
      if (kinds.includes('jobs')) await ensureSchema(context, database, postgresJobSchema)
    },
    close: () => connection.close().finally(release),
  }
}
