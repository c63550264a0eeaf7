/**
 * A `LeaseStore` on ZooKeeper. Each attempt is an ephemeral sequential znode, and the first znodes hold the lease. The fencing
 * token is the znode's creation zxid plus the base of the namespace.
 */

import { LeaseLostError, OutcomeUnknownError, outcomeOf } from '../../core/errors/errors.ts'
import { requireLength } from '../../core/options/arguments.ts'
import type {
  Lease,
  LeaseAnswer,
  LeaseCapabilities,
  LeaseInspection,
  LeaseRequest,
  LeaseStore,
  PlaceInLine,
} from '../../core/ports/lease-store.ts'
import { countHolders, getWaitCondition } from '../shared/coordination/lease-order.ts'
import {
  requireAttempt,
  requireLeaseName,
  requireNext,
  requireRequest,
  requireTtl,
} from '../shared/lease-arguments.ts'
import { type Attempt, leaseAttempts } from './attempts.ts'
import type { ZookeeperClient } from './client.ts'
import { fallbackOnExpiry, SessionOverError } from './protocol/errors.ts'
import type { Stat } from './protocol/requests.ts'
import type { ZookeeperSessions } from './sessions.ts'
import { type LeaseLayout, ownLayout, type QueueEntry, remove } from './wait-queue.ts'

const capabilities: LeaseCapabilities = {
  fencing: 'strict',
  line: 'session',
  turnMs: 1_500,
  preventsStarvation: true,
  ttlScope: 'session',
  ttlMinMs: 1_000,
  ttlStepMs: 1,
  capacityMax: 1_000,
  shared: true,
  forgets: 'never',
  notes:
    'Leases of one process with one time to live begin and end together. The session lasts a third longer, so that its ' +
    'owner gives up before any server does; a crashed waiter stays in the wait queue until then. Servers keep sessions of ' +
    '4 to 40 seconds unless `minSessionTimeout` and `maxSessionTimeout` say otherwise.',
}

/** How long a lost wake-up can go unnoticed. */
const retryAfterMs = 30_000

export function zookeeperLeases(
  sessions: ZookeeperSessions,
  namespace: string,
  layout: LeaseLayout = ownLayout(namespace),
): LeaseStore {
  const { folderOf, parseQueue } = layout
  const attempts = leaseAttempts(sessions, layout)
  const { forget } = attempts

  async function acquire(request: LeaseRequest): Promise<LeaseAnswer> {
    const { attemptId } = request
    const isFirst = attempts.get(attemptId) === undefined
    for (let tries = 1; ; tries += 1) {
      try {
        return await tryAcquire(request)
      } catch (error) {
        if (error instanceof SessionOverError && tries < 3) continue // in a new session
        if (isFirst && outcomeOf(error) !== 'unknown') forget(attemptId)
        throw error
      }
    }
  }

  /**
   * Enqueues the attempt and finds its place: it holds the lease, or it watches what is ahead of it. If that has
   * changed before the watch was set, it looks again.
   */
  async function tryAcquire(request: LeaseRequest): Promise<LeaseAnswer> {
    const { name, attemptId, line: waiter } = request
    const attempt = attempts.enter(request)
    const { client } = attempt.session
    const base = await sessions.base(client)
    for (;;) {
      const queue = await attempts.enqueue(attempt, request)
      const { node } = attempt
      const shares = queue.map(({ share }) => share)
      const index = queue.findIndex((entry) => entry.name === node?.name)
      const isHolder = index >= 0 && index < countHolders(shares)
      if (node !== undefined && isHolder) {
        attempt.waits = undefined
        const token = base + node.created
        attempt.untilMs ??= client.validUntilMs()
        return { lease: { name, attemptId, token, validUntilMs: attempt.untilMs } }
      }
      if (index < 0) continue // its session has just ended, and the next call says so
      if (waiter === undefined) {
        await withdraw(name, attemptId).catch((cause: unknown) => {
          throw new OutcomeUnknownError(`"${name}" was refused, but is still queued`, { cause })
        })
        return { askAgainInMs: 1_000 }
      }
      const target = getWaitCondition(shares, index)
      const before = 'entry' in target ? queue[target.entry]?.name : undefined
      if (await startWaiting(layout, attempt, waiter, folderOf(name), queue, before))
        return { askAgainInMs: retryAfterMs }
    }
  }

  async function withdraw(name: string, attemptId: string): Promise<void> {
    const attempt = attempts.get(attemptId)
    if (attempt) attempt.waits = undefined
    const folder = folderOf(name)
    const isAlive = attempt !== undefined && !attempt.session.client.lost.aborted
    const client = isAlive ? attempt.session.client : sessions.main()
    // Unless the znode is known for certain, it is looked up by the attempt id in its name.
    let nodes = attempt?.node && !attempt.isDoubtful ? [attempt.node.name] : undefined
    if (nodes === undefined) {
      const [, names = []] = await Promise.all([client.sync(folder), client.children(folder)])
      nodes = parseQueue(names).flatMap((entry) =>
        entry.attemptId === attemptId ? [entry.name] : [],
      )
    }
    await Promise.all(nodes.map((node) => remove(client, `${folder}/${node}`)))
    forget(attemptId)
  }

  /** @returns whether it was still there. */
  async function release({ name, attemptId, token = 0n }: Lease): Promise<boolean> {
    const attempt = attempts.get(attemptId)
    const base = await sessions.base()
    const { node, session } = attempt ?? {}
    if (node === undefined || session === undefined || base + node.created !== token) return false
    const held = await remove(session.client, `${folderOf(name)}/${node.name}`).catch(
      fallbackOnExpiry(false),
    )
    forget(attemptId)
    return held
  }

  return {
    capabilities,
    inspection: leaseInspection(sessions, layout),

    async acquire(request) {
      requireRequest(request, capabilities)
      return acquire(request)
    },

    async renew(lease, ttlMs) {
      const { name, attemptId, token } = lease
      requireLeaseName(name)
      requireTtl(ttlMs, capabilities)
      const { node, session } = attempts.get(attemptId) ?? {}
      const path = `${folderOf(name)}/${node?.name}`
      const stat = await session?.client.exists(path).catch(fallbackOnExpiry(undefined))
      if (session && stat && (await sessions.base()) + stat.created === token) {
        const { lost } = session.client
        if (!lost.aborted) return { ...lease, validUntilMs: session.client.validUntilMs() }
      }
      forget(attemptId)
      throw new LeaseLostError(`"${name}" is no longer held under token ${token}`, {
        details: { name, token },
      })
    },

    async release(lease, next) {
      requireLeaseName(lease.name)
      if (next === undefined) return { held: await release(lease) }
      requireNext(lease, next, capabilities)
      await sessions.base()
      const isSameSession =
        attempts.get(lease.attemptId)?.session.client === attempts.enter(next).session.client
      const releasing = release(lease)
      // A session's requests run in order, so within one session both can be pipelined.
      if (!isSameSession) await releasing
      const [released, acquired] = await Promise.allSettled([releasing, acquire(next)])
      if (released.status === 'rejected') throw released.reason
      if (acquired.status === 'fulfilled') return { held: released.value, next: acquired.value }
      const message = `"${next.name}" was released, but not handed over`
      throw new OutcomeUnknownError(message, { cause: acquired.reason })
    },

    async withdraw(name, attemptId) {
      requireLeaseName(name)
      requireAttempt(attemptId)
      await withdraw(name, attemptId)
    },

    async read(name) {
      requireLeaseName(name)
      const base = await sessions.base()
      const holders = await readEntries(sessions.main(), layout, name, 'holders')
      return holders
        .map(({ holder, stat }) => ({ token: base + stat.created, holder }))
        .toReversed()
    },
  }
}

// Lists held leases and their waiters, and evicts their holders, for operators.

interface StoredEntry {
  readonly path: string
  readonly holder: string
  readonly stat: Stat
}

/** Reads the znodes of a name's holders or waiters, oldest first. */
async function readEntries(
  client: ZookeeperClient,
  layout: LeaseLayout,
  name: string,
  which: 'holders' | 'waiters',
): Promise<readonly StoredEntry[]> {
  const folder = layout.folderOf(name)
  const [, names = []] = await Promise.all([client.sync(folder), client.children(folder)])
  const queue = layout.parseQueue(names)
  const count = countHolders(queue.map(({ share }) => share))
  const entries = which === 'holders' ? queue.slice(0, count) : queue.slice(count)
  const reads = entries.map(async (entry) => {
    const path = `${folder}/${entry.name}`
    const node = await client.get(path)
    return node ? [{ path, holder: layout.holderOf(entry, node.value), stat: node.stat }] : []
  })
  return (await Promise.all(reads)).flat()
}

function leaseInspection(sessions: ZookeeperSessions, layout: LeaseLayout): LeaseInspection {
  return {
    async list(prefix, { after = '' } = {}) {
      requireLength('prefix', prefix, 512)
      return layout.list(sessions.main(), prefix, after)
    },

    async waiters(name) {
      requireLeaseName(name)
      const waiters = await readEntries(sessions.main(), layout, name, 'waiters')
      // ZooKeeper reveals its clock only in a write, so the local clock stands in for it.
      const nowMs = Math.floor(sessions.clock.wallMs())
      return waiters.map(({ holder, stat: { createdMs = nowMs } }) => ({
        holder,
        waitedMs: Math.max(0, nowMs - createdMs),
      }))
    },

    async evict(name) {
      requireLeaseName(name)
      const client = sessions.main()
      const holders = await readEntries(client, layout, name, 'holders')
      const removed = await Promise.all(holders.map(({ path }) => remove(client, path)))
      return removed.includes(true)
    },
  }
}

/**
 * Waits for a lease by watching the znode that must be deleted first.
 * @param predecessor The znode to watch. Without it, any change of the queue wakes the waiter.
 * @returns `false` if the queue has already changed.
 */
async function startWaiting(
  { parseQueue }: LeaseLayout,
  attempt: Attempt,
  line: PlaceInLine,
  folder: string,
  entries: readonly QueueEntry[],
  predecessor: string | undefined,
): Promise<boolean> {
  const what = predecessor ?? entries.map(({ name }) => name).join()
  if (attempt.waits?.what === what) {
    attempt.waits.line = line
    return true
  }
  const waits = { line, what }
  attempt.waits = waits
  const onChange = (): void => {
    if (attempt.waits !== waits) return
    attempt.waits = undefined
    waits.line.wake()
  }
  const { client } = attempt.session
  if (predecessor !== undefined) {
    if (await client.get(`${folder}/${predecessor}`, onChange)) return true
  } else {
    const current = parseQueue((await client.children(folder, onChange)) ?? [])
    if (current.map(({ name }) => name).join() === what) return true
  }
  if (attempt.waits === waits) attempt.waits = undefined
  return false
}
