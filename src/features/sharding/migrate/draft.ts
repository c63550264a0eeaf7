/** A change that is being made under the locks of all databases. It collects its physical statements for the journal. */
import { ConfigurationError, StoreBusyError } from '../../../core/errors/errors.ts'
import { findHoldings, isHeld } from '../database/ownership.ts'
import type { Shard } from '../database/shard.ts'
import type { Router } from '../map/router.ts'
import {
  findMap,
  getShard,
  requirePlacement,
  requireSameDefinition,
  type ShardMap,
  type ShardSet,
} from '../map/shard-map.ts'
import { findSplits, type Splits } from '../map/split-ranges.ts'
import type { Send } from '../sql/pool/types.ts'
import { unsupportedSql } from '../sql/refusal.ts'
import type { ConnectedShard } from './connections.ts'
import { type Change, type History, recordApplied, type Step, writeRecord } from './journal.ts'
import type { JournalState } from './recovery.ts'

interface Layout {
  readonly map: ShardMap | undefined
  readonly owners: readonly string[]
  readonly splits: Splits | undefined
  readonly wasStarted: boolean
  /** @throws {StoreBusyError} */
  requireNoResharding(): void
}

export interface Draft extends Layout, JournalState {
  readonly set: ShardSet
  /** The default database, or else the first. It commits first. */
  readonly home: ConnectedShard
  /** The databases with buckets, in the order of their names. */
  readonly holders: readonly ConnectedShard[]
  readonly steps: Step[]
  /** As it will be after this change. */
  history: History | undefined
  /** For the next steps. */
  settings?: Step['settings']
  /** For the schema as it is now. */
  router?: Router | undefined
  /** The databases of the last INSERT, where `currval()` and `LAST_INSERT_ID()` have their values. */
  lastInsertedIn?: ReadonlySet<ConnectedShard>
  /** Whether the copies of the broadcast tables that no start has adopted are known to be equal. */
  hasComparedNewTables?: boolean
  hasWaitedForBroadcasts?: boolean
  /** Sends and collects writes. */
  sender(shard: ConnectedShard): Send
}

export function requireDefaultDatabase({ defaultDatabase }: ShardSet): void {
  if (defaultDatabase !== undefined) return
  throw unsupportedSql(
    'The statement changes a table that is neither sharded nor broadcast',
    'Add it to the option tables or broadcast of shards(), or name its database in the option defaultDatabase',
  )
}

/** Call it under the locks. Without a map, the databases know their buckets, or will get them at the first start. */
export async function readLayout(set: ShardSet, shards: readonly Shard[]): Promise<Layout> {
  const map = (await findMap(set))?.map
  const owners = [...(map?.owners ?? set.placement.assign([...set.shards.keys()], []))]
  let splits = map?.splits
  let isMoving = map?.resharding !== undefined
  let wasStarted = map !== undefined
  for (const shard of map ? [] : shards) {
    const holdings = await findHoldings(shard)
    if (holdings === undefined) continue
    wasStarted = true
    if (holdings.isMoving) isMoving = true
    for (const [number, bucket] of holdings.buckets) {
      if (isHeld(bucket)) owners[number] = shard.name
      else getShard(set, bucket.peer)
    }
    if (set.placement.rangesFor) splits ??= await findSplits(shard)
    requirePlacement(set, holdings.placement, splits)
  }
  // `getShard` throws for a database that this process lacks.
  for (const name of owners) getShard(set, name)
  function requireNoResharding(): void {
    if (isMoving)
      throw new StoreBusyError(
        `a resharding of "${set.name}" is under way; wait for its end, or cancel it`,
      )
  }
  return { map, owners, splits, wasStarted, requireNoResharding }
}

function nextHistory(
  state: JournalState,
  { wasStarted }: Layout,
  mayBegin: boolean,
): History | undefined {
  const { history, isEmpty, members } = state
  // Shards that 0.5 or an earlier release has started still have an open history.
  if (history) return wasStarted ? { ...history, isEnded: true } : history
  if (!mayBegin || !isEmpty || wasStarted) return undefined
  return { home: (members[0] as Shard).name, names: [] }
}

/** The history, if this change belongs to it. */
export const openHistory = ({ history }: Draft): History | undefined =>
  history?.isEnded ? undefined : history

export async function openDraft(
  set: ShardSet,
  state: JournalState,
  mayBeginHistory = true,
): Promise<Draft> {
  const { members } = state
  const layout = await readLayout(set, members)
  for (const database of set.shards.keys()) {
    if (members.some(({ name }) => name === database)) continue
    if (layout.owners.includes(database))
      throw new ConfigurationError(
        `the database "${database}" has none of the tables that the others have; create them with migrate(sql, { database: '${database}' })`,
      )
    set.node.observer.event('shardMigrationSkipped', { name: set.name, database })
  }
  const connected = { ...set, shards: new Map(members.map((shard) => [shard.name, shard])) }
  if (layout.map) await requireSameDefinition(connected, layout.map)
  const steps: Step[] = []
  const draft: Draft = {
    ...state,
    ...layout,
    set,
    steps,
    history: nextHistory(state, layout, mayBeginHistory),
    home: members[0] as ConnectedShard,
    holders: members
      .filter(({ name }) => layout.owners.includes(name))
      .sort((one, other) => (one.name < other.name ? -1 : 1)),
    sender: (shard) => (request) => {
      steps.push({
        text: request.text,
        values: request.values,
        only: shard.name,
        settings: draft.settings,
      })
      return shard.send(request)
    },
  }
  return draft
}

export async function recordPending(
  draft: Draft,
  isAtomic: boolean,
  file?: Change['file'],
): Promise<Change> {
  const { position, isEmpty, members, steps, home, history } = draft
  const change = {
    position: position + 1,
    isAtomic,
    isFromEmpty: isEmpty,
    databases: members.map(({ name }) => name),
    steps,
    history,
    file,
  }
  await writeRecord(home, `pending ${change.position}`, change)
  return change
}

/** Afterwards only the loss of a connection can keep a database from committing. */
export async function prepareCommit(draft: Draft, file?: Change['file']): Promise<Change> {
  const change = await recordPending(draft, true, file)
  for (const shard of draft.members) {
    if (shard.dialect.name === 'postgres')
      await shard.run(shard.sql('SET CONSTRAINTS ALL IMMEDIATE'))
    await recordApplied(shard, change)
  }
  return change
}
