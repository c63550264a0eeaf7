/**
 * Gives the copies the row events of a migration's write to broadcast tables, so each database cascades and runs triggers as the
 * source has. The journal gets the statements of that replay, and the log keeps no event.
 *
 * The write and its replays run inside a savepoint in every database. If the events cannot be used, or a copy has other old
 * rows than the source, all of it is rolled back, and the caller runs the write again and copies the tables whole.
 */
import type { Action } from '../../broadcast/recording/events.ts'
import { type Recorder, readRecorder } from '../../broadcast/recording/recorder.ts'
import { applyActions, type LoggedVersion, sessionSql } from '../../broadcast/replay/copy.ts'
import { type OpenBroadcast, readRecorded, sourceSettings } from '../../broadcast/source.ts'
import type { StoredState } from '../../broadcast/state.ts'
import type { Dialect, Statement } from '../../database/dialects.ts'
import { runSteps } from '../../database/shard.ts'
import { guardError } from '../../guard/errors.ts'
import { clearGuardSql } from '../../guard/settings.ts'
import { broadcastKey } from '../../row-log/log.ts'
import { ask, type ConnectedShard } from '../connections.ts'
import type { Draft } from '../draft.ts'
import type { Step } from '../journal.ts'

/** A migration activates the guard only for single statements. @param settings from `guardSettings`. */
export async function withGuard<Result>(
  shards: readonly ConnectedShard[],
  settings: readonly string[],
  work: () => Promise<Result>,
): Promise<Result> {
  if (settings.length === 0) return work()
  await Promise.all(shards.map((shard) => ask(shard, `SELECT ${settings}`)))
  const clear = () => shards.map((shard) => ask(shard, clearGuardSql(shard.dialect)))
  const result = await work().catch(async (error: unknown) => {
    // An aborted transaction on Postgres takes no statement, but its rollback restores the variables.
    await Promise.allSettled(clear())
    throw guardError(error)
  })
  await Promise.all(clear())
  return result
}

/** Returns the source's recorder, if every database records these tables with the same columns. */
async function findRecorder(
  { set, holders, settings }: Draft,
  source: ConnectedShard,
  { tables }: StoredState,
): Promise<Recorder | undefined> {
  // A replay would reset this setting for the rest of the migration.
  if (settings?.some(([name]) => name === 'session_replication_role')) return undefined
  if (holders.length < 2 || !set.broadcast.every((table) => tables.includes(table)))
    return undefined
  const all = await Promise.all(holders.map((one) => one.read(readRecorder(set, one, tables))))
  const own = all[holders.indexOf(source)]
  return all.every((one) => one.canRecord && one.shapesDigest === own?.shapesDigest)
    ? own
    : undefined
}

const deleteEventsOf = (shard: ConnectedShard, version: number): Statement => ({
  ...shard.sql(
    `DELETE FROM holdfast_shard_row WHERE scope = ? AND shard_key = '${broadcastKey}' AND version = ${version}`,
    shard.scope,
  ),
  readsLatest: true,
})

/** Reads change nothing, and the ids of events, which come as values, differ in each run. */
const isRepeatable = ({ text, values }: Statement): boolean =>
  values.length === 0 && (!/^\s*SELECT/.test(text) || /^SELECT (set_config|\(@)/.test(text))

/** @returns the statements that repeat it, or `undefined` if this copy has other old rows. */
async function replay(
  { set }: Draft,
  target: ConnectedShard,
  version: LoggedVersion,
): Promise<Statement[] | undefined> {
  const { dialect } = target
  const { enter, leave } = sessionSql(set, target, version.actions)
  const exit = dialect.name === 'mysql' ? `SET ${leave}` : clearGuardSql(dialect)
  const sent: Statement[] = []
  const run: Dialect['run'] = (_, statement) => {
    if (isRepeatable(statement)) sent.push(statement)
    return target.run(statement)
  }
  await ask(target, enter)
  let outcome: unknown
  try {
    outcome = await runSteps(
      { ...dialect, run },
      undefined,
      applyActions(set, target, version, false),
    )
  } catch (error) {
    throw guardError(error)
  } finally {
    // An aborted transaction on Postgres takes no statement, but its rollback restores the variables.
    await (outcome === 'applied' ? ask(target, exit) : Promise.allSettled([ask(target, exit)]))
  }
  if (outcome !== 'applied') return undefined
  const plain = (text: string): Statement => ({ text, values: [] })
  return [plain(enter), ...sent, plain(exit), deleteEventsOf(target, 0)]
}

/** @returns `undefined` if a copy differs. */
async function replayAll(
  draft: Draft,
  { source, state, router }: OpenBroadcast,
  actions: readonly Action[],
): Promise<Step[] | undefined> {
  const targets = draft.holders.filter((shard) => shard !== source)
  // On MySQL the replay sets all that it depends on.
  const settings = source.dialect.name === 'mysql' ? undefined : draft.settings
  const steps: Step[] = []
  if (actions.length === 0) return steps
  for (const target of targets) {
    const statements = await replay(draft, target, { state, actions, router })
    if (statements === undefined) return undefined
    // If the source repeated the user's statement, it could generate other ids. So it gets the first target's replay.
    const databases = target === targets[0] ? [target.name, source.name] : [target.name]
    for (const only of databases)
      for (const { text, values } of statements) steps.push({ text, values, only, settings })
  }
  return steps
}

/**
 * @param state the version that the write makes. All copies must have the one before it.
 * @returns `undefined`, with the work undone, if the tables must be copied whole.
 */
export async function writeWithEvents<Result>(
  draft: Draft,
  source: ConnectedShard,
  state: StoredState,
  work: () => Promise<Result>,
): Promise<{ readonly result: Result } | undefined> {
  const { router, holders, steps, lastInsertedIn } = draft
  const recorder = router && (await findRecorder(draft, source, state))
  if (router === undefined || recorder === undefined) return undefined
  const open: OpenBroadcast = {
    router,
    source,
    previous: state,
    state,
    recorder,
    before: undefined,
    statements: [],
    endRecording: undefined,
  }
  const inAll = (text: string) => Promise.all(holders.map((shard) => ask(shard, text)))
  const firstStep = steps.length
  await inAll('SAVEPOINT holdfast_events')
  const { result, recorded } = await withGuard([source], sourceSettings(open), async () => ({
    result: await work(),
    recorded: await source.read(readRecorded(open, { isFinal: false })),
  }))
  const replayed = recorded && (await replayAll(draft, open, recorded.actions))
  // The work has added the user's statement to the draft. The replay takes its place.
  steps.length = firstStep
  for (const step of replayed ?? []) steps.push(step)
  if (replayed) await source.run(deleteEventsOf(source, state.version))
  else await inAll('ROLLBACK TO SAVEPOINT holdfast_events')
  await inAll('RELEASE SAVEPOINT holdfast_events')
  // The source's steps in the journal generate no id.
  if (replayed && source !== draft.home && draft.lastInsertedIn !== lastInsertedIn)
    draft.lastInsertedIn = new Set()
  return replayed && { result }
}
