/**
 * Checks that a transaction of `addIn` belongs to the database of the jobs. Another database can have the same tables, for
 * example a shard, and no worker would read a job there.
 *
 * A location is the driver's description of a server and a database. Comparing it reads no table, so it takes no lock and does
 * not depend on the transaction's snapshot. An unknown location, as after a failover, is accepted if it has the job's name.
 */

import { ConfigurationError } from '../../../errors.ts'
import type { DriverContext } from '../../../ports/driver.ts'
import type { TransactionPart } from '../../../ports/transaction.ts'

export interface OwnDatabase {
  /** Records the location of the store's own connection. */
  remember(location: unknown): void
  /**
   * The check follows the insert, to save a round trip.
   * @param undo runs before a refusal, because the caller may still commit.
   * @throws {ConfigurationError}
   */
  require(location: unknown, name: string, undo: Undo | undefined): TransactionPart<void>
}

export type Undo = () => TransactionPart<void>

export function* deleteJob(scope: string, id: string): TransactionPart<void> {
  yield { text: 'DELETE FROM holdfast_job WHERE scope = ? AND id = ?', values: [scope, id] }
}

const locationsMax = 1_000

/** @param declare stores a name on the store's own connection, in the background. Only a store whose location can change needs it. */
export function createOwnDatabase(
  { namespace, observer }: Pick<DriverContext, 'namespace'> & Partial<DriverContext>,
  declare?: (name: string) => Promise<unknown>,
): OwnDatabase {
  const own = new Set<string>()
  const verified = new Set<string>()
  return {
    remember: (location) => void own.add(String(location)),
    *require(location, name, undo) {
      if (own.has(String(location)) || verified.has(String(location))) return
      const { rows } = yield {
        text: 'SELECT 1 AS found FROM holdfast_job_name WHERE namespace = ? AND name = ?',
        values: [namespace, name],
      }
      if (rows.length === 0) {
        if (undo !== undefined) yield* undo()
        // The tables may have been emptied.
        declare?.(name).catch((error: unknown) => {
          observer?.event('taskFailed', { task: `declaring "${name}" again`, error })
        })
        throw new ConfigurationError(
          `beginIn() of "${name}" got a transaction of a database that does not store its jobs, so the job would never run; give the node that database as its option database. On shards, use a transaction of pool({ acrossShards: 'atomic' }), with the node's database as defaultDatabase. If the tables were just created or emptied, try again`,
        )
      }
      if (verified.size >= locationsMax) verified.clear()
      verified.add(String(location))
    },
  }
}
