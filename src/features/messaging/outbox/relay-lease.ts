/**
 * Elects one relay for each database. Nodes of one namespace can have different databases, and a relay reads only its own.
 */

import type { DatabaseStore } from '../../../core/ports/database-store.ts'
import type { LeaseStore } from '../../../core/ports/lease-store.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { type LeaseHolder, leaseHolder } from '../../../core/primitives/lease/lease-holder.ts'
import { hasTable } from '../../../core/runtime/migrations/sql-target.ts'
import { textOf } from '../../../core/sql/join/runner.ts'

export interface RelayLeases {
  readonly holder: LeaseHolder
  /** The lease of this database's relay. */
  readonly name: string
}

/** How long after a relay's crash another process takes over. */
const ttlMs = 10_000

/** A clone has the id of its original, but usually another name. A failover changes neither. @returns a short digest. */
async function readDatabaseName(
  { runtime }: Pick<HoldfastNode, 'runtime'>,
  database: DatabaseStore,
): Promise<string> {
  // Processes can see one file under different paths.
  if (database.dialect === 'sqlite') return ''
  const name = database.dialect === 'mysql' ? 'hex(database())' : 'current_database()::text'
  const { rows } = await database.run({ text: `SELECT ${name} AS name`, values: [] })
  return `-${runtime.cryptography.hmac(new Uint8Array(32), textOf(rows[0]?.name)).slice(0, 16)}`
}

/** What the leases of a database's relays start with. The name of the outbox follows. */
export async function readLeasePrefix(
  node: Pick<HoldfastNode, 'runtime'>,
  database: DatabaseStore,
  databaseId: string,
): Promise<string> {
  return `outbox-relay/${databaseId}${await readDatabaseName(node, database)}/`
}

/** @returns `undefined` if no relay has ever started on this database. */
export async function findLeasePrefix(
  node: Pick<HoldfastNode, 'runtime'>,
  database: DatabaseStore,
): Promise<string | undefined> {
  if (!(await hasTable(database, 'holdfast_database'))) return undefined
  const text = 'SELECT id FROM holdfast_database WHERE one = 1'
  const [row] = (await database.run({ text, values: [] })).rows
  return row && readLeasePrefix(node, database, textOf(row.id))
}

export function createRelayLeases(
  { runtime, observer }: HoldfastNode,
  store: LeaseStore,
  outbox: string,
  prefix: string,
): RelayLeases {
  const holder = leaseHolder(runtime, store, { ttlMs, observer, subject: `outbox "${outbox}"` })
  return { holder, name: prefix + outbox }
}
