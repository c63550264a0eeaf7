/**
 * The replicated table of lease holders and wait queues. Callers pass the time, so the same calls produce the same table on
 * every member.
 *
 * Rows are immutable, because open snapshots share them.
 *
 * When a name has room, its first waiter is woken and gets a turn: it must repeat its request by `turnEndsMs`, or it is
 * removed. The table never grants a lease by itself, only in reply to a request. A request is granted if the name has
 * room and no fair waiter is ahead of it.
 *
 * A reply with the token 0 is a refusal, whose `ms` says when to ask again. The token -1 says that the wait queue is
 * full.
 */
import { LimitExceededError } from '../../../core/errors/errors.ts'
import {
  requireInteger,
  requireLength,
  requireOneOf,
  requireText,
} from '../../../core/options/arguments.ts'
import type { LeaseInfo } from '../../../core/ports/lease-store.ts'
import type { LeaseReply } from '../../shared/lease-replies.ts'
import type { LeaseIdentity, WireLeaseRequest } from '../connection/remote-leases.ts'
import { type Meter, overheadBytes, textBytes } from '../quota/sizes.ts'
import { createExpiryIndex } from './expiry-index.ts'
import { clusterLimits, turnMs, waitersMax } from './limits.ts'
import { type OrderedMap, orderedMap } from './ordered-map.ts'

export interface LeaseRow {
  readonly name: string
  /** In the order of their tokens. */
  readonly holders: readonly Holder[]
  /** The wait queue, in order of arrival. */
  readonly line: readonly Waiter[]
}

interface Holder {
  readonly token: bigint
  readonly attemptId: string
  readonly holder: string
  readonly endsMs: number
  /** The maximum number of holders, including this one. */
  readonly capacity: number
}

interface Waiter {
  readonly attemptId: string
  /** The channel on which the waiter is woken. */
  readonly channel: string
  /** Whether later requests must wait behind this one. */
  readonly fair: boolean
  readonly capacity: number
  /** The waiter expires unless it repeats its request by this time. */
  readonly endsMs: number
  /** A waiter that was woken must repeat its request by this time. */
  readonly turnEndsMs?: number
}

export interface LeaseTableOptions {
  /** Larger with each call. */
  nextToken(): bigint
  /** Wakes a waiter that may now get the lease. */
  wake(channel: string, attemptId: string): void
  /** A waiter has missed its turn, and all others of this name were woken. */
  turnMissed?(name: string): void
}

export interface LeaseTable {
  acquire(request: WireLeaseRequest, nowMs: number): LeaseReply
  /** @returns The remaining time in milliseconds, or 0 if the lease is lost. */
  renew(lease: LeaseIdentity, ttlMs: number, nowMs: number): number
  release(
    lease: LeaseIdentity,
    next: WireLeaseRequest | null,
    nowMs: number,
  ): { readonly held: boolean; readonly next?: LeaseReply }
  withdraw(name: string, attemptId: string, nowMs: number): void
  evict(name: string, nowMs: number): boolean
  read(name: string, nowMs: number): readonly LeaseInfo[]
  list(
    prefix: string,
    page: { readonly after?: string },
  ): { readonly names: readonly string[]; readonly next?: string }
  /** The fair waiters that have not asked since then. */
  silentSince(name: string, sinceMs: number): readonly Waiter[]
  /** Removes expired holders and waiters. Call it first whenever the time advances. */
  expire(nowMs: number): void
  nextExpiryMs(): number | undefined
  sizeBytes(): number
  /** By how much `acquire` may grow the table. A holder or waiter that repeats its request adds nothing. */
  acquireGrowth(request: WireLeaseRequest): number
  load(row: LeaseRow): void
  snapshot(): Iterable<LeaseRow>
}

const ttlMaxMs = 86_400_000
/** A waiter expires this long after its last request. */
const waiterTtlMs = 30_000
/** Waiters retry at least this often, in case a wake-up was lost. */
const retryAfterMaxMs = 10_000
const pageMax = 1_000
/** The limit of shared holders of one name. Each acquisition scans all of them. */
const readersMax = 10_000

export function leaseTable({ nextToken, wake, turnMissed }: LeaseTableOptions): LeaseTable {
  const meter: Meter = { bytes: 0 }
  const rows: OrderedMap<LeaseRow> = orderedMap(meter, rowBytes)
  const expiries = createExpiryIndex()
  const rowOf = (name: string): LeaseRow => rows.get(name) ?? { name, holders: [], line: [] }

  function load(row: LeaseRow): void {
    const { name, holders, line } = row
    const isEmpty = holders.length + line.length === 0
    if (isEmpty) rows.delete(name)
    else rows.set(name, row)
    expiries.put(name, isEmpty ? undefined : nextEndMs(row))
  }

  /** Stores the row, and wakes the first waiter if there is capacity for it. */
  function store(row: LeaseRow, nowMs: number): void {
    const [first, ...others] = row.line
    if (first && first.turnEndsMs === undefined && hasCapacity(row, first.capacity)) {
      load({ ...row, line: [{ ...first, turnEndsMs: nowMs + turnMs }, ...others] })
      wake(first.channel, first.attemptId)
    } else load(row)
    // The first fair waiter is woken too, so that unfair ones ahead of it, which may be dead, do not hold it up.
    const firstFair = row.line.find(({ fair }) => fair)
    if (firstFair && firstFair !== first && hasCapacity(row, firstFair.capacity))
      wake(firstFair.channel, firstFair.attemptId)
  }

  /** @returns The updated row and the reply. */
  function tryAcquire(
    row: LeaseRow,
    request: WireLeaseRequest,
    nowMs: number,
  ): [LeaseRow, LeaseReply] {
    const { attemptId, ttlMs, holder = '' } = request
    const existing = row.holders.find((entry) => entry.attemptId === attemptId)
    if (existing) return [row, { token: existing.token, ms: existing.endsMs - nowMs }]
    const capacity = capacityOf(request)
    const at = row.line.findIndex((place) => place.attemptId === attemptId)
    const ahead = at < 0 ? row.line : row.line.slice(0, at)
    if (!hasCapacity(row, capacity) || ahead.some(({ fair }) => fair)) {
      return refuseOrEnqueue(row, request, nowMs)
    }
    const token = nextToken()
    const newHolder = { token, attemptId, holder, endsMs: nowMs + ttlMs, capacity }
    const line = row.line.filter((place) => place.attemptId !== attemptId)
    return [
      { ...row, holders: [...row.holders, newHolder], line },
      { token, ms: ttlMs },
    ]
  }

  function acquire(request: WireLeaseRequest, row: LeaseRow, nowMs: number): LeaseReply {
    const [next, reply] = tryAcquire(row, request, nowMs)
    if (rows.size >= clusterLimits.namesMax && rows.get(row.name) === undefined) {
      throw new LimitExceededError(`${clusterLimits.namesMax} names are held or waited for`)
    }
    store(next, nowMs)
    return reply
  }

  const isLease =
    ({ token, attemptId }: LeaseIdentity) =>
    (entry: Holder): boolean =>
      entry.token === token && entry.attemptId === attemptId

  return {
    acquire(request, nowMs) {
      requireRequest(request)
      return acquire(request, rowOf(request.name), nowMs)
    },
    renew(lease, ttlMs, nowMs) {
      requireInteger('ttlMs', ttlMs, clusterLimits.leaseTtlMinMs, ttlMaxMs)
      const row = rowOf(lease.name)
      const held = row.holders.find(isLease(lease))
      if (!held) return 0
      const endsMs = Math.max(held.endsMs, nowMs + ttlMs)
      const holders = row.holders.map((entry) => (entry === held ? { ...held, endsMs } : entry))
      load({ ...row, holders })
      return endsMs - nowMs
    },
    release(lease, next, nowMs) {
      if (next) requireRequest(next)
      const row = rowOf(lease.name)
      const holders = row.holders.filter((entry) => !isLease(lease)(entry))
      const held = holders.length < row.holders.length
      const freed = { ...row, holders }
      if (next) return { held, next: acquire(next, freed, nowMs) }
      if (held) store(freed, nowMs)
      return { held }
    },
    withdraw(name, attemptId, nowMs) {
      const row = rowOf(name)
      const isOther = (entry: Holder | Waiter): boolean => entry.attemptId !== attemptId
      store({ name, holders: row.holders.filter(isOther), line: row.line.filter(isOther) }, nowMs)
    },
    evict(name, nowMs) {
      const row = rowOf(name)
      if (row.holders.length > 0) store({ ...row, holders: [] }, nowMs)
      return row.holders.length > 0
    },
    read: (name, nowMs) =>
      rowOf(name)
        .holders.map(({ token, holder, endsMs }) => ({
          token,
          holder,
          remainingMs: endsMs - nowMs,
        }))
        .reverse(),
    list(prefix, { after = '' }) {
      const names: string[] = []
      for (const [name, { holders }] of rows.from(after > prefix ? after : prefix)) {
        if (!name.startsWith(prefix)) break
        if (name <= after || holders.length === 0) continue
        names.push(name)
        if (names.length === pageMax) return { names, next: name }
      }
      return { names }
    },
    silentSince: (name, sinceMs) =>
      rowOf(name).line.filter(({ fair, endsMs }) => fair && endsMs - waiterTtlMs < sinceMs),
    expire(nowMs) {
      for (const name of [...expiries.until(nowMs)]) {
        const row = rowOf(name)
        const holders = row.holders.filter(({ endsMs }) => endsMs > nowMs)
        const line = row.line.filter(({ endsMs, turnEndsMs = endsMs }) => turnEndsMs > nowMs)
        store({ name, holders, line }, nowMs)
        const hasFirstWaiterExpired = line[0] !== row.line[0]
        if (!hasFirstWaiterExpired || line.length < 2) continue
        // The next waiters may be dead too. Waking all of them lets the live ones show themselves at once.
        for (const { channel, attemptId } of line) wake(channel, attemptId)
        turnMissed?.(name)
      }
    },
    nextExpiryMs: () => expiries.firstMs(),
    sizeBytes: () => meter.bytes,
    acquireGrowth: (request) => acquireGrowth(rows.get(request.name), request),
    load,
    snapshot: () => rows.snapshot(),
  }
}

/** A row can have thousands of holders, so their short texts count by length alone. */
function rowBytes({ name, holders, line }: LeaseRow): number {
  let bytes = overheadBytes.lease + overheadBytes.expiry + 2 * textBytes(name)
  for (const { attemptId, holder } of holders) bytes += attemptId.length + holder.length
  for (const { attemptId, channel } of line) bytes += attemptId.length + channel.length
  return bytes + (holders.length + line.length) * overheadBytes.leaseParty
}

function acquireGrowth(row: LeaseRow | undefined, request: WireLeaseRequest): number {
  const { name, attemptId, holder = '' } = request
  const isOwn = (entry: Holder | Waiter): boolean => entry.attemptId === attemptId
  if (row?.holders.some(isOwn) || row?.line.some(isOwn)) return 0
  const ofRow = row ? 0 : rowBytes({ name, holders: [], line: [] })
  return ofRow + overheadBytes.leaseParty + attemptId.length + holder.length
}

function refuseOrEnqueue(
  row: LeaseRow,
  request: WireLeaseRequest,
  nowMs: number,
): [LeaseRow, LeaseReply] {
  const { attemptId, channel, place } = request
  if (place === 'none') {
    return [row, { token: 0n, ms: Math.min(retryAfterMaxMs, nextEndMs(row) - nowMs) }]
  }
  const isQueued = row.line.some((entry) => entry.attemptId === attemptId)
  if (!isQueued && row.line.length >= waitersMax) return [row, { token: -1n, ms: 0 }]
  const fair = place === 'fair' || request.shared !== undefined
  const endsMs = nowMs + waiterTtlMs
  // The request renews the waiter. If it was woken in vain, it will be woken again.
  const waiter = { attemptId, channel, fair, capacity: capacityOf(request), endsMs }
  const line = isQueued
    ? row.line.map((entry) => (entry.attemptId === attemptId ? waiter : entry))
    : [...row.line, waiter]
  return [
    { ...row, line },
    { token: 0n, ms: retryAfterMaxMs },
  ]
}

const capacityOf = ({ shared, capacity = 1 }: WireLeaseRequest): number =>
  shared ? readersMax : capacity

/** A name used in two ways never has more holders than the smallest capacity among them. */
function hasCapacity({ holders }: LeaseRow, capacity: number): boolean {
  return (
    holders.length < holders.reduce((least, entry) => Math.min(least, entry.capacity), capacity)
  )
}

function nextEndMs({ holders, line }: LeaseRow): number {
  const ofHolders = holders.reduce((next, { endsMs }) => Math.min(next, endsMs), Infinity)
  return line.reduce((next, { endsMs, turnEndsMs = endsMs }) => {
    return Math.min(next, turnEndsMs)
  }, ofHolders)
}

function requireRequest(request: WireLeaseRequest): void {
  const { name, ttlMs, attemptId, holder = '', capacity = 1, place, channel } = request
  requireText('name', name, 512)
  requireText('attemptId', attemptId, 64)
  requireInteger('ttlMs', ttlMs, clusterLimits.leaseTtlMinMs, ttlMaxMs)
  requireLength('holder', holder, 200)
  requireInteger('capacity', capacity, 1, clusterLimits.capacityMax)
  requireOneOf('place', place, ['fair', 'unfair', 'none'])
  requireText('channel', channel, 64)
}
