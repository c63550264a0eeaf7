/**
 * The move of one group of buckets: copy, verify, pause, copy the rest, switch, delete.
 */

import { UnavailableError } from '../../../core/errors/errors.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import { textHash } from '../../services/hashing/half-sip-hash.ts'
import { readReach } from '../broadcast/moving.ts'
import { type Catalog, readCatalog } from '../database/catalog.ts'
import {
  addBuckets,
  bucketsByKey,
  completeMove,
  incrementVersion,
  type Move,
  unfreeze,
} from '../database/ownership.ts'
import type { Shard, Steps } from '../database/shard.ts'
import { type CanonicalKey, canonicalKey, keySeparator } from '../map/shard-key.ts'
import { findRowLog } from '../row-log/log.ts'
import { findUnloggedTable, rowLogMark } from '../row-log/moving-rows.ts'
import { readIdColumns } from '../row-log/row-ids.ts'
import { AuxiliarySync } from './auxiliary/sync.ts'
import { PauseExceededError, transition } from './mover-fence.ts'
import { type CopyContext, pageKeysMax, repeatThrottled, type Throttle } from './rows/copy.ts'
import { copyChanges } from './rows/row-copy.ts'
import { cleanUp } from './rows/row-delete.ts'
import { copyLoggedRows } from './rows/row-events.ts'
import type { Layout } from './rows/row-sql.ts'
import { verify } from './rows/verification.ts'
import { columnList, type Side } from './schema/schema.ts'
import { type MovingContext, waitForCopies, waitForStandbys } from './standbys.ts'

/** Its shards are fenced. */
export interface Mover extends MovingContext, Pick<Layout, 'kinds'> {
  /** The target database of each bucket. If it is empty, each bucket stays where it is. */
  readonly goal: readonly string[]
  readonly isRollback: boolean
  readonly pauseMaxMs: number
  /** How many buckets pause and switch together. */
  readonly groupSize: number
  bucketOf(key: CanonicalKey): number
  onMoved(buckets: number): Promise<void>
}

/** How long the relay of an outbox may take before a pause. */
const relayMs = 2_000
/** On SQLite nothing else in the process runs until the mover sleeps. */
const busyMaxMs = 50
/** A database that keeps up takes less than this for a page. */
const healthyPageMs = 500
/** The least idle time after a write, as a share of its duration. */
const idleShare = 0.05

/** The id of a move begins with this, so rows that were copied before a change of the columns are copied again. */
export const schemaStamp = (catalog: Catalog): string =>
  `${textHash()(columnList(catalog).join()).high}.`

export async function deleteMovedRows(mover: Mover, side: Side): Promise<void> {
  await waitForCopies(mover, side.shard)
  await cleanUp(side, mover, createThrottle(mover))
}

/** Pages have a bounded size, so a long one shows a slow database, which then gets as much idle time as the page was late. */
export function createThrottle({ node, signal, progress }: Mover): Throttle {
  const { clock, timers } = node.runtime
  let sinceMs = clock.monotonicMs()
  return async (hasWritten) => {
    await progress.saveIfDue()
    const busyMs = clock.monotonicMs() - sinceMs
    if (busyMs < busyMaxMs) return
    const idleMs = Math.min(1_000, Math.max(busyMs * idleShare, busyMs - healthyPageMs))
    await sleep(timers, hasWritten ? idleMs : 1, { signal })
    sinceMs = clock.monotonicMs()
  }
}

/** While writes are paused there is no time to rest. @param endMs by the monotonic clock. */
function createPauseThrottle({ node, signal, pauseMaxMs }: Mover, endMs: number): Throttle {
  const { clock, timers } = node.runtime
  let sinceMs = clock.monotonicMs()
  return async () => {
    if (clock.monotonicMs() >= endMs)
      throw new PauseExceededError(`the last copy took more than pauseMaxMs (${pauseMaxMs})`)
    if (clock.monotonicMs() - sinceMs < busyMaxMs) return
    await sleep(timers, 1, { signal })
    sinceMs = clock.monotonicMs()
  }
}

/** Returns why the writers of this database must log whole keys, if they must. */
export function* findLoggingObstacle(
  mover: Mover,
  { shard, schema }: Side,
): Steps<string | undefined> {
  if (schema.firesTriggers)
    return 'triggers of the sharded tables run for moved rows; on MySQL, let them test @holdfast_resharding'
  if ((yield* findRowLog(shard)) === undefined)
    return 'the mover cannot use holdfast_shard_row; apply the migrations, and grant SELECT, INSERT and DELETE on it'
  // On SQLite each connection has its own triggers, which the writer checks.
  if (shard.dialect.name === 'sqlite') return undefined
  const table = yield* findUnloggedTable(mover, shard)
  if (table === undefined) return undefined
  return `${table} lacks the current triggers of the guard; start a process with guard: true that may create them`
}

export async function moveGroups(
  mover: Mover,
  sides: Pick<CopyContext, 'source' | 'target'>,
  groups: readonly Move[],
): Promise<void> {
  const { tables, kinds, broadcast } = mover
  const allBuckets = groups.flatMap(({ buckets }) => buckets)
  const auxiliary = new AuxiliarySync(mover, allBuckets)
  const page = { keys: pageKeysMax }
  const source = sides.source.shard
  const reach = await source.read(readReach(source, broadcast, [...tables.keys()]))
  const idColumns = await source.read(readIdColumns(source, tables))
  for (const group of groups) {
    const copy = {
      ...sides,
      tables,
      kinds,
      broadcast,
      reach,
      page,
      idColumns,
      isLogged: group.moveId.endsWith(rowLogMark),
      bucketOfKey: (key: string) => mover.bucketOf(canonicalKey(key.split(keySeparator), kinds)),
      buckets: group.buckets,
      onCopied: (rows: number, key: string | undefined) => mover.progress.onCopied(rows, key),
      throttle: createThrottle(mover),
    }
    await moveGroup(mover, copy, group, auxiliary)
  }
}

async function moveGroup(
  mover: Mover,
  copy: CopyContext,
  move: Move,
  auxiliary: AuxiliarySync,
): Promise<void> {
  const source = copy.source.shard
  const target = copy.target.shard
  const { clock, timers } = mover.node.runtime
  await target.write(markArriving(target, source, move))
  await catchUp({ ...copy, isVerifiedLater: true })
  await verify(copy, () => catchUp(copy))
  await waitForStandbys(mover, target)
  await shrinkBacklog(mover, async () => {
    await auxiliary.sync(copy, relayMs)
    await catchUp(copy)
  })

  const startMs = clock.monotonicMs()
  await pauseAndSwitch(mover, copy, move, auxiliary)
  const pausedMs = clock.monotonicMs() - startMs

  await mover.onMoved(move.buckets.length)
  for (const side of [copy.source, copy.target]) await deleteMovedRows(mover, side)
  // The writes that have queued up get as much time as they have waited, before the next pause.
  await sleep(timers, Math.min(1_000, pausedMs), { signal: mover.signal })
}

function* markArriving(target: Shard, source: Shard, { buckets, moveId }: Move): Steps<void> {
  yield addBuckets(target, buckets, 'left')
  yield target.sql(
    `UPDATE ${bucketsByKey(target)} SET state = 'arriving', peer = ?, move_id = ?
     WHERE scope = ? AND bucket IN (${buckets}) AND state = 'left'`,
    source.name,
    moveId,
    target.scope,
  )
  yield incrementVersion(target)
}

async function pauseAndSwitch(
  mover: Mover,
  copy: CopyContext,
  move: Move,
  auxiliary: AuxiliarySync,
): Promise<void> {
  const source = copy.source.shard
  const target = copy.target.shard
  const { pauseMaxMs } = mover
  const { clock } = mover.node.runtime
  const endMs = clock.monotonicMs() + pauseMaxMs
  await transition(source, { ...move, from: 'leaving', state: 'frozen', pauseMaxMs })
  try {
    // Both logs must end up empty: whatever is left in them at the switch is lost. Events come first, because they can log keys.
    const paused = { ...copy, throttle: createPauseThrottle(mover, endMs) }
    await copyLoggedRows(paused)
    await repeatThrottled(paused.throttle, () => copyChanges(paused))
    await auxiliary.sync(paused, (endMs - clock.monotonicMs()) / 2)
    const switchOver = { ...move, from: 'frozen', state: 'left', pauseMaxMs } as const
    await transition(source, switchOver, leave(mover, copy))
  } catch (error) {
    // If this fails too, the writers unfreeze the buckets.
    await source.write(unfreeze(source, move.buckets)).catch(() => {})
    throw error
  }
  await target.write(completeMove(target, move.buckets, move.moveId))
}

/** The pause has to copy what was written during the last round, so rounds are repeated while they get much shorter. */
async function shrinkBacklog(
  { node, pauseMaxMs }: Mover,
  round: () => Promise<void>,
): Promise<void> {
  const { clock } = node.runtime
  let previousMs = Number.POSITIVE_INFINITY
  for (;;) {
    const startMs = clock.monotonicMs()
    await round()
    const tookMs = clock.monotonicMs() - startMs
    if (tookMs < pauseMaxMs / 2 || tookMs > 0.7 * previousMs) return
    previousMs = tookMs
  }
}

/** Runs in the transaction of the switch, and fails it if the copy may have missed a column or a change. */
function* leave(mover: Mover, { source, isLogged }: CopyContext): Steps<void> {
  const { shard, schema } = source
  const catalog = yield* readCatalog(shard, mover.tables)
  if (schemaStamp(catalog) !== schemaStamp(schema.catalog)) {
    throw new UnavailableError(`the columns in "${shard.name}" have changed during the copy`)
  }
  const obstacle = isLogged ? yield* findLoggingObstacle(mover, source) : undefined
  if (obstacle !== undefined)
    throw new UnavailableError(`"${shard.name}" has stopped logging rows: ${obstacle}`)
  yield incrementVersion(shard)
}

/** Copies what the logs have now. Later entries wait for the next round, or a busy key would keep this one from ending. */
async function catchUp(copy: CopyContext): Promise<void> {
  const source = copy.source.shard
  await copyLoggedRows(copy)
  const { rows } = await source.run(
    source.sql('SELECT coalesce(max(id), 0) AS id FROM holdfast_shard_change'),
  )
  const lastId = String(rows[0]?.id)
  await repeatThrottled(copy.throttle, () => copyChanges(copy, lastId))
}
