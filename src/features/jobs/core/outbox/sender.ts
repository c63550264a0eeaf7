/**
 * Sends the jobs of `beginIn` through the outbox, if they are stored outside the database of the transaction.
 */

import type { DatabaseStore } from '../../../../core/ports/database-store.ts'
import type { NewJob } from '../../../../core/ports/jobs/job-store.ts'
import type { HoldfastNode, Part } from '../../../../core/ports/node.ts'
import type { Transaction } from '../../../../core/ports/transaction.ts'
import { ensureSchema } from '../../../../core/runtime/migrations/sql-target.ts'
import { createOutbox, type Outbox } from '../../../messaging/outbox/outbox.ts'
import { outboxSchema } from '../../../messaging/outbox/outbox-table.ts'
import type { JobClient } from '../internal-types.ts'
import { newAliasId } from './aliases.ts'
import { getDestination, getExtendedDestination, type RelayedJob } from './destination.ts'
import { newRowId, outboxName } from './pending-rows.ts'

export interface OutboxSender {
  readonly dialect: DatabaseStore['dialect']
  /** @returns the id for the caller, and the outbox's promise if the transaction is asynchronous. */
  send(
    client: JobClient,
    tx: Transaction,
    job: NewJob,
    hasCustomId: boolean,
  ): readonly [string, unknown]
  startRelay(): Promise<void>
}

/** @param isLocal the jobs are stored in `database` too. */
export async function openOutboxSender(
  node: HoldfastNode,
  database: DatabaseStore,
  isLocal: boolean,
): Promise<OutboxSender> {
  await ensureSchema(node, database, outboxSchema)
  return {
    dialect: database.dialect,
    send: (client, tx, job, hasCustomId) =>
      sendThroughOutbox(client, tx, job, hasCustomId, isLocal),
    async startRelay() {
      getDestination(node)
      getExtendedDestination(node)
      await (getOutbox(node) as Outbox & Part).start?.()
    },
  }
}

/** Jobs promise no order, so one that cannot be stored must not stop the later jobs of its `unique` or `debounce` key. */
const getOutbox = (node: HoldfastNode): Outbox =>
  node.part('outbox', outboxName, {}, () =>
    createOutbox(node, outboxName, { followers: 'continue' }),
  )

const hashKey = new Uint8Array(32)

function sendThroughOutbox(
  client: JobClient,
  tx: Transaction,
  job: NewJob,
  hasCustomId: boolean,
  isLocal: boolean,
): readonly [string, unknown] {
  const { node, name, kind } = client.options
  const { clock, cryptography } = node.runtime
  const delivery = newAliasId(node)
  const message: RelayedJob = { name, kind, job, atMs: Math.round(clock.wallMs()), delivery }
  const destination = getDestination(node)
  const deduplication = job.debounce ?? job.unique
  const rowId = (id: string): string =>
    newRowId(node, name, id, { hasKey: deduplication !== undefined, isLocal })
  if (deduplication === undefined)
    return [job.id, getOutbox(node).send(tx, destination, message, { id: rowId(job.id) })]
  const id = hasCustomId ? job.id : delivery
  // The ciphertext of a unique job is bound to its id.
  const input = job.unique
    ? client.values.encodeInput(id, client.values.decodeInput(job))
    : job.input
  // The outbox relays messages with the same key in order, even after a failure, so the right input wins.
  const key = cryptography.hmac(hashKey, `${name}\0${deduplication.key}`)
  const aliased: RelayedJob = { ...message, job: { ...job, id, input } }
  return [id, getOutbox(node).send(tx, destination, aliased, { key, id: rowId(id) })]
}
