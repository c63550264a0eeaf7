/**
 * `beginIn`: a job that exists if and only if the caller's transaction commits. If the jobs are in that database, the job is
 * inserted there. Otherwise it goes through one outbox, which every started process that defines a job or workflow can relay.
 */
import { CapabilityMissingError, ConfigurationError } from '../../errors.ts'
import { commitWakes } from '../../messaging/outbox/commit-wakes.ts'
import { type Outbox, outbox } from '../../messaging/outbox/outbox.ts'
import { outboxSchema } from '../../messaging/outbox/outbox-table.ts'
import type { DatabaseStore } from '../../ports/database-store.ts'
import type { JobStore, NewJob } from '../../ports/jobs/job-store.ts'
import type { HoldfastNode, Part } from '../../ports/node.ts'
import type { Joined, Transaction, TransactionPart } from '../../ports/transaction.ts'
import { join } from '../../primitives/join/join.ts'
import { statementRunner } from '../../primitives/join/statement-runner.ts'
import { openOnce } from '../../runtime/lifecycle/open-once.ts'
import { ensureSchema } from '../../runtime/migrations/sql-target.ts'
import type { JobClient } from './internal-types.ts'
import { requireOptionSupport } from './options.ts'
import { findOutboxDatabase, newAliasId } from './outbox/aliases.ts'
import { getDestination, getExtendedDestination, type RelayedJob } from './outbox/destination.ts'
import { newRowId, outboxName } from './outbox/pending-rows.ts'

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
  readonly store: JobStore
  /** The node's database, if the jobs are not in it. */
  readonly outboxDatabase: DatabaseStore | undefined
}

export const isSynchronous = (tx: Transaction): boolean => statementRunner(tx).sync

export function createTransactionalProducer(client: JobClient): TransactionalProducer {
  const { node, name } = client.options
  const wakes = commitWakes(node.runtime.timers, () =>
    client.internals.storeIfOpen()?.notify?.(name),
  )
  const route = openOnce(async (): Promise<Route> => {
    const store = await client.open()
    const outboxDatabase = await findOutboxDatabase(node, store)
    if (outboxDatabase !== undefined) await ensureSchema(node, outboxDatabase, outboxSchema)
    return { store, outboxDatabase }
  })

  function write(
    tx: Transaction,
    job: NewJob,
    { store, outboxDatabase }: Route,
    hasCustomId: boolean,
  ): unknown {
    const { dialect, sync } = statementRunner(tx)
    const { addIn } = store
    requireOptionSupport(store, name, job)
    if (
      addIn !== undefined &&
      store.database?.dialect === dialect &&
      outboxDatabase?.dialect !== dialect
    ) {
      let wakeUp: Promise<void> | undefined
      const waitFor = (sending: Promise<void>): void => {
        wakeUp = sending
      }
      const added = join(
        tx,
        function* (): TransactionPart<BegunInTransaction> {
          const begun = client.handleAddResult(job, yield* addIn(name, job, waitFor))
          client.expectCommit(begun.id)
          wakes.onWrite()
          return begun
        },
        node.databaseSchema,
      )
      return sync ? added : Promise.resolve(added).finally(() => wakeUp)
    }
    if (outboxDatabase?.dialect !== dialect) {
      throw new CapabilityMissingError(
        `beginIn() of ${client.subject} got a ${dialect} transaction, but the node has no such database; name it, as in holdfast({ database: postgres(pool) })`,
      )
    }
    const [id, sent] = sendThroughOutbox(client, tx, job, hasCustomId)
    client.expectCommit(id)
    const mayJoin = hasCustomId || (job.debounce ?? job.unique) !== undefined
    const begun = { id, isNew: mayJoin ? undefined : true }
    return sync ? begun : Promise.resolve(sent).then(() => begun)
  }

  return {
    async start() {
      if ((await route()).outboxDatabase === undefined) return
      getDestination(node)
      getExtendedDestination(node)
      await (getOutbox(node) as Outbox & Part).start?.()
    },
    beginIn(tx, job, hasCustomId) {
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

const getOutbox = (node: HoldfastNode): Outbox => outbox(node, outboxName)

const hashKey = new Uint8Array(32)

/** @returns the id for the caller, and the outbox's promise if the transaction is asynchronous. */
function sendThroughOutbox(
  client: JobClient,
  tx: Transaction,
  job: NewJob,
  hasCustomId: boolean,
): readonly [string, unknown] {
  const { node, name, kind } = client.options
  const { clock, cryptography } = node.runtime
  const message: RelayedJob = { name, kind, job, atMs: Math.round(clock.wallMs()) }
  const destination =
    (job.tags ?? job.unique) === undefined ? getDestination(node) : getExtendedDestination(node)
  const deduplication = job.debounce ?? job.unique
  if (deduplication === undefined)
    return [
      job.id,
      getOutbox(node).send(tx, destination, message, { id: newRowId(node, name, job.id) }),
    ]
  const delivery = newAliasId(node)
  const id = hasCustomId ? job.id : delivery
  // The ciphertext of a unique job is bound to its id.
  const input = job.unique
    ? client.values.encodeInput(id, client.values.decodeInput(job))
    : job.input
  // The outbox relays messages with the same key in order, even after a failure, so the right input wins.
  const key = cryptography.hmac(hashKey, `${name}\0${deduplication.key}`)
  const aliased: RelayedJob = { ...message, job: { ...job, id, input }, delivery }
  return [id, getOutbox(node).send(tx, destination, aliased, { key, id: newRowId(node, name, id) })]
}
