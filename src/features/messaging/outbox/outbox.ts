/**
 * A transactional outbox: a message is written in the user's transaction, and sent after the commit.
 *
 * Guaranteed: every message of a committed transaction reaches its destination, even if this process crashes, and none of a
 * rolled-back one does. Messages with the same key are sent in order if their transactions are serialized, so write or lock
 * the key's row before sending.
 *
 * Not guaranteed: order between concurrent transactions. A message can also be stored twice if its relay is interrupted for
 * longer than the queue's deduplication window; use an inbox against that.
 */

import {
  ClosedError,
  ConfigurationError,
  InvalidArgumentError,
  isHoldfastError,
} from '../../../core/errors/errors.ts'
import {
  requireFunction,
  requireInteger,
  requireList,
  requireNode,
  requireOneOf,
  requireOptions,
  requireText,
  shownValue,
} from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { CommitStream } from '../../../core/ports/data/commit-stream.ts'
import type { DatabaseStore } from '../../../core/ports/database-store.ts'
import type { HoldfastNode, Page, Part } from '../../../core/ports/node.ts'
import type { SqlDatabase } from '../../../core/ports/sql-database.ts'
import type { Joined, Transaction } from '../../../core/ports/transaction.ts'
import { requireRemote } from '../../../core/primitives/remote-branch/require-remote.ts'
import type { RemoteBranch } from '../../../core/primitives/remote-branch/types.ts'
import { isReplay } from '../../../core/runtime/lifecycle/calls/replay.ts'
import { createLifecycle } from '../../../core/runtime/lifecycle/lifecycle.ts'
import { openOnce } from '../../../core/runtime/lifecycle/open-once.ts'
import { ensureSchema } from '../../../core/runtime/migrations/sql-target.ts'
import { settledWithin } from '../../../core/runtime/sleep.ts'
import type { SqlOutcome, SqlStatement } from '../../../core/runtime/sql.ts'
import type { StoredId } from '../../../core/sql/database-identity/stored-id.ts'
import { statementRunner } from '../../../core/sql/join/statement-runner.ts'
import { requireOpenSender } from '../dispatch/open-sender.ts'
import { messageId } from '../queue/message-options.ts'
import type { EntryOptions } from '../topic/topic-sender.ts'
import { publishBacklog } from './backlog.ts'
import { toBatchStatement, toDatabaseStore } from './batch-database.ts'
import { createDeadLetterMethods, type OutboxDeadLetter } from './dead-letters.ts'
import {
  addressOf,
  type Destination,
  type RemoteSendOptions,
  type SentLater,
} from './destination.ts'
import { applyOptionalMigrations } from './optional-migrations.ts'
import { insertRow, outboxSchema } from './outbox-table.ts'
import { createRelayLeases, type RelayLeases, readLeasePrefix } from './relay-lease.ts'
import { type RemoteRoute, relayLoop } from './relay-loop.ts'
import { remoteDestination } from './remote-destination.ts'
import { startRemoteRelay } from './remote-relay.ts'
import { checkDeferredSendOptions, prepareMessage } from './stored-message.ts'
import { relayWakes } from './writer/commit-wakes.ts'
import { createRowWriter } from './writer/row-writer.ts'

export interface Outbox {
  /** Writes a message for the service in your transaction. `to` must be the outbox's option `to`. */
  send<Tx extends Transaction, Payload>(
    tx: Tx,
    to: RemoteBranch<Payload>,
    payload: NoInfer<Payload>,
    options?: RemoteSendOptions,
  ): Joined<Tx, void>
  /**
   * Writes the message in your transaction, so it is sent if and only if you commit. The options are those of the
   * destination's `send`, and a delay counts from this call. The payload is validated with the destination's schema and
   * encoded with its codec. A synchronous transaction cannot await an asynchronous schema, so there a mismatch becomes a
   * dead letter.
   */
  send<Tx extends Transaction, Payload, Options extends EntryOptions>(
    tx: Tx,
    to: Destination<Payload, Options>,
    payload: Payload,
    options?: SentLater<Options>,
  ): Joined<Tx, void>
  /** Takes either kind of destination. The compiler reports mistakes against this last signature. */
  send<Tx extends Transaction, Payload, Options extends EntryOptions = never>(
    tx: Tx,
    to: Destination<Payload, Options> | RemoteBranch<Payload>,
    payload: NoInfer<Payload>,
    options?: [Options] extends [never] ? RemoteSendOptions : NoInfer<SentLater<Options>>,
  ): Joined<Tx, void>
  /** Runs the statements and writes a message for the service in one atomic batch. */
  sendWith<Payload>(
    statements: readonly SqlStatement[],
    to: RemoteBranch<Payload>,
    payload: NoInfer<Payload>,
    options?: RemoteSendOptions,
  ): Promise<SqlOutcome>
  /**
   * Runs the statements and writes the message in one atomic batch on the outbox's `database`. A batch that fails sends
   * nothing.
   */
  sendWith<Payload, Options extends EntryOptions>(
    statements: readonly SqlStatement[],
    to: Destination<Payload, Options>,
    payload: Payload,
    options?: SentLater<Options>,
  ): Promise<SqlOutcome>
  /** Takes either kind of destination. The compiler reports mistakes against this last signature. */
  sendWith<Payload, Options extends EntryOptions = never>(
    statements: readonly SqlStatement[],
    to: Destination<Payload, Options> | RemoteBranch<Payload>,
    payload: NoInfer<Payload>,
    options?: [Options] extends [never] ? RemoteSendOptions : NoInfer<SentLater<Options>>,
  ): Promise<SqlOutcome>
  /** Lists messages that their destination rejected permanently, and those of their keys that wait behind them. */
  deadLetters(page?: Page): AsyncIterable<OutboxDeadLetter>
  /**
   * Sends dead letters again, each followed by the messages of its key that wait behind it.
   * @returns how many were moved.
   */
  redrive(ids: readonly string[] | 'all'): Promise<number>
  /**
   * Deletes the dead letters with up to 1_000 ids. The messages that wait behind them continue in order.
   * @returns how many were deleted.
   */
  discard(ids: readonly string[]): Promise<number>
}

export interface OutboxOptions {
  /**
   * A `remoteBranch` that `send` accepts as a destination. Its address and headers are not stored, so every relay needs
   * it here. Define one outbox for each service.
   * @defaultValue only queues and topics
   */
  readonly to?: RemoteBranch<never>
  /**
   * `logicalDecoding(pool)` makes the relay follow commits in the Postgres WAL.
   * @defaultValue senders wake the relay, and it polls the table
   */
  readonly from?: CommitStream
  /**
   * A `sqliteDatabase` that holds the outbox table. `sendWith` needs it.
   * @defaultValue the node's `database`
   */
  readonly database?: SqlDatabase
  /**
   * The relay's pause after a batch that was not full. A longer pause gives larger batches and more latency. 0 to 5_000.
   * @defaultValue 10 on MySQL and MariaDB, otherwise 0
   */
  readonly everyMs?: number
  /**
   * What happens to later messages of a key after one becomes a dead letter of the outbox. With `park` they wait among the
   * dead letters until it is redriven or discarded. With `continue` they are sent, so a redrive changes the order.
   * @defaultValue 'park'
   */
  readonly followers?: 'continue' | 'park'
}

export type { OutboxDeadLetter }

const outboxNames = optionNames<OutboxOptions>(
  { to: true, from: true, database: true, everyMs: true, followers: true },
  { pollInterval: 'everyMs' },
)

/**
 * Defines a transactional outbox: a message is written in your database transaction, and is sent if and only if you
 * commit.
 *
 * From `node.start()` on, one of the processes that define the outbox relays its messages, at least once. The node's
 * `database` must be the one that your transactions use.
 *
 * @example
 * const orders = queue<{ sku: string }>(node, 'orders')
 * const events = outbox(node, 'events')
 * await tx.query('INSERT INTO orders (id) VALUES ($1)', [order.id])
 * await events.send(tx, orders, order, { key: order.customerId })
 * await tx.query('COMMIT')
 */
export function outbox(node: HoldfastNode, name: string, options: OutboxOptions = {}): Outbox {
  requireNode(node)
  requireText('name of the outbox', name, 100)
  requireOptions(`options of the outbox "${name}"`, options)
  checkOptionNames(node, `outbox "${name}"`, options, outboxNames)
  const { to, from, database, everyMs, followers = 'park' } = options
  requireOneOf(`followers of the outbox "${name}"`, followers, ['continue', 'park'])
  if (everyMs !== undefined) requireInteger(`everyMs of the outbox "${name}"`, everyMs, 0, 5_000)
  if (database !== undefined) requireFunction(`database.run of the outbox "${name}"`, database?.run)
  if (from !== undefined && typeof from?.follow !== 'function') {
    throw new InvalidArgumentError(
      `from of the outbox "${name}" is ${shownValue(from)}; expected logicalDecoding(pool)`,
    )
  }
  if (to !== undefined) requireRemote(`to of the outbox "${name}"`, to, 'msg')
  return node.part('outbox', name, options, () => {
    const remote = to && {
      target: `remote-branch/${name}`,
      destination: remoteDestination(node, 'outbox', name, to),
      startRelay: startRemoteRelay,
    }
    return createOutbox(node, name, options, remote)
  })
}

type AnyDestination = Destination<never, never> | RemoteBranch<never>

export function createOutbox(
  node: HoldfastNode,
  name: string,
  { to: service, from: stream, database: batches, everyMs, followers }: OutboxOptions,
  remote?: RemoteRoute,
): Outbox & Part {
  const { runtime, encryption } = node
  const lifecycle = createLifecycle(`outbox "${name}"`, { close })
  const sendSubject = `a message for outbox "${name}"`
  const path = `${node.namespace}/${name}`
  const batchStore = batches && toDatabaseStore(batches)
  const openStore = (): Promise<DatabaseStore> =>
    batchStore ? Promise.resolve(batchStore) : node.port('database')
  const wakes = relayWakes(runtime.timers, openStore, path)
  const writer = createRowWriter(node, {
    name,
    path,
    open: openStore,
    hasNamedDatabase: batches !== undefined || node.hasEngine('database'),
    schema: batchStore ? undefined : node.databaseSchema,
    notifies: stream === undefined,
    signal: lifecycle.signal,
  })
  let identity: StoredId | undefined
  let leases: RelayLeases | undefined
  let relaying: Promise<void> | undefined
  let withdrawGauges: (() => void) | undefined

  const open = openOnce(async (): Promise<DatabaseStore> => {
    const database = await openStore()
    await node.nameClaims?.claim('outbox', name)
    await ensureSchema(node, database, outboxSchema)
    identity = await writer.load(database)
    return database
  })

  function buildRow(given: AnyDestination, payload: unknown, options: SentLater = {}) {
    requireOpenSender(node, 'outbox', name, lifecycle.signal)
    node.nameClaims?.assert('outbox', name)
    const route = given === service ? remote : undefined
    const target = route?.target ?? addressOf(node, given)
    const to = route?.destination ?? (given as Destination<never, never>)
    checkDeferredSendOptions(node, sendSubject, to, options)
    const { id = messageId(runtime) } = options
    const { text, checking } = prepareMessage(node, to, { id, payload, options })
    const message = encryption.encrypt(text, ['outbox', name, target, id])
    const at = Math.round(runtime.clock.wallMs())
    return { target, id, message, at, checking }
  }

  async function requireValid(tx: Transaction, row: ReturnType<typeof buildRow>): Promise<void> {
    try {
      await row.checking
    } catch (error) {
      // If the transaction has ended, the relay validates the row again.
      await Promise.allSettled([(async () => writer.undo(tx, row))()])
      throw error
    }
  }

  async function close(reason: Error, drainMs: number): Promise<void> {
    wakes.stop()
    withdrawGauges?.()
    // Another relay resends unfinished messages under the same ids.
    if (relaying !== undefined) await settledWithin(runtime.timers, drainMs, relaying)
    remote?.destination.abort(reason)
    await leases?.holder.close(new ClosedError(reason.message))
  }

  return {
    send<Tx extends Transaction>(
      tx: Tx,
      to: AnyDestination,
      payload: unknown,
      options: SentLater = {},
    ): Joined<Tx, void> {
      if (isReplay(tx)) return (isAsync(tx) ? Promise.resolve() : undefined) as Joined<Tx, void>
      let row: ReturnType<typeof buildRow>
      try {
        row = buildRow(to, payload, options)
      } catch (error) {
        // So that `outbox.send(…).catch(…)` sees a bad payload.
        if (isAsync(tx) && isHoldfastError(error) && error.code === 'schema-mismatch') {
          return Promise.reject(error) as Joined<Tx, void>
        }
        throw error
      }
      const { sync, dialect } = statementRunner(tx)
      if (dialect === 'postgres' && row.id.includes('\0')) {
        const error = new InvalidArgumentError(
          `id of ${sendSubject} has a NUL character; expected none`,
        )
        return Promise.reject(error) as Joined<Tx, void>
      }
      let wakeUp: Promise<void> | undefined
      // The insert does not wait for the schema: it must not come after a commit or rollback that did not await it.
      const writing = writer.write(tx, row, (transactionId) => {
        if (stream === undefined) wakeUp = wakes.onWrite(transactionId)
      })
      if (sync) return undefined as Joined<Tx, void>
      return Promise.resolve(writing).then(
        async () => void (await Promise.all([requireValid(tx, row), wakeUp])),
      ) as Joined<Tx, void>
    },
    async sendWith(
      statements: readonly SqlStatement[],
      to: AnyDestination,
      payload: unknown,
      options?: SentLater,
    ) {
      requireList('statements', statements, 999)
      const row = buildRow(to, payload, options)
      if (batches === undefined) {
        throw new ConfigurationError(
          `the outbox "${name}" has no option database; expected a sqliteDatabase for sendWith`,
        )
      }
      await row.checking
      await open()
      const insert = toBatchStatement(insertRow(path, row))
      const outcome = await batches.run({ statements: [...statements, insert] })
      batchStore?.notify(path)
      return { ...outcome, results: outcome.results.slice(0, statements.length) }
    },
    ...createDeadLetterMethods(node, path, open),
    role: 'worker',
    ...lifecycle.running,
    async start() {
      const database = await open()
      const hasIndex = await applyOptionalMigrations(node, database, stream === undefined)
      await writer.registerRelay(database)
      await stream?.prepare(runtime, String(identity?.id), node.databaseSchema)
      const store = await node.port('leases')
      const prefix = await readLeasePrefix(node, database, String(identity?.id))
      leases ??= createRelayLeases(node, store, name, prefix)
      if (!lifecycle.signal.aborted) withdrawGauges ??= publishBacklog(node, name, database)
      relaying ??= relayLoop({
        node,
        name,
        path,
        database,
        stream,
        remote,
        everyMs,
        holdsKeys: followers !== 'continue',
        hasIndex,
        hasWaitQueue: store.capabilities.line !== 'none',
        leases,
        signal: lifecycle.signal,
      })
    },
  }
}

const isAsync = (tx: Transaction): boolean => !statementRunner(tx).sync
