/**
 * Elects one relay for each database. Nodes of one namespace can have different databases, and a relay reads only its own.
 *
 * Up to 0.4, all relays of an outbox share one lease. To exclude them, the elected relay also takes that lease, unless the
 * holder's name shows that it relays another database.
 */
import type { DatabaseStore } from '../../ports/database-store.ts'
import type { LeaseStore } from '../../ports/lease-store.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import { textOf } from '../../primitives/join/runner.ts'
import {
  type HeldLease,
  type LeaseHolder,
  leaseHolder,
} from '../../primitives/lease/lease-holder.ts'

export interface RelayLeases {
  readonly holder: LeaseHolder
  /** The lease of this database's relay. */
  readonly name: string
  /** Waits for the shared lease. @returns `undefined` if it is not needed, or `isHeld` has become false. */
  acquireShared(isHeld: () => boolean, signal: AbortSignal): Promise<HeldLease | undefined>
}

/** How long after a relay's crash another process takes over. */
const ttlMs = 10_000
/** The separator of a holder's name and its database. */
const separator = ' for database '

/** A clone has the id of its original, but usually another name. A failover changes neither. @returns a short digest. */
export async function readDatabaseName(
  { runtime }: HoldfastNode,
  database: DatabaseStore,
): Promise<string> {
  // Processes can see one file under different paths.
  if (database.dialect === 'sqlite') return ''
  const name = database.dialect === 'mysql' ? 'hex(database())' : 'current_database()::text'
  const { rows } = await database.run({ text: `SELECT ${name} AS name`, values: [] })
  return `-${runtime.cryptography.hmac(new Uint8Array(32), textOf(rows[0]?.name)).slice(0, 16)}`
}

export function createRelayLeases(
  { runtime, observer }: HoldfastNode,
  store: LeaseStore,
  outbox: string,
  databaseId: string,
): RelayLeases {
  const sharedName = `outbox/${outbox}`
  const process = `${runtime.identity.machine}/${runtime.identity.process}`.slice(0, 80)
  const holder = leaseHolder(runtime, store, {
    ttlMs,
    observer,
    subject: `outbox "${outbox}"`,
    holder: `${process}${separator}${databaseId}`,
  })

  async function isHeldForAnotherDatabase(): Promise<boolean> {
    const [current] = await store.read(sharedName)
    const id = current?.holder.split(separator)[1]
    return id !== undefined && id !== databaseId
  }

  return {
    holder,
    name: `outbox-relay/${databaseId}/${outbox}`,
    async acquireShared(isHeld, signal) {
      for (let waitMs = 0; isHeld(); waitMs = ttlMs) {
        const lease = await holder.tryAcquire(sharedName, { waitMs, signal })
        if (lease !== undefined || (await isHeldForAnotherDatabase())) return lease
      }
      return undefined
    },
  }
}
