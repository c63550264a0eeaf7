/**
 * Keeps generations in step with their table.
 *
 * Each generation has its own cursor, and is followed by the processes of its own definition, because `load` differs between deploys.
 * If those are gone while the generation is still searched, this process stands in. It leaves their cursor alone, so they load the same
 * rows again after a rollback.
 *
 * A feed is the table and key that a deploy follows. If deploys have different feeds at one generation, the one that started last
 * refills it, and the other skips its changes.
 */
import { anySignal } from '../../../../core/runtime/lifecycle/shared-signal.ts'
import { sleep } from '../../../../core/runtime/sleep.ts'
import type { Batch } from '../../../table-changes/change-log.ts'
import type { Follower } from '../../../table-changes/follower.ts'
import { type View, writeViewAgeMaxMs } from '../catalog.ts'
import { startLoop } from '../context.ts'
import { type Generation, registerId } from '../generations.ts'
import { followerLabel } from '../retirement.ts'
import { feedOf } from './resets.ts'
import { createRestoreCheck } from './restores.ts'
import type { Retries } from './retries.ts'
import { loadRows, nextVersion, type TableContext } from './row-loader.ts'
import { idOfKey } from './source-option.ts'

/** A load that takes longer is left to the retries, so that it does not hold up later changes. */
const loadTimeoutMs = { group: 5_000, single: 10_000 }
const retryMs = { min: 1_000, max: 30_000 }
const standInPollMs = 200

/** Stored. */
export const followerName = (index: string, generation: Generation): string =>
  `search ${followerLabel(index, generation)}`

/**
 * @param onReset called when a refill is due.
 * @returns a function to call with each new view.
 */
export function createFollowers(context: TableContext, retries: Retries, onReset: () => void) {
  const { node, name: index, source, catalog } = context
  const { timers } = node.runtime
  const { feedId } = source.changes
  /** The followers of this process, by name. */
  const running = new Map<string, AbortController>()

  const idsOf = ({ changes }: Batch): string[] =>
    changes.flatMap(({ key }) => (key === undefined ? [] : [idOfKey(source, key)]))

  async function follow(follower: Follower) {
    const following = await source.changes.follow({ ...follower, hasTimeLimit: true })
    context.spawn(follower.name, () => following.ended)
    return following
  }

  /** Stores a reset, which makes `table-fill.ts` load the whole table of this feed again. */
  async function requestFill(own: Generation, feed = feedId): Promise<void> {
    await catalog.registers.replace(registerId('reset', own), feed)
    await catalog.read(0)
    onReset()
  }

  /** @returns the feed from which the generation is filled, unless it is that of this process. */
  async function otherFeedOf(generation: Generation): Promise<string | undefined> {
    const feed = feedOf(await catalog.read(writeViewAgeMaxMs), generation)
    return feed === feedId ? undefined : feed
  }

  /** Whether some process is following the generation from this feed now. */
  async function isFollowedFrom(feed: string, generation: Generation): Promise<boolean> {
    const reader = await source.changes.reader()
    return (await reader.positionOf(followerName(index, generation), feed))?.isClaimed ?? false
  }

  /**
   * Applies the table's changes to this process's generation. While it holds the cursor, it also retries the failed
   * rows.
   */
  async function followOwn(own: Generation, name: string, stopping: AbortSignal): Promise<void> {
    const restores = createRestoreCheck(context, own, name, () => requestFill(own))
    async function apply(batch: Batch): Promise<void> {
      if (await otherFeedOf(own)) return
      const position = await (await source.changes.reader()).positionOf(name)
      node.observer.measure('searchLagMs', position?.lagMs ?? 0, { index })
      const isReset = batch.changes.some(({ kind }) => kind === 'reset')
      if (isReset) await requestFill(own)
      const request = {
        generation: own,
        ids: idsOf(batch),
        timeoutMs: loadTimeoutMs,
        givesUp: true,
      }
      await retries.add(own, (await retries.load(request)).failed)
      await restores.afterBatch(batch.number, isReset)
      // The fill of the other feed may have passed these documents.
      const other = await otherFeedOf(own)
      if (other) await requestFill(own, other)
    }
    const following = await follow({ name, start: 'reset', stopping, apply })
    let pauseMs = retryMs.min
    let hasStarted = false
    /** Whether the rejected rows were loaded again since this process became the holder. */
    let hasReloaded = false
    // Each run returns the pause before the next one.
    startLoop(context, { task: 'the retries', signal: stopping, isLongRunning: true }, async () => {
      await following.firstPoll
      // This process has started last, so it takes the generation over from another feed.
      if (!hasStarted && (await otherFeedOf(own))) await requestFill(own)
      hasStarted = true
      hasReloaded &&= following.isHolder()
      if (!following.isHolder()) return retryMs.min
      const view = await catalog.read(retryMs.min)
      if (feedOf(view, own) !== feedId) {
        // Without a feed, the cursor has outlived a dropped index of this name.
        const feed = feedOf(await catalog.read(0), own)
        const isOther = feed !== undefined && feed !== feedId
        const isAbandoned = isOther && !(await isFollowedFrom(feed, own))
        if (feed === undefined || isAbandoned) await requestFill(own)
        return retryMs.min
      }
      await restores.poll(view)
      // The previous holder may have had another `load`.
      if (!hasReloaded) await retries.reloadRejected(own)
      hasReloaded = true
      const remaining = await retries.run(view, own)
      pauseMs = remaining === 0 ? retryMs.min : Math.min(2 * pauseMs, retryMs.max)
      return pauseMs
    })
  }

  /**
   * Follows the table for a generation of another deploy, with a cursor of its own. For each batch it waits until that
   * generation's follower has applied it, and applies it itself only if no process holds that follower.
   */
  async function standIn(
    generation: Generation,
    name: string,
    stopping: AbortSignal,
  ): Promise<void> {
    let isReported = false
    async function apply(batch: Batch): Promise<void> {
      // Its documents may have other ids than these rows.
      const other = await otherFeedOf(generation)
      if (other) {
        if (isReported || (await isFollowedFrom(other, generation))) return
        isReported = true
        node.observer.event('searchGenerationUnfollowed', { index, generation: generation.number })
        return
      }
      const reader = await source.changes.reader()
      for (;;) {
        // Taken first, so that a follower which starts after the check replaces these documents.
        const version = await nextVersion(context)
        const position = await reader.positionOf(followerName(index, generation))
        if (position !== undefined && position.batch >= batch.number) return
        const request = { generation, ids: idsOf(batch), timeoutMs: loadTimeoutMs, givesUp: true }
        if (!position?.isClaimed) return void (await loadRows(context, { ...request, version }))
        await sleep(timers, standInPollMs, { signal: stopping, background: true })
      }
    }
    await follow({ name, start: 'oldest', stopping, apply })
  }

  return async ({ own, serving }: View): Promise<void> => {
    const wanted = new Map<string, (name: string, stopping: AbortSignal) => Promise<void>>()
    if (own !== undefined) {
      wanted.set(followerName(index, own), (...rest) => followOwn(own, ...rest))
      if (serving !== undefined && serving !== own) {
        const name = `${followerName(index, serving)} by ${followerLabel(index, own)}`
        wanted.set(name, (...rest) => standIn(serving, ...rest))
      }
    }
    for (const [name, ended] of running) {
      if (wanted.has(name)) continue
      running.delete(name)
      ended.abort()
    }
    for (const [name, start] of wanted) {
      if (running.has(name)) continue
      const ended = new AbortController()
      await start(name, anySignal([context.stopping, ended.signal]))
      running.set(name, ended)
    }
  }
}
