/**
 * The locks of one store, for operators. It validates its arguments, which may be untrusted, and logs every eviction.
 */
import { commandFailure } from '../../../../core/observability/publications.ts'
import {
  requireInteger,
  requireLength,
  requireList,
  requireObject,
  requireText,
} from '../../../../core/options/arguments.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import type { Timer } from '../../../../core/runtime/clock.ts'
import type { ActionLog } from '../action-log.ts'
import { type LockName, lockMatcher } from './lease-names.ts'
import { evictLease, readBusyLocks, readLock, readLockNames } from './reader.ts'
import type { LockList, LockQuery, StoredLocks } from './types.ts'

const leaseLengthMax = 512

export function createStoredLocks(node: HoldfastNode, log: ActionLog): StoredLocks {
  const scan = createNameScan(node)

  async function list({ text, withInternal, limit }: LockQuery): Promise<LockList> {
    const { names, lagMs } = await scan()
    const matching = names.filter(lockMatcher(text))
    const visible = withInternal ? matching : matching.filter(({ kind }) => kind !== 'internal')
    // Elections have a limit of their own, so that locks cannot crowd them out.
    const leases = [true, false].flatMap((isElection) =>
      firstLeases(
        visible.filter(({ kind }) => (kind === 'election') === isElection),
        limit,
      ),
    )
    return {
      locks: await readBusyLocks(node, leases),
      more: visible.length - leases.length,
      hidden: matching.length - visible.length,
      lagMs,
    }
  }

  return {
    async list(query) {
      requireInteger('limit', query.limit, 0, 100)
      if (query.text !== undefined) requireLength('text', query.text, leaseLengthMax)
      return list(query).catch(unreadableList)
    },
    async show(lease) {
      requireText('lease', lease, leaseLengthMax)
      return readLock(node, lease)
    },
    async evict(eviction, user) {
      requireObject('the eviction', eviction)
      const { lease, token, seen, reason } = eviction
      requireText('lease', lease, leaseLengthMax)
      if (token !== undefined) requireText('token', token, 20)
      if (seen !== undefined) requireList('seen', seen, 10_000)
      if (reason !== undefined) requireText('reason', reason, 500)
      const finish = await log.begin({ user, action: 'leases/evict', name: lease, detail: reason })
      const wasHeld = await evictLease(node, eviction).catch(async (error: unknown) => {
        const { outcome, message } = commandFailure(error).error
        await finish({ outcome, error: message })
        throw error
      })
      await finish({ outcome: wasHeld ? 'applied' : 'not-applied' })
      return wasHeld
    },
  }
}

/**
 * Returns the `limit` alphabetically first lease names, by insertion into a bounded list. Sorting all names would block the event
 * loop of the application that serves the console.
 */
function firstLeases(names: readonly LockName[], limit: number): string[] {
  const first: string[] = []
  for (const { lease } of names) {
    const index = first.findLastIndex((other) => other < lease) + 1
    if (index === limit) continue
    first.splice(index, 0, lease)
    if (first.length > limit) first.pop()
  }
  return first
}

export function unreadableList(error: unknown): LockList {
  return { locks: [], more: 0, hidden: 0, failure: commandFailure(error).error }
}

interface ScannedNames {
  readonly names: readonly LockName[]
  /** The time since the last complete pass began. Absent if there has been none. */
  readonly lagMs: number | undefined
}

interface Pass {
  readonly beganMs: number
  readonly names: Map<string, LockName>
  after?: string | undefined
  isTruncated?: boolean
}

/** A page covers about 1,000 keys. */
const pagesPerStep = 25
const namesMax = 200_000
/** Longer than the longest pause between two polls of a page. */
const forgetAfterMs = 90_000

/**
 * The names of held leases, for all open pages. Each step reads a bounded part of the store, and continues where the last one
 * ended. A small store is read whole in every step.
 *
 * A pass is one scan of the store, and ends at the last page or at `namesMax` (truncated). `previous` is the last pass that has
 * ended, and `current` the one in progress, if any. A step returns the names of both, so that the list does not shrink when a
 * new pass begins. It may therefore name released leases, which is why `list` reads each lease again. Both passes are dropped
 * after `forgetAfterMs` without a call.
 * @returns a function that takes the next step. Concurrent calls share it.
 */
function createNameScan(node: HoldfastNode): () => Promise<ScannedNames> {
  const { clock, timers } = node.runtime
  let previous: Pass | undefined
  let current: Pass | undefined
  let stepping: Promise<ScannedNames> | undefined
  let expiry: Timer | undefined

  async function step(): Promise<ScannedNames> {
    current ??= { beganMs: clock.monotonicMs(), names: new Map() }
    for (let pages = 0; pages < pagesPerStep && current !== undefined; pages += 1) {
      const { names, next } = await readLockNames(node, current.after)
      for (const name of names) current.names.set(name.lease, name)
      current.after = next
      current.isTruncated = next !== undefined && current.names.size >= namesMax
      if (next === undefined || current.isTruncated) {
        previous = current
        current = undefined
      }
    }
    const added = [...(current?.names.values() ?? [])].filter(
      ({ lease }) => !previous?.names.has(lease),
    )
    return {
      names: [...(previous?.names.values() ?? []), ...added],
      lagMs:
        previous === undefined || previous.isTruncated
          ? undefined
          : Math.round(clock.monotonicMs() - previous.beganMs),
    }
  }

  function forget(): void {
    previous = undefined
    current = undefined
  }

  return () => {
    expiry?.cancel()
    stepping ??= step().finally(() => {
      stepping = undefined
      expiry = timers.schedule(forgetAfterMs, forget, { background: true })
    })
    return stepping
  }
}
