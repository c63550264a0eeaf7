/**
 * Finds the source of the broadcast tables, and copies its newest version to the other databases. Any process may do so
 * at any time: a database takes only a version that is newer than its own.
 */

import { errorMessage } from '../../../core/errors/describe-error.ts'
import { outcomeOf, UnavailableError } from '../../../core/errors/errors.ts'
import { notAShardError } from '../database/ownership.ts'
import type { Shard, Steps } from '../database/shard.ts'
import { installGuardIn, warnUnguarded } from '../guard/install.ts'
import { getShard, openMap, ownerShards, type ShardSet } from '../map/shard-map.ts'
import { abortable } from '../reads/abortable.ts'
import { broadcastKey, findRowLog, readEvents } from '../row-log/log.ts'
import { toActions } from './recording/events.ts'
import { cachedRecorder, readRecorder } from './recording/recorder.ts'
import { eventWork, type LoggedVersion, openCopy } from './replay/copy.ts'
import { rewritesOfActions } from './rewrites.ts'
import { withSettings } from './rows.ts'
import { applySnapshot, readSnapshot } from './snapshot.ts'
import { readState, type StoredState } from './state.ts'

export interface Holder {
  readonly shard: Shard
  readonly state: StoredState
}

export const hopsMax = 20

/** Returns `undefined` unless the log has all events of this version. */
export function* readLoggedVersion(
  source: Shard,
  state: StoredState,
): Steps<LoggedVersion | undefined> {
  if (state.log === undefined || !(yield* findRowLog(source))) return undefined
  const events = yield* readEvents(source, broadcastKey, { where: `version = ${state.version}` })
  if (events.length !== state.log.count) return undefined
  return { state, actions: toActions(source.dialect, events) }
}

/** The catalogs for which an installation has been tried, so that one that fails is reported once. */
const tried = new WeakMap<Shard, string>()

/** Reads the catalog of a database again, and renews its triggers if DDL has made them stale. */
export async function refreshRecorder(
  set: ShardSet,
  shard: Shard,
  tables: readonly string[],
  signal?: AbortSignal,
): Promise<void> {
  const { canRecord, fingerprint } = await shard.read(readRecorder(set, shard, tables), signal)
  if (canRecord || set.guard === false || tried.get(shard) === fingerprint) return
  const { map } = await abortable(set, signal, () => openMap(set))
  await installGuardIn(set, map, shard, signal).then(
    () => tried.set(shard, fingerprint),
    (error: unknown) =>
      warnUnguarded(set, shard, errorMessage(error), 'the next broadcast tries again'),
  )
  await shard.read(readRecorder(set, shard, tables), signal)
}

async function replicateTo(
  set: ShardSet,
  { shard: from, state }: Holder,
  target: Shard,
  signal?: AbortSignal,
): Promise<boolean> {
  const { version = -1 } = (await target.read(readState(target), signal)) ?? {}
  if (version >= state.version) return true
  const logged =
    version === state.version - 1
      ? await from.read(readLoggedVersion(from, state), signal)
      : undefined
  if (logged) {
    await refreshRecorder(set, target, state.tables, signal)
    const { outcome } = await openCopy(set, target, eventWork(set, target, logged), { signal })
    if (outcome === 'applied' || outcome === 'current') return true
  }
  const snapshot = await from.read(withSettings(from, readSnapshot(set, from)), signal)
  // A newer version may have events.
  if (snapshot?.state.version !== state.version) return false
  const rewrites = logged && rewritesOfActions(snapshot.copies, logged.actions)
  const steps = applySnapshot(set, target, { ...snapshot, rewrites })
  await target.write(withSettings(target, steps), signal)
  return true
}

/** Only the source has the events of a version. It can be older than a copy after a restore. */
async function preferSource(
  set: ShardSet,
  shard: Shard,
  signal?: AbortSignal,
): Promise<Holder | undefined> {
  const state = await shard.read(readState(shard), signal)
  if (state?.log === undefined || state.source === shard.name) return state && { shard, state }
  const source = getShard(set, state.source)
  const own = await source.read(readState(source), signal)
  return own && own.version >= state.version ? { shard: source, state: own } : { shard, state }
}

/**
 * Brings the members to the version of this database. One that fails does not hold up the others.
 * @param only leaves out all other members.
 */
export async function replicate(
  set: ShardSet,
  from: Shard,
  signal?: AbortSignal,
  only?: readonly string[],
): Promise<void> {
  for (let hop = 0; hop < hopsMax; hop++) {
    const holder = await preferSource(set, from, signal)
    if (holder === undefined) return
    const { shard, state } = holder
    const others = state.members.filter(
      (name) => name !== shard.name && only?.includes(name) !== false,
    )
    const results = await Promise.allSettled(
      others.map(async (name) => replicateTo(set, holder, getShard(set, name), signal)),
    )
    for (const result of results) if (result.status === 'rejected') throw result.reason
    if (results.every((result) => result.status === 'fulfilled' && result.value)) return
  }
  throw unstableSourceError(set)
}

const sources = new WeakMap<ShardSet, Shard>()

/** The source at the time of the last `prepareBroadcast`, if that could record. */
export function knownSource(set: ShardSet): Shard | undefined {
  const source = sources.get(set)
  return source && cachedRecorder(source)?.canRecord ? source : undefined
}

export const forgetSource = (set: ShardSet): void => void sources.delete(set)

/** Finds the source, completes an interrupted copy, and reads the catalogs. Most broadcasts can skip this. */
export async function prepareBroadcast(set: ShardSet, signal?: AbortSignal): Promise<Shard> {
  const holder = await findSource(set, signal)
  if (holder === undefined) throw notAShardError([...set.shards.values()][0] as Shard)
  const { shard, state } = holder
  await replicate(set, shard, signal).catch((error: unknown) => {
    // The work may repair what a copy rejects. Otherwise the broadcast reports it.
    if (outcomeOf(error) !== 'invalid') throw error
  })
  const members = state.members.map((name) => getShard(set, name))
  await Promise.all(members.map((member) => refreshRecorder(set, member, state.tables, signal)))
  sources.set(set, shard)
  return shard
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
