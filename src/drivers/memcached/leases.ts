/**
 * A best-effort `LeaseStore` on memcached, which can avoid duplicate work but cannot protect data. A lease is an item that
 * only one process can add. Its holder changes or deletes it by compare-and-set.
 */
import { createHash } from 'node:crypto'
import { LeaseLostError, UnavailableError } from '../../core/errors/errors.ts'
import {
  type Lease,
  type LeaseAnswer,
  type LeaseCapabilities,
  type LeaseRequest,
  type LeaseStore,
  leaseDriftMargin,
} from '../../core/ports/lease-store.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import {
  requireAttempt,
  requireLeaseName,
  requireNext,
  requireRequest,
  requireTtl,
} from '../shared/lease-arguments.ts'
import { scopeOf } from '../shared/names.ts'
import { leasePolls } from '../shared/polling/lease-polls.ts'
import type { MemcachedConnection, Reply } from './client.ts'
import { flagOf } from './replies.ts'

const capabilities: LeaseCapabilities = {
  fencing: 'none',
  line: 'none',
  turnMs: 0,
  ttlScope: 'lease',
  ttlMinMs: 2_000,
  ttlStepMs: 1_000,
  capacityMax: 1,
  shared: false,
  forgets: 'at-any-time',
  notes:
    'No tokens, and a lock can vanish: memcached evicts when it is full and forgets all in a restart. Only for work that ' +
    'may be done twice. A lock lives up to two seconds longer than asked.',
}

export interface MemcachedLeasesOptions {
  readonly namespace: string
  readonly runtime: Pick<Runtime, 'clock' | 'random'>
}

interface Item extends ItemMetadata {
  readonly attemptId: string
  /** A time on the holder's monotonic clock. */
  readonly validUntilMs: number
  readonly holder: string
}
interface ItemMetadata {
  /** Changes with every write. */
  readonly cas: string
  readonly session: number
  readonly leftSeconds: number
}

export function memcachedLeases(
  connection: Pick<MemcachedConnection, 'request'>,
  { namespace, runtime }: MemcachedLeasesOptions,
): LeaseStore {
  const { clock, random } = runtime
  const polls = leasePolls(random)
  /** This cache only saves a read. Leases that are not in it work too. */
  const items = new WeakMap<Lease, Item>()

  // A key has at most 250 bytes and no blanks.
  const keyOf = (name: string): string =>
    `holdfast:lock:${createHash('sha256').update(scopeOf(namespace, name)).digest('base64url')}`
  const getCommand = (name: string): string => `mg ${keyOf(name)} v c t`

  /** @param condition `ME` stores only if the item is missing, and `C17` only if its compare-and-set id is 17. */
  function setCommand(
    name: string,
    item: Omit<Item, keyof ItemMetadata>,
    condition: string,
  ): string {
    const text = [item.attemptId, item.validUntilMs, encodeURIComponent(item.holder)].join(' ')
    const lifetimeMs = (item.validUntilMs - clock.monotonicMs()) / (1 - leaseDriftMargin)
    // The server counts whole seconds, so an item can expire up to a second early.
    const seconds = Math.ceil(lifetimeMs / 1_000) + 1
    return `ms ${keyOf(name)} ${text.length} T${seconds} ${condition}\r\n${text}`
  }
  function itemFor({
    attemptId,
    ttlMs,
    holder = '',
  }: LeaseRequest): Omit<Item, keyof ItemMetadata> {
    const validUntilMs = clock.monotonicMs() + ttlMs * (1 - leaseDriftMargin)
    return { attemptId, validUntilMs, holder }
  }
  function toLease(name: string, item: Item): Lease {
    const { attemptId, validUntilMs } = item
    const lease = { name, attemptId, validUntilMs }
    items.set(lease, item)
    return lease
  }
  function toResult(request: LeaseRequest, current: Item | undefined): LeaseAnswer {
    if (current?.attemptId === request.attemptId) {
      polls.forget(request.attemptId)
      return { lease: toLease(request.name, current) }
    }
    const endsInMs = (current?.leftSeconds ?? 1) * 1_000
    return { askAgainInMs: polls.nextInMs(request, endsInMs) }
  }
  async function acquire(request: LeaseRequest): Promise<LeaseAnswer> {
    const { name } = request
    const replies = await connection.request([
      setCommand(name, itemFor(request), 'ME'),
      getCommand(name),
    ])
    return toResult(request, parseItem(replies[1]))
  }

  /** Changes the item while the lease owns it. It tries the cached compare-and-set id first, and then rereads it. */
  async function change(
    lease: Lease,
    command: (item: Item) => string,
  ): Promise<{ readonly done: boolean; readonly now: Item | undefined }> {
    let item = items.get(lease)
    for (let tries = 0; tries < 10; tries += 1) {
      if (item) {
        const [reply, now] = await connection.request(
          [command(item), getCommand(lease.name)],
          item.session,
        )
        if (reply?.code === 'HD') return { done: true, now: parseItem(now) }
      }
      const [current] = await connection.request([getCommand(lease.name)])
      item = parseItem(current)
      if (item?.attemptId !== lease.attemptId) return { done: false, now: item }
    }
    throw new UnavailableError(
      `"${lease.name}" was changed concurrently in every attempt; try again`,
    )
  }
  const free = async (lease: Lease): Promise<boolean> =>
    (await change(lease, ({ cas }) => `md ${keyOf(lease.name)} C${cas}`)).done

  return {
    capabilities,

    async acquire(request) {
      requireRequest(request, capabilities)
      return acquire(request)
    },

    async renew(lease, ttlMs) {
      requireLeaseName(lease.name)
      requireTtl(ttlMs, capabilities)
      const { name } = lease
      const wantedMs = clock.monotonicMs() + ttlMs * (1 - leaseDriftMargin)
      const validUntilMs = Math.max(lease.validUntilMs, wantedMs)
      const { done, now } = await change(lease, (item) =>
        setCommand(name, { ...item, validUntilMs }, `C${item.cas}`),
      )
      if (done && now?.attemptId === lease.attemptId) return toLease(name, now)
      throw new LeaseLostError(`"${name}" is no longer held`, { details: { name } })
    },

    async release(lease, next) {
      requireLeaseName(lease.name)
      if (!next) return { held: await free(lease) }
      requireNext(lease, next, capabilities)
      const { done, now } = await change(lease, ({ cas }) =>
        setCommand(lease.name, itemFor(next), `C${cas}`),
      )
      return { held: done, next: done ? toResult(next, now) : await acquire(next) }
    },

    async withdraw(name, attemptId) {
      requireLeaseName(name)
      requireAttempt(attemptId)
      polls.forget(attemptId)
      await free({ name, attemptId, validUntilMs: 0 })
    },

    async read(name) {
      requireLeaseName(name)
      const [reply] = await connection.request([getCommand(name)])
      const item = parseItem(reply)
      if (!item) return []
      return [{ holder: item.holder, remainingMs: Math.max(0, item.leftSeconds - 1) * 1_000 }]
    },
  }
}

function parseItem(reply: Reply | undefined): Item | undefined {
  if (reply?.code !== 'VA') return undefined
  const [attemptId = '', validUntilMs, holder = ''] = reply.value.split(' ')
  return {
    attemptId,
    validUntilMs: Number(validUntilMs),
    holder: decodeURIComponent(holder),
    cas: flagOf(reply, 'c'),
    session: reply.session,
    leftSeconds: Number(flagOf(reply, 't')),
  }
}
