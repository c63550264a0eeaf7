/**
 * The move of one group of buckets: copy, verify, pause, copy the rest, switch, delete.
 */

import { UnavailableError } from '../../errors.ts'
import { sleep } from '../../runtime/sleep.ts'
import { textHash } from '../../services/hashing/half-sip-hash.ts'
import { type Catalog, readCatalog } from '../database/catalog.ts'
import type { Statement } from '../database/dialects.ts'
import {
  addBuckets,
  bucketsByKey,
  completeMove,
  incrementVersion,
  type Move,
  unfreeze,
} from '../database/ownership.ts'
import type { Steps } from '../database/shard.ts'
import type { CanonicalKey } from '../map/shard-key.ts'
import { type AuxiliarySync, createAuxiliarySync } from './auxiliary/sync.ts'
import { PauseExceededError, transition } from './mover-fence.ts'
import { type CopyContext, pageKeysMax, write } from './rows/copy.ts'
import { selectReferencedValues } from './rows/referenced-values.ts'
import { copyChanges } from './rows/row-copy.ts'
import { cleanUp } from './rows/row-delete.ts'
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

export function* statements(...all: readonly Statement[]): Steps<void> {
  for (const statement of all) yield statement
}

/** The id of a move begins with this, so rows that were copied before a change of the columns are copied again. */
export const schemaStamp = (catalog: Catalog): string =>
  `${textHash()(columnList(catalog).join()).high}.`

/**
 * Calls `page` until it returns `true`. After each call it sleeps as long as the call took, up to a second, so a slow database
 * gets more idle time.
 */
export async function repeatThrottled(
  { node, signal, progress }: Mover,
  page: () => Promise<boolean>,
): Promise<void> {
  const { clock, timers } = node.runtime
  for (;;) {
    const startMs = clock.monotonicMs()
    if (await page()) return
    await progress.saveIfDue()
    await sleep(timers, Math.min(1_000, clock.monotonicMs() - startMs), { signal })
  }
}

export async function deleteMovedRows(mover: Mover, side: Side): Promise<void> {
  await waitForCopies(mover, side.shard)
  await repeatThrottled(mover, () => write(side, (isEnforced) => cleanUp(side, mover, isEnforced)))
}

/** @param pauseEndMs by the monotonic clock, if writes are paused. Then there is no time to throttle. */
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
    await sleep(timers, hasWritten && pauseEndMs === undefined ? Math.min(1_000, busyMs) : 1, {
      signal,
    })
    sinceMs = clock.monotonicMs()
  }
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
  const referenced =
    broadcast.length > 0 ? await source.read(selectReferencedValues(source, broadcast)) : []
  for (const group of groups) {
    const copy = {
      ...sides,
      tables,
      kinds,
      broadcast,
      referenced,
      page,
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
  await catchUp(mover, copy)
  await verify(copy, () => catchUp(mover, copy))
  await waitForStandbys(mover, target)
  await shrinkBacklog(mover, async () => {
    await syncAuxiliary(copy, relayMs)
    await catchUp(mover, copy)
  })

  const startMs = clock.monotonicMs()
  await transition(source, { ...move, from: 'leaving', state: 'frozen', pauseMaxMs })
  try {
    const paused = { ...copy, throttle: createThrottle(mover, startMs + pauseMaxMs) }
    while (!(await copyChanges(paused))) await paused.throttle(true)
    await syncAuxiliary(paused, (startMs + pauseMaxMs - clock.monotonicMs()) / 2)
    await transition(source, { ...move, from: 'frozen', state: 'left', pauseMaxMs }, leave(copy))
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

function* leave({ source: { shard, schema }, tables }: CopyContext): Steps<void> {
  if (schemaStamp(yield* readCatalog(shard, tables)) !== schemaStamp(schema.catalog)) {
    throw new UnavailableError(`the columns in "${shard.name}" have changed during the copy`)
  }
  yield incrementVersion(shard)
}

/** Copies what the log has now. Later entries wait for the next round, or a busy key would keep this one from ending. */
async function catchUp(mover: Mover, copy: CopyContext): Promise<void> {
  const source = copy.source.shard
  const { rows } = await source.run(
    source.sql('SELECT coalesce(max(id), 0) AS id FROM holdfast_shard_change'),
  )
  await repeatThrottled(mover, () => copyChanges(copy, String(rows[0]?.id)))
}
