/**
 * Where the markers of a branch are: in its only database, or in the shard of each input's key. A resharding copies them with
 * the rows.
 *
 * A *marker* is the row that records how far one transaction has got in this branch (`participant/marker-table.ts`). The first
 * phase (`try` or `action`) writes it, and the second (`confirm`, `cancel` or `compensate`) must find it in the same shard.
 *
 * The hard case is a request whose input gives no shard key. Suppose that a `try` failed because `shardKey` threw, and its
 * `cancel` arrives. The cancel must succeed, or the coordinator would retry it for ever. But a late copy of the `try` may still
 * reach a process whose `shardKey` accepts the input. So `withoutShard` stores a refusal in every shard, which stops that copy,
 * and succeeds only if no shard has applied the branch.
 */

import {
  ConfigurationError,
  InvalidArgumentError,
  isHoldfastError,
  isRefusal,
  refuse,
} from '../../../core/errors/errors.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { Database, DatabaseTransactionOptions } from '../../../core/ports/transaction.ts'
import { type OpenOnce, openOnce } from '../../../core/runtime/lifecycle/open-once.ts'
import { untilAborted } from '../../../core/runtime/lifecycle/until-aborted.ts'
import { ensureSchema } from '../../../core/runtime/migrations/sql-target.ts'
import { settledWithin } from '../../../core/runtime/sleep.ts'
import { inSchema } from '../../../core/runtime/text/sql-schema-names.ts'
import { isMissingTable } from '../../../core/sql/join/join.ts'
import { migratedDatabase, runAlone } from '../../../core/sql/join/run-alone.ts'
import { textOf } from '../../../core/sql/join/runner.ts'
import { type ShardAccess, shardAccess } from '../../../core/sql/join/shard-access.ts'
import { heldMs, participantSchema, triedMs } from '../participant/marker-table.ts'
import { createParticipant } from '../participant/node-participant.ts'
import { runAsync, runSync } from '../participant/savepoints.ts'
import { publishTriedMarkers } from '../participant/tried-markers.ts'
import type { Participant, SyncTransaction } from '../participant/types.ts'
import { fromSuffix } from './accepted-input.ts'
import { missingBranchError } from './responses.ts'
import type { AnyOptions, ReceivedCall } from './types.ts'

export interface MarkerDatabases {
  start(): Promise<void>
  /** @returns what the work returns, or `[]` for a rollback that has no shard and nothing to undo. */
  transaction(
    received: ReceivedCall,
    work: (tx: unknown, participant: Participant) => unknown,
    options: DatabaseTransactionOptions,
  ): Promise<unknown>
}

type Open = OpenOnce<Participant>

/** How long the start waits for a shard that does not respond. */
const startMs = 5_000

export function isSynchronous({ database }: Pick<AnyOptions, 'database'>): boolean {
  const [first = database] = shardAccess.get(database)?.databases ?? []
  return first.dialect === 'sqlite' && !first.allowsAsyncWork
}

export function markerDatabases(
  node: HoldfastNode,
  name: string,
  options: AnyOptions,
  retainMs: number,
): MarkerDatabases {
  const { database, appliedRetainMs } = options
  // Whether tries that never got a second phase are reported (`tried-markers.ts`). Not with shards: a resharding leaves
  // outdated copies of markers, which would look like such tries.
  const isWatched = options.try !== undefined && !shardAccess.has(database)
  const appliedOffsetMs = isWatched ? triedMs : heldMs
  const opener = (one: Database<unknown>): Open =>
    openOnce(async () => {
      const retention = { retainMs, appliedRetainMs, appliedOffsetMs, schema: one.schema }
      const participant = createParticipant(node, name, retention)
      await participant.start?.()
      // On a synchronous connection, the first use creates the table.
      if (!isSynchronous(options))
        await ensureSchema(node, migratedDatabase(one), participantSchema)
      if (isWatched) publishTriedMarkers(node, name, one)
      return participant
    })
  const shards = shardAccess.get(database)
  if (shards !== undefined) {
    const openers = new Map(shards.databases.map((one) => [one, opener(one)]))
    return shardedMarkers(node, name, options, shards, openers)
  }
  const open = opener(database)
  return {
    start: async () => void (await open()),
    transaction: (_, work, settings) =>
      database.transaction((tx) => work(tx, open.current as Participant), settings),
  }
}

function shardedMarkers(
  node: HoldfastNode,
  name: string,
  options: AnyOptions,
  shards: ShardAccess,
  openers: ReadonlyMap<Database<unknown>, Open>,
): MarkerDatabases {
  const scope = `${node.namespace}/${name}`

  /** Other shards can have an older copy of a marker, so the latest state counts. */
  async function findMarker(id: string): Promise<{ state: string; result: string } | undefined> {
    const text = 'SELECT state, result FROM holdfast_effects WHERE scope = ? AND id = ?'
    const reads = shards.databases.map((one) =>
      runAlone(one, inSchema(text, one.schema), scope, id).catch((error) =>
        isMissingTable(error) ? [] : Promise.reject(error),
      ),
    )
    const markers = (await Promise.all(reads))
      .flat()
      .map(({ state, result }) => ({ state: textOf(state), result: textOf(result) }))
    const inState = (wanted: string) => markers.find(({ state }) => state === wanted)
    return inState('undone') ?? inState('confirmed') ?? inState('applied')
  }

  /** The key of a second phase is that of the accepted input, which the schema may now reject. */
  async function restoreInput({ context: { id, signal }, input }: ReceivedCall): Promise<void> {
    const { result = 'null' } = (await untilAborted(findMarker(id), signal)) ?? {}
    if (result !== 'null')
      input.restore(fromSuffix(node.encryption.decrypt(result, ['effect', scope, id])))
  }

  /** Records a refusal in each shard that has no marker. It waits for a first phase that is running. */
  async function refuseEverywhere({ id, signal }: ReceivedCall['context']): Promise<void> {
    const run = isSynchronous(options) ? runSync : runAsync
    function* record(tx: unknown, once: Participant): Generator<unknown, void, unknown> {
      try {
        yield once.apply(tx as SyncTransaction, id, () => refuse(`"${id}" was rolled back`))
      } catch (error) {
        if (!isRefusal(error)) throw error
      }
    }
    for (const [database, open] of openers) {
      const once = await untilAborted(open(), signal)
      const settings = { isolation: 'read committed', signal } as const
      await database.transaction((tx) => run(record(tx, once)), settings)
    }
  }

  /**
   * Handles a request whose input has no valid shard key here. Another replica, or this one before a deploy, may have found a
   * key in the same input and applied the branch. Only the rollback of a branch that is not applied anywhere succeeds.
   */
  async function withoutShard({ call, context }: ReceivedCall, cause: unknown): Promise<[]> {
    async function requireNotApplied(): Promise<void> {
      const marker = await untilAborted(findMarker(context.id), context.signal)
      if (marker === undefined && call.isApplied) throw missingBranchError(context.id)
      if (marker === undefined || marker.state === 'undone') return
      const message = `"${context.id}" was applied, but its input now has no valid shard key`
      throw new InvalidArgumentError(message, { cause })
    }
    // Checked before any refusal is stored, so that an applied branch gets no contradicting markers in other shards.
    await requireNotApplied()
    if (call.operation !== 'cancel' && call.operation !== 'compensate') throw cause
    await refuseEverywhere(context)
    // Checked again, because a first phase may have committed in a shard before the refusal got there.
    await requireNotApplied()
    return []
  }

  const transaction: MarkerDatabases['transaction'] = async (received, work, settings) => {
    if (!received.input.isValid) await restoreInput(received)
    let key: unknown
    try {
      key = options.shardKey?.(received.input.read())
    } catch (cause) {
      return withoutShard(received, cause)
    }
    let open: Open | undefined
    let hasRun = false
    function begin(tx: unknown, database: Database<unknown>): unknown {
      open = openers.get(database)
      // The shard is known only inside its transaction. If it is not open yet, this transaction stays empty and is repeated
      // below.
      if (open?.current === undefined) return undefined
      hasRun = true
      return work(tx, open.current)
    }
    try {
      const result = await shards.transaction(key, begin, settings)
      if (hasRun) return result
    } catch (error) {
      const isInvalid = isHoldfastError(error) && error.code === 'invalid-argument'
      // The error is about the key if it came before `begin` was called, and names no shard as the errors of a database do.
      const isKeyRejected = isInvalid && open === undefined && !('shard' in error.details)
      if (isKeyRejected) return withoutShard(received, error)
      throw error
    }
    // The shard was down at the start, and its table cannot be created inside a transaction.
    await untilAborted((open as Open)(), settings.signal)
    return transaction(received, work, settings)
  }

  return {
    transaction,
    async start() {
      const failures: unknown[] = []
      const attempts = [...openers.values()].map((open) =>
        open().catch((error) => failures.push(error)),
      )
      await settledWithin(node.runtime.timers, startMs, Promise.all(attempts))
      // The requests for a shard that is down try again, and report it.
      const misconfigured = failures.find((error) => error instanceof ConfigurationError)
      if (misconfigured !== undefined) throw misconfigured
    },
  }
}
