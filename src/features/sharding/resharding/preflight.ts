/**
 * Preflight of a resharding: finds what would lose or damage rows, before any row moves.
 */

import { ConfigurationError } from '../../../core/errors/errors.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import {
  requireCopiesInDefault,
  requireHarmlessDrift,
  requireSameShapes,
  requireSuccessor,
} from '../broadcast/membership.ts'
import { requireSoundSchema } from '../check/check.ts'
import {
  keyPages,
  keysPerPage,
  readCatalog,
  readKeyKinds,
  readKeyPage,
} from '../database/catalog.ts'
import { enrol, ensureShardTables, findHoldings, readHoldings } from '../database/ownership.ts'
import type { Shard } from '../database/shard.ts'
import { installGuardBeforeMove } from '../guard/install.ts'
import { keyText } from '../map/shard-key.ts'
import { getShard, misplacedError, type ShardMap, type ShardSet } from '../map/shard-map.ts'
import { bucketFinder, isRetired, type SplitPlan } from '../map/split-ranges.ts'
import { requireNoStrandedRows } from './auxiliary/feature-tables.ts'
import { type MovePlan, requireNoCollisions } from './collisions.ts'
import { openMoverShard, requireSameDatabase } from './mover-shards.ts'
import { read, withAllRowsVisible } from './rows/copy.ts'
import { findLooseKeys, requireSameKey } from './rows/references.ts'
import type { Layout } from './rows/row-sql.ts'
import { readSide, requireMovable, type Side } from './schema/schema.ts'
import { requireKnownStandbys, type StandbyContext } from './standbys.ts'

/**
 * Also enrols each new database as a shard without buckets.
 * @throws {ConfigurationError}
 */
export async function preflight(
  set: ShardSet,
  map: ShardMap,
  goal: readonly string[],
  split: SplitPlan | undefined,
  options: Pick<StandbyContext, 'signal' | 'ignoreUnknownStandbys'>,
): Promise<void> {
  const { signal } = options
  const shards = [...new Set([...map.owners, ...goal])].map((name) => getShard(set, name))
  const sides: Side[] = []
  for (const shard of shards) {
    await shard.read(readKeyKinds(shard, set.tables, map.kinds))
    await requireAllTables(set, map, shard)
    sides.push(await readSide(await openMoverShard(set, shard.name), set.tables))
  }
  const catalogs = await requireSoundSchema(set, sides, goal)
  requireMovable(sides)
  const sources = new Set(map.owners.filter((owner, bucket) => split || goal[bucket] !== owner))
  for (const name of sources) await requireNoStrandedRows(set, getShard(set, name))
  const appShard = (name: string) => getShard(set, name)
  for (const { shard } of sides) await requireKnownStandbys({ ...set, ...options, appShard }, shard)
  await requireSameShapes(set, shards)
  await requireHarmlessDrift(set)
  await requireSuccessor(set, goal)
  await requireCopiesInDefault(set, map.owners, goal)
  for (const side of sides)
    await requireNoCrossKeyLinks(side, { tables: set.tables, kinds: map.kinds })
  for (const side of sides)
    if (!map.owners.includes(side.shard.name)) await enrolEmpty(set, map, side)
  for (const { name } of shards) await requireSameDatabase(set, name)
  await installGuardBeforeMove(set, map, shards)
  const splits = split ?? map.splits
  const bucketOf = bucketFinder(set.placement, splits)
  const owners = [...map.owners, ...(split?.parents ?? []).map((parent) => map.owners[parent])]
  const routes = goal.map((to, bucket) => ({ from: owners[bucket] ?? '', to }))
  const plan: MovePlan = {
    ...set,
    kinds: map.kinds,
    sides,
    routes: routes.filter((_, bucket) => !isRetired(splits, bucket)),
    routeOf: (key) => routes[bucketOf(key)],
    pause: () => sleep(set.node.runtime.timers, 1, { signal }),
  }
  for (const side of sides) await requireNoMisplacedRows(plan, withAllRowsVisible(side))
  await requireNoCollisions(plan, catalogs)
}

async function enrolEmpty(set: ShardSet, map: ShardMap, side: Side): Promise<void> {
  const shard = getShard(set, side.shard.name)
  await ensureShardTables(set.node, shard)
  // What a mover has left there is known, and is cleaned up.
  if ((await findHoldings(shard))?.isMoving) return
  for (const table of set.tables) {
    const [row] = await readKeyPage(side.shard, table, map.kinds, { after: undefined })
    if (row) throw misplacedError(shard, table[0], row.key, 'expected a new shard to be empty')
  }
  await shard.write(enrol(shard, map.placement, []))
  // This fails if the database has been enrolled under another name.
  await readHoldings(shard)
}

async function requireNoMisplacedRows(plan: MovePlan, shard: Shard): Promise<void> {
  // Copies that a mover has left would look misplaced. The next one tells them apart.
  if ((await readHoldings(shard)).isMoving) return
  for (const table of plan.tables) {
    for await (const keys of keyPages(shard, table, plan.kinds)) {
      const stray = keys.find((key) => plan.routeOf(key)?.from !== shard.name)
      if (stray !== undefined) {
        const advice = `move or delete them first: the key is in "${plan.routeOf(stray)?.from}"`
        throw misplacedError(shard, table[0], stray, advice)
      }
      if (keys.length === keysPerPage) await plan.pause()
    }
  }
}

/** A table that has been dropped need not be named any more. */
async function requireAllTables(set: ShardSet, map: ShardMap, shard: Shard): Promise<void> {
  for (const table of map.tables) {
    if (set.tables.has(table[0]) || set.broadcast.includes(table[0])) continue
    const catalog = await shard
      .read(readCatalog(shard, new Map([table])))
      .catch((error: unknown) => {
        if (!(error instanceof ConfigurationError)) throw error
      })
    if (catalog === undefined) continue
    throw new ConfigurationError(
      `another process ${table[1].length > 0 ? 'shards' : 'broadcasts'} ${table[0]}; expected it in the tables of this one`,
    )
  }
}

/** A foreign key that does not include the shard key may still link only rows of one key, so the rows decide. */
async function requireNoCrossKeyLinks(side: Side, layout: Layout): Promise<void> {
  for (const key of findLooseKeys(side.schema.foreignKeys, layout.tables)) {
    const table = [key.childTable, layout.tables.get(key.childTable) ?? []] as const
    for await (const keys of keyPages(side.shard, table, layout.kinds)) {
      if (keys.length > 0)
        await read(side, requireSameKey(side, layout, [key], 'referring', keys.map(keyText)))
    }
  }
}
