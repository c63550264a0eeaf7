/**
 * `beginIn`: a job that exists if and only if the caller's transaction commits. If the jobs are in that database, the job is
 * inserted there. Otherwise it goes through one outbox, which every started process that defines a job or workflow can relay.
 */

import {
  CapabilityMissingError,
  ConfigurationError,
  UnavailableError,
} from '../../../core/errors/errors.ts'
import type { DatabaseStore } from '../../../core/ports/database-store.ts'
import type {
  AddResult,
  JobStore,
  JoinedWrite,
  NewJob,
} from '../../../core/ports/jobs/job-store.ts'
import { engineFamily, type Joined, type Transaction } from '../../../core/ports/transaction.ts'
import { lazyModule } from '../../../core/runtime/lazy-module.ts'
import { isReplay } from '../../../core/runtime/lifecycle/calls/replay.ts'
import { openOnce } from '../../../core/runtime/lifecycle/open-once.ts'
import { commitWakes } from '../../../core/sql/join/commit-wakes.ts'
import { join } from '../../../core/sql/join/join.ts'
import { statementRunner } from '../../../core/sql/join/statement-runner.ts'
import type { JobClient } from './internal-types.ts'
import { requireOptionSupport } from './options.ts'
import { findOutboxDatabase, isDatabaseOf, relayLeftovers } from './outbox/leftovers.ts'
import type { OutboxSender } from './outbox/sender.ts'
import { openOwnDatabase, type RequireOwn } from './own-database.ts'

const loadOutbox = lazyModule(() => import('./outbox/sender.ts'))

export interface BegunInTransaction {
  readonly id: string
  /** As in `begin`. It is `undefined` if the job goes through the outbox with an `id`, `unique` or `debounce`, because only the relay finds out. */
  readonly isNew: boolean | undefined
}

export interface TransactionalProducer {
  /** Starts the relay, if jobs and transactions are in different places. Call it from the feature's `start`. */
  start(): Promise<void>
  /**
   * @param job may be a promise only if the transaction is asynchronous.
   * @param hasCustomId whether the caller chose the id.
   */
  beginIn<Tx extends Transaction>(
    tx: Tx,
    job: NewJob | Promise<NewJob>,
    hasCustomId: boolean,
  ): Joined<Tx, BegunInTransaction>
}

interface Route {
  /** An error if the jobs' engine was down. The outbox works without it. */
  readonly store: JobStore | UnavailableError
  /** Set if the node has a database, and the jobs are not in it. */
  readonly sender: OutboxSender | undefined
  /** Also set if the outbox has jobs from before a move into its database. */
  readonly relay: OutboxSender | undefined
  /** Set if the jobs are in a database. */
  readonly requireOwn?: RequireOwn | undefined
}

export const isSynchronous = (tx: Transaction): boolean => statementRunner(tx).sync

export function createTransactionalProducer(client: JobClient): TransactionalProducer {
  const { node, name } = client.options
  const wakes = commitWakes(node.runtime.timers, () =>
    client.internals.storeIfOpen()?.notify?.(name),
  )
  const mayUseOutbox = node.hasEngine('database') && !node.sharesDriver?.('jobs', 'database')
  const openSender = async (database: DatabaseStore, isLocal = false): Promise<OutboxSender> =>
    (await loadOutbox()).openOutboxSender(node, database, isLocal)
  const route = openOnce(async (): Promise<Route> => {
    const store = await client.open().catch((error: unknown) => {
      if (mayUseOutbox && error instanceof UnavailableError) return error
      throw error
    })
    if (store instanceof UnavailableError) {
      const database = await node.port('database')
      // Rows need a mark if the jobs are in this very database, and only their driver can tell.
      if (engineFamily(node.engineOf?.('jobs')) === database.dialect) throw store
      const sender = await openSender(database)
      return { store, relay: sender, sender }
    }
    const database = await findOutboxDatabase(node, store)
    const relay = database && (await openSender(database, await isDatabaseOf(store, database)))
    const requireOwn = store.database && (await openOwnDatabase(node, store, store.database))
    return { store, relay, requireOwn, sender: database === store.database ? undefined : relay }
  })
  // A node that is never started may call `beginIn` long after a deploy has replaced its files. `route` reports a failure.
  if (mayUseOutbox) loadOutbox().catch(() => {})

  /** Inserts the job itself if the store is in the transaction's database, and otherwise a row of the outbox. It is synchronous if `tx` is. */
  function write(
    tx: Transaction,
    job: NewJob,
    { store, sender, requireOwn }: Route,
    hasCustomId: boolean,
  ): unknown {
    const { dialect, sync } = statementRunner(tx)
    const isDown = store instanceof UnavailableError
    if (isDown && sender?.dialect !== dialect) {
      // The next call tries to open the store again.
      route.forget()
      throw store
    }
    if (!isDown) requireOptionSupport(store, name, job)
    const addIn = !isDown && store.database?.dialect === dialect ? store.addIn : undefined
    if (addIn !== undefined && sender?.dialect !== dialect) {
      // The driver reports through these callbacks what it has written, and a notification that it sends beside the transaction.
      let wakeUp: Promise<void> | undefined
      const waitFor = (sending: Promise<void>): void => {
        wakeUp = sending
      }
      let written: JoinedWrite | undefined
      const onWritten = (given: JoinedWrite): void => {
        written = given
      }
      const check = (): void | Promise<void> => written && requireOwn?.(tx, name, written)
      function finish(result: AddResult): BegunInTransaction {
        const begun = client.handleAddResult(job, result)
        client.expectCommit(begun.id)
        wakes.onWrite()
        return begun
      }
      const added = join(tx, () => addIn(name, job, waitFor, onWritten), node.databaseSchema)
      if (sync) {
        check()
        return finish(added as AddResult)
      }
      return Promise.resolve(added)
        .then(async (result) => {
          await check()
          return finish(result)
        })
        .finally(() => wakeUp)
    }
    if (sender?.dialect !== dialect) {
      throw new CapabilityMissingError(
        `beginIn() of ${client.subject} got a ${dialect} transaction, but the node has no such database; name it, as in holdfast({ database: postgres(pool) })`,
      )
    }
    const [id, sent] = sender.send(client, tx, job, hasCustomId)
    client.expectCommit(id, job.debounce?.key)
    const mayJoin = hasCustomId || (job.debounce ?? job.unique) !== undefined
    const begun = { id, isNew: mayJoin ? undefined : true }
    return sync ? begun : Promise.resolve(sent).then(() => begun)
  }

  return {
    async start() {
      const store = await client.open()
      const { relay } = await route()
      if (relay !== undefined) return relay.startRelay()
      const { database } = store
      // SQLite needs another file for the jobs if it is also the node's database.
      if (!node.hasEngine('database') || database === undefined || database.dialect === 'sqlite')
        return
      relayLeftovers(node, store, database, async () => (await openSender(database)).startRelay())
    },
    beginIn(tx, job, hasCustomId) {
      if (isReplay(tx)) {
        const skip = ({ id }: NewJob): BegunInTransaction => ({ id, isNew: false })
        return (job instanceof Promise ? job.then(skip) : skip(job)) as never
      }
      const openRoute = route.current
      // Write synchronously if possible, so that the insert precedes a commit that did not await it.
      if (openRoute !== undefined && !(job instanceof Promise))
        return write(tx, job, openRoute, hasCustomId) as never
      if (!isSynchronous(tx))
        return Promise.all([job, route()]).then((both) => write(tx, ...both, hasCustomId)) as never
      throw new ConfigurationError(
        `beginIn() of ${client.subject} cannot open its store within a synchronous transaction; await node.start() first`,
      )
    },
  }
}
