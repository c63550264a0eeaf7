/**
 * Opens a SQLite file for `holdfast move`.
 */

import type { TransferContext } from '../../../core/ports/driver.ts'
import type { Collections, Transfer } from '../../../core/ports/transfer/transfer.ts'
import { ensureSchema } from '../../../core/runtime/migrations/sql-target.ts'
import { isOwnersScope, namespaceOfScope } from '../../shared/connection/namespaces.ts'
import {
  clearSql,
  clearSqlCache,
  clearSqlSpace,
  type Deletions,
} from '../../shared/transfer/sql-clear.ts'
import { sqlErasure } from '../../shared/transfer/sql-erasure.ts'
import { sqlLeftovers } from '../../shared/transfer/sql-leftovers.ts'
import { sqlRates } from '../../shared/transfer/sql-rates.ts'
import { sqlAdditions, sqlMark } from '../../shared/transfer/sql-records.ts'
import { highestOf, type SqlStore } from '../../shared/transfer/sql-store.ts'
import { databaseFromFile } from '../database.ts'
import { sqliteJobSchema } from '../jobs/schema.ts'
import { sqliteStoreSchema } from '../schema.ts'
import { sqliteSearch } from '../search/search.ts'
import type { SqliteTransferContext } from './context.ts'
import { openGuardedFile } from './guarded-file.ts'
import { sqliteJobCollection } from './jobs.ts'
import { sqliteLogTransfer } from './logs.ts'
import { sqliteQueueTransfer } from './queues.ts'
import { sqliteRecordItems, sqliteStore } from './records.ts'

/** Triggers delete what belongs to a job. */
const jobDeletions: Deletions = ['job', 'job_rate', 'job_linger'].map((table) => [
  table,
  'scope = ?',
])

/** A power cut can roll back `last`, but not `reserved`. */
const HIGHEST = `
  SELECT CAST(next_number AS TEXT) AS number FROM holdfast_counter
  UNION ALL SELECT CAST(incarnation AS TEXT) FROM holdfast_registry_counter
  UNION ALL SELECT CAST(CASE WHEN boot = ? THEN last ELSE max(last, reserved) END AS TEXT) FROM holdfast_lease_token`

export async function sqliteTransfer(path: string, context: TransferContext): Promise<Transfer> {
  const { runtime, namespace } = context
  const file = await openGuardedFile(runtime, path, context.isErasure)
  const database = databaseFromFile(file)
  const transferContext = { runtime, namespace, file, database }
  const store = sqliteStore(transferContext)
  const records = sqliteRecordItems(transferContext, context.isErasure)
  const nowMs = async (): Promise<number> => Math.floor(runtime.clock.wallMs())
  const isOld = (): boolean => file.oldNamespaces().includes(namespace)
  return {
    collections: {
      ...sqliteCollections(transferContext),
      // The names in such a file are known only after its upgrade.
      records: { ...records, names: async () => (isOld() ? ['(release 0.1)'] : records.names()) },
    },
    database,
    search: sqliteSearch(file, { runtime, namespace, durability: 'full' }),
    identity: `sqlite ${(await runtime.disk.stat(path))?.id ?? path}`,
    valueBytesMax: { records: 1_000_000 },
    namespaces: async () => [...file.oldNamespaces(), ...(await listNamespaces(store))],
    activity: async () =>
      (await file.isOpenElsewhere())
        ? [{ what: 'a process that has the file open', id: 'file' }]
        : [],
    nowMs,
    highestNumber: async () => highestOf(await store.query(HIGHEST, [runtime.clock.bootId])),
    additions: sqlAdditions(store, 'holdfast_document_addition', 'forget_ms'),
    leftovers: () => sqlLeftovers(store),
    ...sqlMark(store, 'holdfast_document'),
    async prepare(kinds) {
      await file.prepare()
      await ensureSchema(context, database, sqliteStoreSchema)
      if (kinds.includes('jobs')) await ensureSchema(context, database, sqliteJobSchema)
    },
    rates: sqlRates(store),
    erasure: sqlErasure(store, database, nowMs),
    clearCache: () => clearSqlCache(store),
    clearSpace: (space) => clearSqlSpace(store, space),
    clear: (kind) => clearSql(store, kind, jobDeletions),
    close: file.close,
  }
}

async function listNamespaces({ query, queryIfExists }: SqlStore): Promise<readonly string[]> {
  const spaces = await query('SELECT DISTINCT space FROM holdfast_document')
  const namespaces = spaces
    .map(({ space }) => String(space))
    .filter((space) => !isOwnersScope(space))
    .flatMap((space) => namespaceOfScope(space) ?? [])
  for (const table of ['holdfast_queue', 'holdfast_log', 'holdfast_job_name']) {
    const rows = await queryIfExists(table, `SELECT DISTINCT namespace FROM ${table}`)
    namespaces.push(...rows.map(({ namespace }) => String(namespace)))
  }
  return [...new Set(namespaces)]
}

/** The collections of a SQLite file, for `holdfast move`. */
function sqliteCollections(context: SqliteTransferContext): Collections {
  return {
    jobs: sqliteJobCollection(context),
    queues: sqliteQueueTransfer(context),
    logs: sqliteLogTransfer(context),
  }
}
