/**
 * Checks that a transaction of `beginIn` belongs to the database of the jobs. Another database can have the same tables, for
 * example a shard or a copy, and no worker would read a job there.
 */
import { ConfigurationError } from '../../../core/errors/errors.ts'
import type { DatabaseStore } from '../../../core/ports/database-store.ts'
import type { JobStore, JoinedWrite } from '../../../core/ports/jobs/job-store.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { Transaction, TransactionPart } from '../../../core/ports/transaction.ts'
import { createDatabaseIdentity } from '../../../core/sql/database-identity/database-identity.ts'

export type RequireOwn = (tx: Transaction, name: string, write: JoinedWrite) => void | Promise<void>

const checks = new WeakMap<JobStore, Promise<RequireOwn>>()

/** All names of a store share one check. Never rejects. */
export function openOwnDatabase(
  node: HoldfastNode,
  store: JobStore,
  database: DatabaseStore,
): Promise<RequireOwn> {
  const check = checks.get(store) ?? createCheck(node, database, store.lastLocation?.())
  checks.set(store, check)
  return check
}

async function createCheck(
  node: HoldfastNode,
  database: DatabaseStore,
  location: string | undefined,
): Promise<RequireOwn> {
  const { dialect } = database
  const identity = createDatabaseIdentity(node, {
    subject: 'beginIn()',
    table: 'holdfast_job',
    open: async () => database,
    location,
  })
  if (location === undefined) await identity.locate()

  function* exists(from: string, value: string | number): TransactionPart<boolean> {
    const text = `SELECT 1 AS found FROM ${from} LIMIT 1`
    return (yield { text, values: [node.namespace, value] }).rows.length > 0
  }
  const hasName = (name: string): TransactionPart<boolean> =>
    exists('holdfast_job_name WHERE namespace = ? AND name = ?', name)

  return (tx, name, write) =>
    identity.require(tx, {
      ...write,
      dialect,
      isPlausible: () => hasName(name),
      // A copy has the name too, but no worker renews its announcement there.
      *isServed() {
        const workers = 'holdfast_job_announcement WHERE namespace = ? AND expires > ?'
        const nowMs = Math.round(node.runtime.clock.wallMs())
        return (yield* hasName(name)) && (yield* exists(workers, nowMs))
      },
      refusal: () =>
        new ConfigurationError(
          `beginIn() of "${name}" got a transaction of a database that does not store its jobs, so the job would never run; give the node that database as its option database. On shards, use a transaction of pool({ acrossShards: 'atomic' }), with the node's database as defaultDatabase`,
        ),
    })
}
