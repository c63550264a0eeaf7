/**
 * Finds the source of the broadcast tables, and copies its newest version to the other databases. Any process may do so
 * at any time: a database takes only a version that is newer than its own.
 */

import { StoreBusyError, UnavailableError } from '../../errors.ts'
import { findColumns } from '../database/catalog.ts'
import type { Shard, Steps } from '../database/shard.ts'
import { getShard, openMap, ownerShards, type ShardSet } from '../map/shard-map.ts'
import { readPosition } from '../migrate/journal.ts'
import { abortable } from '../reads/abortable.ts'
import { type ReadOptions, readCopy, type TableCopy, withSettings } from './rows.ts'
import { type BroadcastState, lockState, readState, writeState } from './state.ts'
import { writeCopies } from './write-copies.ts'

export interface Snapshot {
  readonly state: BroadcastState
  readonly copies: readonly TableCopy[]
  /** Gets each table of a database that has the previous version, before it is written. */
  readonly inspect?: (target: Shard, present: TableCopy, wanted: TableCopy) => Steps<void>
}

export interface Holder {
  readonly shard: Shard
  readonly state: BroadcastState
}

export const hopsMax = 20

/** A table that has been dropped need not be named any more. */
export function* readCopies(
  { broadcast }: ShardSet,
  shard: Shard,
  { tables }: BroadcastState,
  options: ReadOptions = {},
): Steps<TableCopy[]> {
  const copies: TableCopy[] = []
  for (const table of tables) {
    if (broadcast.includes(table) || (yield* findColumns(shard, table)).length > 0)
      copies.push(yield* readCopy(shard, table, options))
  }
  return copies
}

export function* readSnapshot(set: ShardSet, shard: Shard): Steps<Snapshot | undefined> {
  const state = yield* readState(shard)
  return state && { state, copies: yield* readCopies(set, shard, state) }
}

export const missingMigrationError = (database: string): Error =>
  new StoreBusyError(
    `"${database}" lacks an interrupted migration that changes broadcast tables; run the migrations again`,
  )

/** @returns `false` if the database already has this version. */
export function* applySnapshot(
  target: Shard,
  { state, copies, inspect }: Snapshot,
): Steps<boolean> {
  const current = yield* lockState(target, { ...state, tables: [] })
  if (current.version >= state.version) return false
  // The journal writes these rows in order with the sharded rows that refer to them.
  if (state.migration !== undefined && (yield* readPosition(target)) < state.migration)
    throw missingMigrationError(target.name)
  yield* writeCopies(target, copies, function* (present, wanted) {
    if (inspect && current.version === state.version - 1) yield* inspect(target, present, wanted)
  })
  yield writeState(target, state)
  return true
}

/** Brings all members to the version of this database. One that fails does not hold up the others. */
export async function replicate(set: ShardSet, from: Shard, signal?: AbortSignal): Promise<void> {
  const latest = await from.read(withSettings(from, readSnapshot(set, from)), signal)
  if (latest === undefined) return
  const others = latest.state.members.filter((name) => name !== from.name)
  const results = await Promise.allSettled(
    others.map(async (name) => {
      const target = getShard(set, name)
      await target.write(withSettings(target, applySnapshot(target, latest)), signal)
    }),
  )
  for (const result of results) if (result.status === 'rejected') throw result.reason
}

/** The newest state among the databases that answer. */
async function pollStates(
  shards: readonly Shard[],
  signal?: AbortSignal,
): Promise<{ newest: Holder | undefined; isLevel: boolean; failures: readonly unknown[] }> {
  const results = await Promise.allSettled(
    shards.map(async (shard) => ({ shard, state: await shard.read(readState(shard), signal) })),
  )
  const responses = results.flatMap((one) => (one.status === 'fulfilled' ? [one.value] : []))
  const versionOf = ({ state }: (typeof responses)[number]): number => state?.version ?? -1
  const [first] = responses.sort((one, other) => versionOf(other) - versionOf(one))
  return {
    newest: first?.state && { shard: first.shard, state: first.state },
    isLevel: new Set(responses.map(versionOf)).size <= 1,
    failures: results.flatMap((one) => (one.status === 'rejected' ? [one.reason] : [])),
  }
}

/** Also completes an unfinished handover. Returns `undefined` if no database has a state yet. */
export async function findSource(set: ShardSet, signal?: AbortSignal): Promise<Holder | undefined> {
  const { map } = await abortable(set, signal, () => openMap(set))
  const { newest, failures } = await pollStates(ownerShards(set, map), signal)
  if (newest === undefined && failures.length > 0) throw failures[0]
  let holder = newest
  for (let hop = 0; hop < hopsMax; hop++) {
    if (holder === undefined || holder.state.source === holder.shard.name) return holder
    const shard = getShard(set, holder.state.source)
    const state = await shard.read(readState(shard), signal)
    if (state !== undefined && state.version >= holder.state.version) holder = { shard, state }
    else await replicate(set, holder.shard, signal)
  }
  throw unstableSourceError(set)
}

export const unstableSourceError = ({ name }: ShardSet): Error =>
  new UnavailableError(`the source of the broadcast tables of "${name}" keeps changing`)

/** Completes a copy that was interrupted. */
export async function catchUp(set: ShardSet, signal: AbortSignal): Promise<void> {
  const source = await findSource(set, signal)
  const members = source?.state.members.map((name) => getShard(set, name)) ?? []
  const { newest, isLevel, failures } = await pollStates(members, signal)
  if (newest !== undefined && !isLevel) await replicate(set, newest.shard, signal)
  if (failures.length > 0) throw failures[0]
}
