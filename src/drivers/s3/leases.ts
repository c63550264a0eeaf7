/**
 * A `LeaseStore` on S3. Each lease is an object that changes by conditional writes.
 *
 * S3 has no clock that could expire a lease, so waiters poll the object. Each renewal changes its ETag, and the lease has
 * expired once a waiter has seen the same ETag for a whole TTL by its own clock.
 *
 * Example, with a TTL of 10 s: a waiter first sees the ETag `a` at 0 s. At 4 s it sees `b`, because the holder has renewed, and
 * starts counting again. If it still sees `b` after 14 s and a margin for clock drift, it writes its own entry with `If-Match:
 * b`. A late renewal has the same condition, so only one of the two succeeds. The holder counts its TTL from before its write,
 * less the margin, and so considers the lease lost before any waiter takes it.
 *
 * A release keeps the object, with `isHeld: false`, so that the next token can exceed the last one.
 */
import { createHash } from 'node:crypto'
import { errorMessage } from '../../core/errors/describe-error.ts'
import { CorruptDataError, LeaseLostError, OutcomeUnknownError } from '../../core/errors/errors.ts'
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
import { isDenied, type S3Objects } from './client.ts'
import { requireReadable } from './probe.ts'

const capabilities: LeaseCapabilities = {
  fencing: 'strict',
  line: 'none',
  turnMs: 0,
  ttlScope: 'lease',
  ttlMinMs: 1_000,
  ttlStepMs: 1,
  capacityMax: 1,
  shared: false,
  forgets: 'never',
  notes:
    'The lease of a crashed holder expires one TTL after another process first asked for the name. Each name keeps a small ' +
    'object with its last token; a rule that deletes old ones must leave them for longer than clocks can differ. Needs a ' +
    'store that obeys `If-Match` and `If-None-Match` on writes.',
}

export interface S3LeasesOptions {
  readonly namespace: string
  readonly runtime: Pick<Runtime, 'clock' | 'random'>
}

/** The stored JSON format of a lease. */
interface Entry {
  readonly token: string
  /** The attempt that has it, or had it last. */
  readonly attemptId: string
  readonly isHeld: boolean
  readonly holder: string
  /** Counted from the last renewal. */
  readonly ttlMs: number
  /** A time on the holder's monotonic clock. */
  readonly validUntilMs: number
  /** A random value that gives each write a different ETag. */
  readonly mark: string
}
interface StoredEntry {
  readonly entry: Entry
  readonly etag: string
}

function parseEntry(key: string, text: string): Entry {
  try {
    const entry = JSON.parse(text) as Entry
    BigInt(entry.token)
    return entry
  } catch (cause) {
    throw new CorruptDataError(`the object "${key}" is not a lock; expected one that s3() wrote`, {
      cause,
    })
  }
}

/** The limit of observed names. Beyond it, the observation of the oldest name starts over. */
const watchedMax = 10_000

export function s3Leases(objects: S3Objects, { namespace, runtime }: S3LeasesOptions): LeaseStore {
  const { clock, random } = runtime
  const polls = leasePolls(random)
  /** For each name that another attempt holds: its latest ETag, and since when this process has seen that one. */
  const watched = new Map<string, { readonly etag: string; readonly sinceMs: number }>()
  /** This cache only saves a read. Leases that are not in it work too. */
  const lastSeen = new WeakMap<Lease, StoredEntry>()

  /** An object's name has at most 1,024 bytes. */
  const keyOf = (name: string): string => {
    const digest = createHash('sha256').update(scopeOf(namespace, name)).digest('hex')
    return `holdfast/leases/${digest}.json`
  }
  /**
   * Without the permission to list the bucket, S3 answers a read of a missing key with a denial. So a denial counts as a
   * missing object, provided that `requireReadable` passes.
   * @param exists a write has just found the object to exist, so a denial is a real one.
   */
  async function readEntry(name: string, exists = false): Promise<StoredEntry | undefined> {
    const key = keyOf(name)
    const stored = await objects.get(key).catch(async (error: unknown) => {
      if (exists || !isDenied(error)) throw error
      await requireReadable(objects)
      return undefined
    })
    return stored && { entry: parseEntry(key, stored.text), etag: stored.etag }
  }
  /**
   * Writes if the object still has the ETag of `before`, or without `before`, if it is missing. A retry of the SDK can be
   * refused because its own first attempt succeeded. So after a refusal the object is read, and `mark` shows whose write it
   * has.
   * @returns `undefined` if another write came first.
   */
  async function write(
    name: string,
    before: StoredEntry | undefined,
    change: Omit<Entry, 'mark'>,
  ): Promise<StoredEntry | undefined> {
    const entry = { ...change, mark: random.id('s3-lease') }
    const { etag, exists, wasRepeated } = await objects.put(
      keyOf(name),
      JSON.stringify(entry),
      before?.etag,
    )
    if (etag !== undefined) return { entry, etag }
    const current = await readEntry(name, exists).catch((cause: unknown) => {
      if (!wasRepeated) throw cause
      const message = `"${name}" may have been written: ${errorMessage(cause)}`
      throw new OutcomeUnknownError(message, { cause })
    })
    return current?.entry.mark === entry.mark ? current : undefined
  }
  function toLease(name: string, stored: StoredEntry): Lease {
    const { attemptId, token, validUntilMs } = stored.entry
    const lease = { name, attemptId, token: BigInt(token), validUntilMs }
    lastSeen.set(lease, stored)
    return lease
  }

  /** @returns The time until the lease has certainly expired, or 0. */
  function endsInMs(name: string, { etag, entry }: StoredEntry): number {
    const nowMs = clock.monotonicMs()
    let watch = watched.get(name)
    if (watch?.etag !== etag) {
      watch = { etag, sinceMs: nowMs }
      watched.delete(name)
      watched.set(name, watch)
      if (watched.size > watchedMax) watched.delete(watched.keys().next().value as string)
    }
    return Math.max(0, watch.sinceMs + entry.ttlMs * (1 + leaseDriftMargin) - nowMs)
  }

  /** Takes a name that is free, or that its holder passes on. */
  async function take(
    request: LeaseRequest,
    before: StoredEntry | undefined,
  ): Promise<LeaseAnswer> {
    const { name, attemptId, ttlMs, holder = '' } = request
    // The clock is a lower bound, so that tokens still grow after a lifecycle rule has deleted the object.
    const clockToken = BigInt(Math.floor(clock.wallMs())) * 1_024n
    const next = BigInt(before?.entry.token ?? 0) + 1n
    const token = String(next > clockToken ? next : clockToken)
    const validUntilMs = clock.monotonicMs() + ttlMs * (1 - leaseDriftMargin)
    const entry = { token, attemptId, isHeld: true, holder, ttlMs, validUntilMs }
    const written = await write(name, before, entry)
    if (!written) return { askAgainInMs: polls.nextInMs(request, ttlMs) }
    watched.delete(name)
    polls.forget(attemptId)
    return { lease: toLease(name, written) }
  }
  async function acquire(request: LeaseRequest): Promise<LeaseAnswer> {
    const stored = await readEntry(request.name)
    if (!stored?.entry.isHeld) return take(request, stored)
    if (stored.entry.attemptId === request.attemptId)
      return { lease: toLease(request.name, stored) }
    const remainingMs = endsInMs(request.name, stored)
    if (remainingMs === 0) return take(request, stored)
    return { askAgainInMs: polls.nextInMs(request, remainingMs) }
  }

  const isHeldBy = (
    { attemptId, token }: Lease,
    stored: StoredEntry | undefined,
  ): stored is StoredEntry =>
    stored?.entry.isHeld === true &&
    stored.entry.attemptId === attemptId &&
    (token === undefined || stored.entry.token === String(token))
  /** Updates the object while the lease owns it. It tries the cached ETag first, and then rereads it. */
  async function change(lease: Lease, to: Partial<Entry>): Promise<StoredEntry | undefined> {
    const last = lastSeen.get(lease)
    const written = last && (await write(lease.name, last, { ...last.entry, ...to }))
    if (written) return written
    const stored = await readEntry(lease.name)
    return isHeldBy(lease, stored)
      ? write(lease.name, stored, { ...stored.entry, ...to })
      : undefined
  }

  /** Whether the lease has expired, even if no other process has taken it. */
  async function hasExpired(lease: Lease): Promise<boolean> {
    const hasTime = (stored: StoredEntry): boolean =>
      clock.monotonicMs() < stored.entry.validUntilMs
    const last = lastSeen.get(lease)
    if (last && hasTime(last)) return false
    const stored = await readEntry(lease.name)
    return !(isHeldBy(lease, stored) && hasTime(stored))
  }

  return {
    capabilities,

    async acquire(request) {
      requireRequest(request, capabilities)
      return acquire(request)
    },

    async renew(lease, wantedMs) {
      requireLeaseName(lease.name)
      requireTtl(wantedMs, capabilities)
      const nowMs = clock.monotonicMs()
      // A renewal never shortens the lease. Waiters count the stored `ttlMs` from this write, so it must cover what was
      // promised.
      const leftMs = (lease.validUntilMs - nowMs) / (1 - leaseDriftMargin)
      const ttlMs = Math.max(wantedMs, leftMs)
      const validUntilMs = nowMs + ttlMs * (1 - leaseDriftMargin)
      const renewed = (await hasExpired(lease))
        ? undefined
        : await change(lease, { ttlMs, validUntilMs })
      if (renewed) return toLease(lease.name, renewed)
      const { name, token } = lease
      throw new LeaseLostError(`"${name}" is no longer held under token ${token}`, {
        details: { name, token },
      })
    },

    async release(lease, next) {
      requireLeaseName(lease.name)
      const expired = await hasExpired(lease)
      if (!next) {
        const freed = await change(lease, { isHeld: false })
        return { held: freed !== undefined && !expired }
      }
      requireNext(lease, next, capabilities)
      const stored = lastSeen.get(lease) ?? (await readEntry(lease.name))
      // The handover is one write over this lease's entry. If that fails, the lease is released and `next` competes like any
      // request.
      const passed = isHeldBy(lease, stored) ? await take(next, stored) : undefined
      if (passed?.lease) return { held: !expired, next: passed }
      const held = (await change(lease, { isHeld: false })) !== undefined
      return { held, next: await acquire(next) }
    },

    async withdraw(name, attemptId) {
      requireLeaseName(name)
      requireAttempt(attemptId)
      polls.forget(attemptId)
      await change({ name, attemptId, validUntilMs: 0 }, { isHeld: false })
    },

    async read(name) {
      requireLeaseName(name)
      const stored = await readEntry(name)
      if (!stored?.entry.isHeld) return []
      return [{ token: BigInt(stored.entry.token), holder: stored.entry.holder }]
    },
  }
}
