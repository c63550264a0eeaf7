/**
 * Makes a transaction of the pool a broadcast: it writes at the source, and the other databases repeat the row events.
 *
 * They usually do so at the commit, on connections of their own. A transaction that also uses sharded tables must see its changes
 * there. It shares the broadcast: its own parts repeat the events, and in an atomic pool they all commit in two phases.
 *
 * A part (`LocalTransaction`) is the transaction's connection to one database. `progress.broadcast` has these states:
 *
 *     absent                     no broadcast table has been written
 *     without `shared`           only the source has the changes; if the transaction uses nothing else, it ends by `propose`
 *     `shared` and `isShared`    every part has the new version, and has repeated all events so far
 *     `shared` alone             the source has run another statement, so the events after `shared.lastId` are still to be repeated
 *
 * Each write to a broadcast table clears `isShared`, and `share` sets it. The guard's variables on a connection allow either a
 * broadcast or shard keys, never both. So they are switched for each broadcast statement, and `restoreGuard` switches them
 * back.
 */

import { ConfigurationError, StoreBusyError } from '../../../../core/errors/errors.ts'
import { withCascades } from '../../broadcast/moving.ts'
import { completeCopies, type Proposal, propose } from '../../broadcast/proposal.ts'
import { applyActions, type Outcome, sessionSql, takeVersion } from '../../broadcast/replay/copy.ts'
import {
  forgetSource,
  hopsMax,
  knownSource,
  prepareBroadcast,
  unstableSourceError,
} from '../../broadcast/replication.ts'
import { mayCascade } from '../../broadcast/rewrites.ts'
import {
  beginAtSource,
  endAtSource,
  hasCascaded,
  type OpenBroadcast,
  readRecorded,
  sourceSettings,
} from '../../broadcast/source.ts'
import { writeState } from '../../broadcast/state.ts'
import { runSteps, type Steps, statements } from '../../database/shard.ts'
import { clearGuardSql, guardSettings } from '../../guard/settings.ts'
import type { Router } from '../../map/router.ts'
import { getShard } from '../../map/shard-map.ts'
import type { SqlRequest, SqlResult } from '../../sql/pool/types.ts'
import { unsupportedSql } from '../../sql/refusal.ts'
import type { LocalTransaction } from '../local-transaction.ts'
import { broadcastTables, type PoolBroadcast, type PoolTransaction } from '../transaction.ts'

const run = <Result>(local: LocalTransaction, steps: Steps<Result>): Promise<Result> =>
  local.asOwner(() => local.use((tx) => runSteps(local.shard.dialect, tx, steps)))

/** Gives the guard the keys that the transaction has fenced there. */
async function restoreGuard(
  { context: { set }, progress }: PoolTransaction,
  local: LocalTransaction,
): Promise<void> {
  if (set.guard === false) return
  const { dialect } = local.shard
  const keys = [...progress.keys.values()]
    .filter((one) => one.local === local)
    .map(({ key }) => key)
  const settings = guardSettings(set, dialect, keys, true)
  await local.defer(keys.length > 0 ? `SELECT ${settings}` : clearGuardSql(dialect))
}

async function begin(transaction: PoolTransaction, router: Router): Promise<PoolBroadcast> {
  const { set } = router
  await transaction.bind([broadcastTables])
  for (let hop = 0; hop < hopsMax; hop++) {
    const known = hop === 0 ? knownSource(set) : undefined
    const source = known ?? (await prepareBroadcast(set))
    const isNew = !transaction.locals.has(source)
    const local = await transaction.localOf(source)
    // This waits for the lock of an earlier broadcast, which may be waiting for this transaction's rows in another database. No
    // database would see that deadlock, so the wait is limited.
    if (transaction.progress.writers.size > 0) await local.limitLockWaits()
    local.hasGuard ||= set.guard !== false
    const open = await run(local, beginAtSource(router, source, known === undefined))
    if (open) {
      await transaction.addWriter(local)
      return { local, open, verify: () => verifyForMigration(transaction) }
    }
    if (isNew) await transaction.discard(local)
    else await restoreGuard(transaction, local)
  }
  throw unstableSourceError(set)
}

/** Whether the transaction has fenced a shard key, or written in another database than the source. */
const isMixed = ({ progress }: PoolTransaction): boolean =>
  progress.keys.size > 0 || progress.writers.size > 1

export async function sendBroadcast(
  transaction: PoolTransaction,
  router: Router,
  request: SqlRequest,
): Promise<SqlResult> {
  const earlier = transaction.progress.broadcast
  const broadcast = earlier ?? (await begin(transaction, router))
  transaction.progress.broadcast = broadcast
  const { local, open } = broadcast
  const settings = sourceSettings(open)
  // Sharing has switched the guard of the source back to the shard keys.
  if (earlier && transaction.hasSharedBroadcast && settings.length > 0)
    await local.defer(`SELECT ${settings}`)
  open.statements.push(request.text)
  transaction.lastWriter = local
  transaction.progress.broadcast = { ...broadcast, isShared: false }
  if (!isMixed(transaction) && broadcast.shared === undefined) return local.send(request)
  try {
    requireRecorded(open)
    const result = await local.send(request)
    await shareBroadcast(transaction)
    return result
  } finally {
    transaction.hasSharedBroadcast = true
    // After an error, MySQL goes on with the transaction.
    if (!transaction.progress.broadcast?.isShared && transaction.context.engine === 'mysql')
      await restoreGuard(transaction, local)
  }
}

function requireRecorded({ before, state }: OpenBroadcast): void {
  if (before === undefined || state.members.length === 1) return
  throw unsupportedSql(
    'This transaction changes broadcast tables and uses others, but without the whole guard the other databases get the change only at its commit',
    'Install the guard, or change broadcast tables in a transaction of their own',
  )
}

function notAppliedError(local: LocalTransaction, outcome: Outcome): Error {
  const subject = `the broadcast tables in "${local.shard.name}"`
  return outcome === 'differs'
    ? new ConfigurationError(
        `${subject} have other rows than their source; make the copies equal with broadcast(() => {}) or each()`,
      )
    : new StoreBusyError(
        `${subject} have just been altered, or lack an interrupted broadcast; try the transaction again`,
      )
}

/**
 * Repeats the source's new events in the transaction's part in each other database. The first call also raises their versions.
 * @param isFinal nothing will be written afterwards, so deferred constraints and triggers run now.
 */
async function share(transaction: PoolTransaction, isFinal: boolean): Promise<void> {
  const { set, engine, isAtomic } = transaction.context
  const broadcast = transaction.progress.broadcast as PoolBroadcast
  const { local, open, shared } = broadcast
  const { source, recorder, router } = open
  const others = open.state.members.filter((name) => name !== source.name)
  const recorded = await run(local, readRecorded(open, { afterId: shared?.lastId, isFinal }))
  if (recorded === undefined && others.length > 0) throw notAppliedError(local, 'stale')
  const { events = [], actions = [] } = recorded ?? {}
  const cascades = shared?.hasCascaded === true || hasCascaded(open, actions)
  // More events may follow. Only the source keeps them, and `endBroadcast` stores their number there.
  const log = { count: 0, shapes: recorder.shapesDigest }
  const state = withCascades({ ...open.state, log }, open.previous, cascades)
  const version = { state, actions, router }
  await restoreGuard(transaction, local)
  for (const name of others) {
    const copy = await transaction.localOf(getShard(set, name))
    if (isAtomic) await transaction.addWriter(copy)
    let outcome = shared ? 'applied' : await run(copy, takeVersion(copy.shard, version))
    // The first call wrote the state of this copy, when nothing had cascaded yet.
    if (shared && cascades !== shared.hasCascaded)
      await run(copy, statements(writeState(copy.shard, state, { log })))
    if (outcome === 'applied' && actions.length > 0) {
      const { enter, leave } = sessionSql(set, copy.shard, actions)
      copy.hasGuard = true
      await copy.defer(enter)
      outcome = await run(copy, applyActions(set, copy.shard, version, isFinal))
      if (engine === 'mysql') await copy.run(`SET ${leave}`)
      if (outcome === 'applied') await restoreGuard(transaction, copy)
    }
    if (outcome !== 'applied') throw notAppliedError(copy, outcome as Outcome)
    // Without a prepare, nothing else would check these before the source commits.
    if (isFinal && !isAtomic && engine === 'postgres')
      await copy.run('SET CONSTRAINTS ALL IMMEDIATE')
  }
  transaction.progress.broadcast = {
    ...broadcast,
    isShared: true,
    shared: {
      firstId: shared?.firstId ?? events[0]?.id,
      lastId: events.at(-1)?.id ?? shared?.lastId,
      count: (shared?.count ?? 0) + events.length,
      hasCascaded: cascades,
    },
  }
}

/** Call it before a statement that writes other tables, or that may read the changes in another database. */
export async function shareBroadcast(transaction: PoolTransaction): Promise<void> {
  const { progress, context, lastWriter } = transaction
  if (progress.broadcast === undefined || progress.broadcast.isShared) return
  const { local, open } = progress.broadcast
  requireRecorded(open)
  transaction.hasSharedBroadcast = true
  try {
    await share(transaction, false)
  } catch (error) {
    forgetSource(context.set)
    // MySQL would keep the transaction, in which only some databases have the change. Its sessions also need a reset.
    if (context.engine === 'mysql')
      for (const part of new Set([local, ...transaction.locals.values()]))
        part.failure ??= error as Error
    throw error
  } finally {
    transaction.lastWriter = lastWriter
  }
}

/** For a read of these tables in any database but the source. @throws {InvalidArgumentError} */
export async function shareForRead(
  transaction: PoolTransaction,
  tables: readonly string[],
): Promise<void> {
  const { set, engine } = transaction.context
  const { open } = transaction.progress.broadcast as PoolBroadcast
  const readsCopies = tables.some((table) => set.broadcast.includes(table))
  const mayReadCascades =
    tables.some((table) => set.logicalTables.has(table)) &&
    (open.before === undefined || mayCascade(engine, open.recorder.references, open.statements))
  if (readsCopies || mayReadCascades) await shareBroadcast(transaction)
}

/** Call it before the commit. @returns what remains to be done after it. */
export async function endBroadcast(
  transaction: PoolTransaction,
  isForMigration = false,
): Promise<Proposal | undefined> {
  const { broadcast } = transaction.progress
  if (broadcast === undefined) return undefined
  const { local, open } = broadcast
  if (broadcast.shared === undefined && !isMixed(transaction))
    return local.asOwner(() => local.use((tx) => propose(open, tx, { isForMigration })))
  requireRecorded(open)
  await share(transaction, !isForMigration)
  const { shared } = transaction.progress.broadcast as PoolBroadcast
  const count = shared?.count ?? 0
  const state = withCascades(open.state, open.previous, shared?.hasCascaded === true)
  const log = open.before ? undefined : { count, shapes: open.recorder.shapesDigest }
  await run(local, endAtSource({ ...open, state }, { log }, shared?.firstId))
  return {
    async complete() {
      for (const { shard } of transaction.locals.values()) shard.replicas?.noteWrite()
      if (!transaction.context.isAtomic) await completeCopies(open)
    },
    withdraw: async () => {},
  }
}

async function verifyForMigration(transaction: PoolTransaction): Promise<void> {
  await (await endBroadcast(transaction, true))?.withdraw()
}
