import type { DriverContext } from '../../../ports/driver.ts'
import type { Transfer } from '../../../ports/transfer/transfer.ts'
import { ensureSchema } from '../../../runtime/migrations/sql-target.ts'
import { databaseOfFile } from '../database.ts'
import { sqliteJobSchema } from '../jobs/tables.ts'
import { openFile } from '../migrations.ts'
import { sqliteStoreSchema } from '../schema.ts'
import { sqliteCollections } from './index.ts'

export async function sqliteTransfer(path: string, context: DriverContext): Promise<Transfer> {
  const file = await openFile(context.runtime, path)
  const database = databaseOfFile(file)
  return {
    collections: sqliteCollections({ ...context, file, database }),
    async prepare(kinds) {
      await ensureSchema(context, database, sqliteStoreSchema)
      if (kinds.includes('jobs')) await ensureSchema(context, database, sqliteJobSchema)
    },
    close: () => file.close(),
  }
}
