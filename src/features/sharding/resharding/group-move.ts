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
import type { Steps } from '../database/shard.ts'
import { type CanonicalKey, canonicalKey, keySeparator } from '../map/shard-key.ts'
import { findRowLog } from '../row-log/log.ts'
import { findUnloggedTable, rowLogMark } from '../row-log/moving-rows.ts'
import { readIdColumns } from '../row-log/row-ids.ts'
import { type AuxiliarySync, createAuxiliarySync } from './auxiliary/sync.ts'
import { PauseExceededError, transition } from './mover-fence.ts'
import { type CopyContext, pageKeysMax } from './rows/copy.ts'
import { copyChanges } from './rows/row-copy.ts'
import { cleanUp } from './rows/row-delete.ts'
import { copyLoggedRows } from './rows/row-events.ts'
import type { Layout } from './rows/row-sql.ts'
import { verify } from './rows/verification.ts'
import { statements } from './schema/engine.ts'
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

/** Calls `page` until it returns `true`, with the throttle in between. */
export async function repeatThrottled(mover: Mover, page: () => Promise<boolean>): Promise<void> {
  const throttle = createThrottle(mover)
  while (!(await page())) await throttle(true)
}

export async function deleteMovedRows(mover: Mover, side: Side): Promise<void> {
  await waitForCopies(mover, side.shard)
  await cleanUp(side, mover, createThrottle(mover))
}

/**
 * Pages have a bounded size, so a long one shows a slow database, which then gets as much idle time as the page was late.
 * @param pauseEndMs by the monotonic clock, if writes are paused. Then there is no time to throttle.
 */
function createThrottle(
  { node, signal, pauseMaxMs, progress }: Mover,
  pauseEndMs?: number,
): CopyContext['throttle'] {
  const { clock, timers } = node.runtime
  let sinceMs = clock.monotonicMs()
  return async (hasWritten) => {
    if (pauseEndMs !== undefined && clock.monotonicMs() >= pauseEndMs)
      throw new PauseExceededError(`the last copy took more than pauseMaxMs (${pauseMaxMs})`)
    if (pauseEndMs === undefined) await progress.saveIfDue()
    const busyMs = clock.monotonicMs() - sinceMs
    if (busyMs < busyMaxMs) return
    const idleMs = Math.min(1_000, Math.max(busyMs * idleShare, busyMs - healthyPageMs))
    await sleep(timers, hasWritten && pauseEndMs === undefined ? idleMs : 1, { signal })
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
  const table = shard.dialect.name === 'sqlite' ? undefined : yield* findUnloggedTable(mover, shard)
  return (
    table &&
    `${table} lacks the current triggers of the guard; start a process with guard: true that may create them`
  )
}

export async function moveGroups(
  mover: Mover,
  sides: Pick<CopyContext, 'source' | 'target'>,
  groups: readonly Move[],
): Promise<void> {
  const { node, signal, tables, kinds, broadcast } = mover
  const all = groups.flatMap(({ buckets }) => buckets)
  const syncAuxiliary = createAuxiliarySync(
    node.runtime,
    signal,
    all,
    mover.appShard(sides.target.shard.name),
  )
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
      onCopied: mover.progress.onCopied,
      throttle: createThrottle(mover),
    }
    await moveGroup(mover, copy, group, syncAuxiliary)
  }
}

async function moveGroup(
  mover: Mover,
  copy: CopyContext,
  move: Move,
  syncAuxiliary: AuxiliarySync,
): Promise<void> {
  const [source, target] = [copy.source.shard, copy.target.shard]
  const { buckets } = copy
  const { pauseMaxMs, signal } = mover
  const { clock, timers } = mover.node.runtime
  const markArriving = target.sql(
    `UPDATE ${bucketsByKey(target)} SET state = 'arriving', peer = ?, move_id = ?
     WHERE scope = ? AND bucket IN (${buckets}) AND state = 'left'`,
    source.name,
    move.moveId,
    target.scope,
  )
  await target.write(
    statements(addBuckets(target, buckets, 'left'), markArriving, incrementVersion(target)),
  )
  await catchUp({ ...copy, isVerifiedLater: true })
  await verify(copy, () => catchUp(copy))
  await waitForStandbys(mover, target)
  await shrinkBacklog(mover, async () => {
    await syncAuxiliary(copy, relayMs)
    await catchUp(copy)
  })

  const startMs = clock.monotonicMs()
  await transition(source, { ...move, from: 'leaving', state: 'frozen', pauseMaxMs })
  try {
    const paused = { ...copy, throttle: createThrottle(mover, startMs + pauseMaxMs) }
    await copyLoggedRows(paused)
    while (!(await copyChanges(paused))) await paused.throttle(true)
    await syncAuxiliary(paused, (startMs + pauseMaxMs - clock.monotonicMs()) / 2)
    await transition(
      source,
      { ...move, from: 'frozen', state: 'left', pauseMaxMs },
      leave(mover, copy),
    )
  } catch (error) {
    // If this fails too, the writers unfreeze the buckets.
    await source.write(unfreeze(source, buckets)).catch(() => {})
    throw error
  }
  await target.write(completeMove(target, buckets, move.moveId))
  const pausedMs = clock.monotonicMs() - startMs

  await mover.onMoved(buckets.length)
  for (const side of [copy.source, copy.target]) await deleteMovedRows(mover, side)
  await sleep(timers, Math.min(1_000, pausedMs), { signal })
}

/** The pause has to copy what was written during the last round, so rounds are repeated while they get much shorter. */
async function shrinkBacklog(
  { node, pauseMaxMs }: Mover,
  round: () => Promise<void>,
): Promise<void> {
  const { clock } = node.runtime
  for (let previousMs = Number.POSITIVE_INFINITY; ; ) {
    const startMs = clock.monotonicMs()
    await round()
    const tookMs = clock.monotonicMs() - startMs
    if (tookMs < pauseMaxMs / 2 || tookMs > 0.7 * previousMs) return
    previousMs = tookMs
  }
}

function* leave(mover: Mover, { source, isLogged }: CopyContext): Steps<void> {
  const { shard, schema } = source
  if (schemaStamp(yield* readCatalog(shard, mover.tables)) !== schemaStamp(schema.catalog)) {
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
  while (!(await copyChanges(copy, String(rows[0]?.id)))) await copy.throttle(true)
}
