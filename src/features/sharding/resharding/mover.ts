/**
 * The mover brings each bucket to the database that the goal names. It reads its progress from the databases, so starting,
 * resuming and rolling back are the same operation. `database/ownership.ts` describes the states of a bucket.
 */

import { outcomeOf } from '../../../core/errors/errors.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import { keyPages, keysPerPage } from '../database/catalog.ts'
import type { Statement } from '../database/dialects.ts'
import {
  bucketsByKey,
  completeMove,
  incrementVersion,
  isHeld,
  listMoves,
  logKeys,
  type Move,
  readHoldings,
  readLeaseMs,
  selectHead,
  unfreeze,
} from '../database/ownership.ts'
import type { Shard } from '../database/shard.ts'
import { statements } from '../database/shard.ts'
import { canonicalKey, keyText } from '../map/shard-key.ts'
import { bucketsAt, getShard, misplacedError } from '../map/shard-map.ts'
import { splitPeer } from '../map/split-ranges.ts'
import { rowLogMark } from '../row-log/moving-rows.ts'
import { pagesOf } from '../sql/list.ts'
import {
  createThrottle,
  deleteMovedRows,
  findLoggingObstacle,
  type Mover,
  moveGroups,
  schemaStamp,
} from './group-move.ts'
import { setMoving, transition } from './mover-fence.ts'
import { repeatThrottled, withAllRowsVisible } from './rows/copy.ts'
import { dropChanges } from './rows/row-copy.ts'
import { dropEvents } from './rows/row-events.ts'
import { readSide, requireMovable, requireSameSchema, type Side } from './schema/schema.ts'
import { waitForStandbys } from './standbys.ts'

const splitIntoGroups = ({ groupSize }: Mover, move: Move): Move[] =>
  [...pagesOf(move.buckets, groupSize)].map((buckets) => ({ ...move, buckets }))

/** What the id of a move says about it. A move that has another format than the present one begins again. */
interface MoveFormat {
  readonly stamp: string
  /** Without one, writers log their rows. */
  readonly rowLogObstacle: string | undefined
}

const hasFormat = ({ moveId }: Move, { stamp, rowLogObstacle }: MoveFormat): boolean =>
  moveId.startsWith(stamp) && moveId.endsWith(rowLogMark) === (rowLogObstacle === undefined)

export interface MoveResult {
  /** The database that holds each bucket, if any does. */
  readonly owners: readonly (string | undefined)[]
  /** Why rows that no bucket needs could not be deleted. Queries go on hiding them. */
  readonly leftover?: unknown
}

export async function moveBuckets(mover: Mover): Promise<MoveResult> {
  const { signal, node, goal } = mover
  const shards = [...mover.shards.values()]
  for (const shard of shards) await endPauses(mover, shard)
  // Until their leases end, readers may not know that the databases are moving.
  await sleep(node.runtime.timers, readLeaseMs * 1.2, { signal })
  if (goal.length === 0) return stayInPlace(mover)
  const sides = new Map<string, Side>()
  for (const shard of shards) sides.set(shard.name, await readSide(shard, mover.tables))
  // The schema may have changed since the preflight.
  if (!mover.isRollback) requireMovable([...sides.values()])
  const formats = new Map<string, MoveFormat>()
  for (const side of sides.values()) {
    const rowLogObstacle = await side.shard.read(findLoggingObstacle(mover, side))
    const format = { stamp: schemaStamp(side.schema.catalog), rowLogObstacle }
    formats.set(side.shard.name, format)
    await cancelUnwantedMoves(mover, side.shard, format)
  }
  for (const side of sides.values()) {
    await discardAbandoned(mover, side.shard)
    await deleteMovedRows(mover, side)
  }
  for (const source of sides.values()) {
    await moveOut(mover, source, formats.get(source.shard.name) as MoveFormat, sides)
  }
  // After this, no failover of a source can undo a move.
  if (!mover.isRollback) for (const shard of shards) await waitForStandbys(mover, shard)
  for (const shard of shards) await finish(mover, shard)
  return { owners: await readOwners(shards) }
}

/** Moves all buckets that must leave this database. */
async function moveOut(
  mover: Mover,
  source: Side,
  format: MoveFormat,
  sides: ReadonlyMap<string, Side>,
): Promise<void> {
  const { shard } = source
  await beginLogging(mover, shard, format)
  const moves = listMoves(await readHoldings(shard), 'leaving')
  if (moves.length === 0) return
  if (format.rowLogObstacle !== undefined) {
    const fields = { name: mover.name, database: shard.name, reason: format.rowLogObstacle }
    mover.node.observer.event('reshardingRowsUnlogged', fields)
  }
  await scanKeys(mover, withAllRowsVisible(source))
  for (const move of moves) {
    const target = sides.get(getShard(mover, move.peer).name) as Side
    requireSameSchema(source, target, 'columns')
    await moveGroups(mover, { source, target }, splitIntoGroups(mover, move))
  }
  if (!mover.isRollback) await requireNoStrays(mover, withAllRowsVisible(source))
}

/** After a failed rollback: each bucket stays where it is. This must end, even if rows cannot be deleted. */
async function stayInPlace(mover: Mover): Promise<MoveResult> {
  const shards = [...mover.shards.values()]
  let leftover: unknown
  for (const shard of shards) await cancelUnwantedMoves(mover, shard, undefined)
  for (const shard of shards) {
    await discardAbandoned(mover, shard)
    try {
      const listed = shard.sql(
        'SELECT bucket FROM holdfast_shard_copied WHERE scope = ? LIMIT 1',
        shard.scope,
      )
      if ((await shard.run(listed)).rows.length > 0)
        await deleteMovedRows(mover, await readSide(shard, mover.tables))
      await finish(mover, shard)
    } catch (error) {
      if (outcomeOf(error) !== 'invalid') throw error
      leftover = error
    }
  }
  return { owners: await readOwners(shards), leftover }
}

async function readOwners(shards: readonly Shard[]): Promise<MoveResult['owners']> {
  const owners: (string | undefined)[] = []
  for (const shard of shards)
    for (const [at, bucket] of (await readHoldings(shard)).buckets)
      if (isHeld(bucket)) owners[at] = shard.name
  return owners
}

async function finish(mover: Mover, shard: Shard): Promise<void> {
  await repeatThrottled(createThrottle(mover), () => shard.write(dropChanges(shard, 'times')))
  await repeatThrottled(createThrottle(mover), () => shard.write(dropEvents(shard)))
  await shard.write(setMoving(shard, false))
}

/** A write that bypassed `shard(key)` may have added a key after the scan. Its rows have not moved. */
async function requireNoStrays(mover: Mover, source: Shard): Promise<void> {
  const { buckets } = await readHoldings(source)
  for (const table of mover.tables) {
    const throttle = createThrottle(mover)
    for await (const keys of keyPages(source, table, mover.kinds)) {
      const stray = keys.find((key) => !isHeld(buckets.get(mover.bucketOf(key))))
      const advice = 'expected every write to go through shard(key)'
      if (stray !== undefined) throw misplacedError(source, table[0], stray, advice)
      if (keys.length === keysPerPage) await throttle(true)
    }
  }
}

/** Ends the pauses that an earlier mover has left: back before the switch, and forward after it. */
async function endPauses(mover: Mover, source: Shard): Promise<void> {
  const holdings = await readHoldings(source)
  for (const { buckets } of listMoves(holdings, 'frozen'))
    await source.write(unfreeze(source, buckets))
  for (const move of listMoves(holdings, 'left')) {
    const target = mover.shards.get(move.peer)
    await target?.write(completeMove(target, move.buckets, move.moveId))
  }
}

/** Cancels the moves out of this database that do not match the goal or the current schema. */
async function cancelUnwantedMoves(
  mover: Mover,
  source: Shard,
  format: MoveFormat | undefined,
): Promise<void> {
  const { goal, pauseMaxMs } = mover
  for (const move of listMoves(await readHoldings(source), 'leaving')) {
    const isCurrent = format !== undefined && hasFormat(move, format)
    const buckets = move.buckets.filter((bucket) => !isCurrent || goal[bucket] !== move.peer)
    for (const group of splitIntoGroups(mover, { ...move, buckets })) {
      await transition(source, { ...group, from: 'leaving', state: 'owned', pauseMaxMs })
    }
  }
  await repeatThrottled(createThrottle(mover), () => source.write(dropChanges(source, 'keys')))
}

/** Marks for deletion the rows that were copied by moves that their source has cancelled. */
async function discardAbandoned(mover: Mover, target: Shard): Promise<void> {
  for (const { peer, moveId, buckets } of listMoves(await readHoldings(target), 'arriving')) {
    const atSource = (await readHoldings(getShard(mover, peer))).buckets
    const abandoned = buckets.filter(
      (bucket) =>
        atSource.get(bucket)?.state === 'owned' || atSource.get(bucket)?.peer === splitPeer,
    )
    if (abandoned.length === 0) continue
    const text = `UPDATE ${bucketsByKey(target)} SET state = 'left', move_id = ''
      WHERE scope = ? AND bucket IN (${abandoned}) AND state = 'arriving' AND move_id = ?`
    await target.write(statements(target.sql(text, target.scope, moveId), incrementVersion(target)))
  }
}

/** The last key of each table that the scan has put into the change log. */
type ScanProgress = Map<string, readonly string[]>

const saveScan = ({ sql, scope }: Shard, scanned: ScanProgress): Statement =>
  sql('UPDATE holdfast_shard SET scanned = ? WHERE scope = ?', JSON.stringify([...scanned]), scope)

/** From here on, each transaction on a bucket that must go logs its rows or its key. */
async function beginLogging(mover: Mover, source: Shard, format: MoveFormat): Promise<void> {
  const { goal, pauseMaxMs, node } = mover
  const mark = format.rowLogObstacle === undefined ? rowLogMark : ''
  const held = (await readHoldings(source)).buckets
  for (const peer of new Set(goal)) {
    if (peer === source.name) continue
    const buckets = bucketsAt(goal, peer).filter((bucket) => held.get(bucket)?.state === 'owned')
    const moveId = format.stamp + node.runtime.random.id('resharding') + mark
    for (const group of splitIntoGroups(mover, { peer, moveId, buckets })) {
      const change = { ...group, from: 'owned', state: 'leaving', pauseMaxMs } as const
      await transition(source, change, statements(saveScan(source, new Map())))
    }
  }
}

/** Adds the keys that were there before, in one pass over each table for all buckets. */
async function scanKeys(mover: Mover, source: Shard): Promise<void> {
  const { buckets } = await readHoldings(source)
  const [head] = (await source.run(selectHead(source))).rows
  const scanned: ScanProgress = new Map(JSON.parse(String(head?.scanned)))
  // A table that is empty now can only get keys that their writers log.
  const probes = [...mover.tables.keys()].map(
    (name, at) =>
      `SELECT ${at} AS at FROM (SELECT 1 AS one FROM ${source.dialect.quote(name)} LIMIT 1) AS found`,
  )
  const { rows } = await source.run({ text: probes.join(' UNION ALL '), values: [] })
  const filled = new Set(rows.map(({ at }) => Number(at)))
  for (const table of [...mover.tables].filter((_, at) => filled.has(at))) {
    const throttle = createThrottle(mover)
    const stored = scanned.get(table[0])
    const after = stored && canonicalKey(stored, mover.kinds)
    for await (const keys of keyPages(source, table, mover.kinds, after)) {
      const leaving = new Map<string, number>()
      for (const key of keys) {
        const bucket = mover.bucketOf(key)
        const { state = 'left' } = buckets.get(bucket) ?? {}
        if (state === 'left')
          throw misplacedError(source, table[0], key, 'move or delete them first')
        if (state === 'leaving') leaving.set(keyText(key), bucket)
        scanned.set(table[0], key.map(String))
      }
      const inserts = leaving.size > 0 ? [logKeys(source, 'change', leaving)] : []
      await source.write(statements(...inserts, saveScan(source, scanned)))
      if (keys.length === keysPerPage) await throttle(true)
    }
  }
}
