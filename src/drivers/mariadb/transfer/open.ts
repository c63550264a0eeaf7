import type { DriverContext } from '../../../ports/driver.ts'
import type { Transfer } from '../../../ports/transfer/transfer.ts'
import { ensureSchema } from '../../../runtime/migrations/sql-target.ts'
import { type Mysql2Pool, mariadbConnection } from '../client.ts'
import { mariadbDatabase } from '../database.ts'
import { mysqlJobSchemas } from '../jobs/schema.ts'
import { mariadbStoreSchema, mysqlStoreSchema } from '../schema.ts'
import type { Product } from '../server/errors.ts'
import { serverKindOf } from '../server/findings.ts'
import { mariadbCollections } from './index.ts'

export function mariadbTransfer(
  { pool, release }: { readonly pool: Mysql2Pool; release(): Promise<void> },
  context: DriverContext,
  { product, migrate }: { readonly product: Product; readonly migrate: boolean },
): Transfer {
  const { runtime } = context
  const connection = mariadbConnection(pool, { runtime, product, answerWithinMs: 120_000 })
  const database = { ...mariadbDatabase(connection.connections), migrate }
  return {
    collections: mariadbCollections({ ...context, connection, database }),
    async prepare(kinds) {
      const server = serverKindOf((await connection.settings()).version)
      await ensureSchema(
        context,
        database,
        server === 'mysql' ? mysqlStoreSchema : mariadbStoreSchema,
      )
      if (kinds.includes('jobs')) await ensureSchema(context, database, mysqlJobSchemas[server])
    },
    close: () => connection.close().finally(release),
  }
}
