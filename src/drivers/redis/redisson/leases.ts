/** A `LeaseStore` of exclusive leases in the format of Redisson's `RLock`. A lease's name is its Redis key. */
import {
  ConfigurationError,
  LeaseLostError,
  OutcomeUnknownError,
} from '../../../core/errors/errors.ts'
import {
  type LeaseCapabilities,
  type LeaseInfo,
  type LeaseInspection,
  type LeaseStore,
  leaseDriftMargin,
} from '../../../core/ports/lease-store.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { requireAttempt, requireRequest, requireTtl } from '../../shared/lease-arguments.ts'
import { toRenewedLease } from '../../shared/lease-replies.ts'
import type { RedisConnection } from '../client.ts'
import { escapeGlob } from '../namespace/prefix-move.ts'
import {
  acquireScript,
  channelOf,
  ownerOf,
  readScript,
  releaseScript,
  renewScript,
} from './format.ts'
import { redissonWakes } from './wakes.ts'

const capabilities: LeaseCapabilities = {
  fencing: 'none',
  line: 'none',
  turnMs: 0,
  ttlScope: 'lease',
  ttlMinMs: 10,
  ttlStepMs: 1,
  capacityMax: 1,
  shared: false,
  forgets: 'on-failover',
  notes: 'A release wakes all waiting processes, and the first request wins.',
}

/** How long a lost wake-up can go unnoticed. */
const pollMs = 1_000

/** @param connection a connection without a key prefix. */
export function redissonLeases(
  connection: RedisConnection,
  { clock, timers }: Pick<Runtime, 'clock' | 'timers'>,
): LeaseStore {
  const wakes = redissonWakes(connection, { clock, timers })
  const publishing = connection.outages('waking the waiters of Redisson locks')

  async function free(key: string, owner: string): Promise<boolean> {
    const reply = await connection.script(releaseScript, [key], [owner, channelOf(key)])
    const [freed, refusal] = reply as [number, string?]
    if (refusal !== undefined) {
      const remedy = 'grant the Redis user &redisson_lock__channel:*'
      publishing.failed(new ConfigurationError(`Redis refused PUBLISH (${refusal}); ${remedy}`))
    } else if (freed === 1) publishing.recovered()
    return freed === 1
  }

  const acquire: LeaseStore['acquire'] = async (request) => {
    requireRequest(request, capabilities)
    const { name, attemptId, ttlMs, holder = '', line } = request
    if (line) wakes.register(name, attemptId, line)
    const sentMs = clock.monotonicMs()
    const reply = await connection.script(
      acquireScript,
      [name],
      [ownerOf(attemptId), ttlMs, holder],
    )
    const [state, leftMs] = reply as ['granted' | 'taken' | 'no-lock', number]
    if (state === 'taken') {
      if (line) wakes.subscribe(name)
      return { askAgainInMs: Math.min(leftMs + 1, pollMs) }
    }
    wakes.forget(name, attemptId)
    if (state === 'no-lock') {
      throw new ConfigurationError(
        `the Redis key "${name}" holds other data than a Redisson lock; correct the key in existing of redis()`,
      )
    }
    return { lease: { name, attemptId, validUntilMs: sentMs + leftMs * (1 - leaseDriftMargin) } }
  }

  return {
    capabilities,
    inspection: { list: listLocks(connection), evict: (name) => free(name, '') },
    acquire,
    async renew(lease, ttlMs) {
      requireTtl(ttlMs, capabilities)
      const { name, attemptId } = lease
      const sentMs = clock.monotonicMs()
      const leftMs = await connection.script(renewScript, [name], [ownerOf(attemptId), ttlMs])
      if (leftMs === 0)
        throw new LeaseLostError(`"${name}" is no longer held`, { details: { name } })
      return toRenewedLease(lease, sentMs, Number(leftMs))
    },
    async release({ name, attemptId }, next) {
      const held = await free(name, ownerOf(attemptId))
      if (next === undefined) return { held }
      try {
        // A second round trip, because an atomic handover would starve the waiters of other processes.
        return { held, next: await acquire(next) }
      } catch (cause) {
        throw new OutcomeUnknownError(`"${name}" was released, but not handed over`, { cause })
      }
    },
    async withdraw(name, attemptId) {
      requireAttempt(attemptId)
      wakes.forget(name, attemptId)
      await free(name, ownerOf(attemptId))
    },
    read: (name) => readHolders(connection, name),
  }
}

async function readHolders(connection: RedisConnection, key: string): Promise<LeaseInfo[]> {
  const reply = (await connection.script(readScript, [key], [])) as [] | [string, number, number]
  if (reply.length === 0) return []
  const [field, remainingMs, nowMs] = reply
  const [, grantedMs, holder] = /^holdfast:[\w-]+:(\d+):(.*)$/s.exec(field) ?? []
  if (holder === undefined) return [{ holder: `redisson ${field}`, remainingMs }]
  return [{ holder, remainingMs, heldMs: Math.max(0, nowMs - Number(grantedMs)) }]
}

function listLocks(connection: RedisConnection): LeaseInspection['list'] {
  return async (prefix, { after = '0/0' } = {}) => {
    const [index, cursor = '0'] = after.split('/') // The primary's index, and its SCAN cursor.
    const [primary, ...others] = (await connection.primaries()).slice(Number(index))
    if (!primary) return { names: [] }
    const scan = ['SCAN', cursor, 'MATCH', `${escapeGlob(prefix)}*`, 'COUNT', 1_000, 'TYPE', 'hash']
    const [next, keys] = (await primary.command(...scan)) as [string, string[]]
    const holders = await Promise.all(keys.map((key) => readHolders(connection, key)))
    const names = keys.filter((_, at) => holders[at]?.length === 1)
    if (next !== '0') return { names, next: `${index}/${next}` }
    return others.length === 0 ? { names } : { names, next: `${Number(index) + 1}/0` }
  }
}
