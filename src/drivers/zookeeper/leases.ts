/**
 * A `LeaseStore` on ZooKeeper. Each attempt is an ephemeral sequential znode, and the first znodes hold the lease. The fencing
 * token is the znode's creation zxid plus the base of the namespace.
 */

import { LeaseLostError, OutcomeUnknownError, outcomeOf } from '../../errors.ts'
import type {
  Lease,
  LeaseAnswer,
  LeaseCapabilities,
  LeaseRequest,
  LeaseStore,
} from '../../ports/lease-store.ts'
import { countHolders, getWaitCondition } from '../shared/agreement/lease-order.ts'
import {
  requireAttempt,
  requireLeaseName,
  requireNext,
  requireRequest,
  requireTtl,
} from '../shared/lease-arguments.ts'
import { leaseAttempts } from './attempts.ts'
import { leaseInspection } from './lease-inspection.ts'
import { lineOf, remove } from './line.ts'
import { encoded, rootOf } from './names.ts'
import { SessionOverError, unlessOver } from './protocol/refusals.ts'
import type { ZookeeperSessions } from './sessions.ts'
import { isWaiting } from './waiting.ts'

const capabilities: LeaseCapabilities = {
  fencing: 'strict',
  line: 'session',
  turnMs: 1_500,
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
const askAgainInMs = 30_000

export function zookeeperLeases(sessions: ZookeeperSessions, namespace: string): LeaseStore {
  const root = `${rootOf(namespace)}/leases`
  const folderOf = (name: string): string => `${root}/${encoded(name)}`
  const attempts = leaseAttempts(sessions, folderOf)
  const { forget } = attempts

  async function acquire(request: LeaseRequest): Promise<LeaseAnswer> {
    const { attemptId } = request
    const isFirst = attempts.get(attemptId) === undefined
    for (let tries = 1; ; tries += 1) {
      try {
        return await ask(request)
      } catch (error) {
        if (error instanceof SessionOverError && tries < 3) continue // in a new session
        if (isFirst && outcomeOf(error) !== 'unknown') forget(attemptId)
        throw error
      }
    }
  }

  async function ask(request: LeaseRequest): Promise<LeaseAnswer> {
    const { name, attemptId, line: place } = request
    const attempt = attempts.enter(request)
    const { client } = attempt.session
    const base = await sessions.base(client)
    for (;;) {
      const line = await attempts.line(attempt, request)
      const { node } = attempt
      const shares = line.map(({ share }) => share)
      const me = line.findIndex((entry) => entry.name === node?.name)
      if (node !== undefined && me >= 0 && me < countHolders(shares)) {
        attempt.waits = undefined
        const token = base + node.created
        attempt.untilMs ??= client.validUntilMs()
        return { lease: { name, attemptId, token, validUntilMs: attempt.untilMs } }
      }
      if (me < 0) continue // its session has just ended, and the next call says so
      if (place === undefined) {
        await withdraw(name, attemptId).catch((cause: unknown) => {
          throw new OutcomeUnknownError(`"${name}" was refused, but is still queued`, { cause })
        })
        return { askAgainInMs: 1_000 }
      }
      const target = getWaitCondition(shares, me)
      const before = 'entry' in target ? line[target.entry]?.name : undefined
      if (await isWaiting(attempt, place, folderOf(name), line, before)) return { askAgainInMs }
    }
  }

  async function withdraw(name: string, attemptId: string): Promise<void> {
    const attempt = attempts.get(attemptId)
    if (attempt) attempt.waits = undefined
    const folder = folderOf(name)
    const isAlive = attempt !== undefined && !attempt.session.client.lost.aborted
    const client = isAlive ? attempt.session.client : sessions.lasting()
    let nodes = attempt?.node && !attempt.isDoubtful ? [attempt.node.name] : undefined
    if (nodes === undefined) {
      const [, names = []] = await Promise.all([client.sync(folder), client.children(folder)])
      nodes = lineOf(names).flatMap((one) => (one.attemptId === attemptId ? [one.name] : []))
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
      unlessOver(false),
    )
    forget(attemptId)
    return held
  }

  return {
    capabilities,
    inspection: leaseInspection(sessions, root, folderOf),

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
      const stat = await session?.client.exists(path).catch(unlessOver(undefined))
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
      const isSame =
        attempts.get(lease.attemptId)?.session.client === attempts.enter(next).session.client
      const releasing = release(lease)
      // A session's requests run in order, so within one session both can be pipelined.
      if (!isSame) await releasing
      const [released, answer] = await Promise.allSettled([releasing, acquire(next)])
      if (released.status === 'rejected') throw released.reason
      if (answer.status === 'fulfilled') return { held: released.value, next: answer.value }
      const words = `"${next.name}" was released, but not handed over`
      throw new OutcomeUnknownError(words, { cause: answer.reason })
    },

    async withdraw(name, attemptId) {
      requireLeaseName(name)
      requireAttempt(attemptId)
      await withdraw(name, attemptId)
    },

    async read(name) {
      requireLeaseName(name)
      const base = await sessions.base()
      const client = sessions.lasting()
      const folder = folderOf(name)
      const [, names = []] = await Promise.all([client.sync(folder), client.children(folder)])
      const line = lineOf(names)
      const holders = line.slice(0, countHolders(line.map(({ share }) => share)))
      const nodes = await Promise.all(holders.map((one) => client.get(`${folder}/${one.name}`)))
      return nodes
        .flatMap((node) => (node ? [{ token: base + node.stat.created, holder: node.value }] : []))
        .toReversed()
    },
  }
}
