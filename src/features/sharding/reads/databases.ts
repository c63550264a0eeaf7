/**
 * Validates the options `databases` and `moverDatabases` of `shards`, and finds the primary and the replicas of each.
 */
import { requireList, requireObject, requireOneOf } from '../../../core/options/arguments.ts'
import type { Database, SqlDialect } from '../../../core/ports/transaction.ts'
import { requireServer } from '../../../core/sql/sql-server/reserved-connection.ts'
import type { Shard } from '../database/shard.ts'
import { requireName } from '../definition.ts'
import { replicaReadsOf } from '../read-write-split/replica-reads.ts'

type Databases = Readonly<Record<string, object>>

export function serversOf(given: object): Pick<Shard, 'database' | 'replicas'> {
  const replicas = replicaReadsOf.get(given)
  return { database: replicas?.primary ?? (given as Database<unknown>), replicas }
}

export function requireDatabases(
  subject: string,
  databases: Databases,
  dialects: readonly SqlDialect[] = ['postgres', 'sqlite', 'mysql'],
): void {
  requireObject(`databases ${subject}`, databases)
  requireList(`databases ${subject}`, Object.keys(databases), 64)
  let allowed = dialects
  for (const [name, given] of Object.entries(databases)) {
    requireName(`name of a database ${subject}`, name, /^[\w.-]+(\/[\w.-]+)*$/, 40)
    const { database } = serversOf(given)
    requireServer(`the database "${name}" ${subject}`, database, allowed)
    allowed = [database.dialect]
  }
}

export function requireMoverDatabases(
  subject: string,
  databases: Databases,
  moverDatabases: Databases,
): void {
  const { dialect } = serversOf(Object.values(databases)[0] as object).database
  requireDatabases(`in moverDatabases ${subject}`, moverDatabases, [dialect])
  for (const name of Object.keys(moverDatabases))
    requireOneOf(`a name in moverDatabases ${subject}`, name, Object.keys(databases))
}
