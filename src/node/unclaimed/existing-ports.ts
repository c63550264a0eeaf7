/**
 * A SQL driver creates the tables of a port at its first use. A check for unclaimed work must not be that use.
 */
import type { Stores } from '../../core/ports/driver.ts'
import { hasTable } from '../../core/runtime/migrations/sql-target.ts'

const tables = {
  jobs: 'holdfast_job_name',
  queues: 'holdfast_queue',
  records: 'holdfast_record',
  leases: 'holdfast_queue',
  database: 'holdfast_outbox',
} as const

export type ExistingPort = keyof typeof tables

/** Whether reading this port of an open driver creates nothing. For `database`, that is reading its outboxes. */
export async function portExists(stores: Partial<Stores>, port: ExistingPort): Promise<boolean> {
  const { database } = stores
  if (stores[port] === undefined) return false
  if (database === undefined) return true
  const isDocument = port === 'records' && database.dialect === 'sqlite'
  return hasTable(database, isDocument ? 'holdfast_document' : tables[port])
}
