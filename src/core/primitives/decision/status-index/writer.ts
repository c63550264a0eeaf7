/**
 * Writes the status index in the background, about once a second, so that no decision waits for it. A decision that
 * ends within a few seconds gets one entry.
 */
import type { Observer } from '../../../observability/observer.ts'
import type { RecordStore } from '../../../ports/record-store.ts'
import type { Timer } from '../../../runtime/clock.ts'
import { trackOutage } from '../../../runtime/lifecycle/outage.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import { settledWithin } from '../../../runtime/sleep.ts'
import { retainMsDefault } from '../decision.ts'
import { indexSpace, type Listable, type Listing, secondKey, secondOf, seriesOf } from './format.ts'

export interface IndexedKind<State, Outcome> {
  readonly prefix: string
  readonly retainMs?: number | undefined
  /** Absent: decisions of this kind are not indexed. `isStuck` ones wait for an operator, and stay listed longer. */
  listingOf?(decision: Listable<State, Outcome>): Listing & { readonly isStuck?: boolean }
}

type Kind = IndexedKind<unknown, unknown>

export interface IndexWriter {
  /** @param before an earlier listing of the decision: nothing is written if it still holds. @returns the present one. */
  record(
    kind: Kind,
    key: string,
    decision: Listable<unknown, unknown>,
    before?: Listing,
  ): Listing | undefined
  /** Writes what is left. Never rejects. */
  close(): Promise<void>
}

export interface IndexWriterOptions {
  readonly runtime: Runtime
  readonly records: RecordStore
  readonly observer: Observer
  readonly retainMs?: number
}

interface PendingEntry {
  readonly kind: Kind
  readonly dueAtMs: number
  readonly listing: Listing & { readonly isStuck?: boolean }
}

const everyMs = 1_000
/** An open decision is indexed only after this delay. Most end sooner, and each stale entry costs readers a read. */
const openAfterMs = 5_000
const lastWriteMs = 500
const batchMax = 500
/** During an outage further entries are dropped. The reader's scan finds their decisions. */
const pendingMax = 100_000
const stuckRetainMs = 400 * 86_400_000

export function createIndexWriter(options: IndexWriterOptions): IndexWriter {
  const { runtime, records, retainMs = retainMsDefault } = options
  const closed = new AbortController()
  const writeOutage = trackOutage(options, {
    task: 'the status index of transactions and webhooks',
    signal: closed.signal,
  })
  const writer = runtime.identity.incarnation.slice(0, 16)
  let pending = new Map<string, PendingEntry>()
  let timer: Timer | undefined
  let flushing: Promise<unknown> | undefined
  let batches = 0

  function schedule(): void {
    if (timer !== undefined || pending.size === 0 || closed.signal.aborted) return
    const write = (): void => {
      flushing = flush().finally(() => {
        timer = flushing = undefined
        schedule()
      })
    }
    timer = runtime.timers.schedule(everyMs, write, { background: true })
  }

  async function put(
    keyPrefix: string,
    batch: readonly (readonly [string, PendingEntry])[],
  ): Promise<void> {
    const { kind, listing } = (batch[0] as readonly [string, PendingEntry])[1]
    const ids = batch.map(([key]) => key.slice(kind.prefix.length))
    const ms = batch.map(([, entry]) => Math.floor(entry.listing.atMs % 1_000))
    batches += 1
    const key = `${keyPrefix}/${writer}.${batches.toString(36)}`
    const expiresInMs = listing.isStuck ? stuckRetainMs : (kind.retainMs ?? retainMs)
    try {
      const value = JSON.stringify({ ids, ms })
      await records.put({ space: indexSpace, key, expected: 'absent', value, expiresInMs })
      writeOutage.recovered()
    } catch (error) {
      writeOutage.failed(error, { retryMs: everyMs })
      // If it was stored after all, readers drop the duplicates.
      for (const [decisionKey, entry] of batch)
        if (!pending.has(decisionKey) && pending.size < pendingMax) pending.set(decisionKey, entry)
    }
  }

  function flush(): Promise<unknown> {
    const groups = new Map<string, (readonly [string, PendingEntry])[]>()
    const all = pending
    const nowMs = closed.signal.aborted ? Number.POSITIVE_INFINITY : runtime.clock.monotonicMs()
    pending = new Map()
    for (const entry of all) {
      const { kind, listing, dueAtMs } = entry[1]
      if (dueAtMs > nowMs) {
        pending.set(...entry)
        continue
      }
      const keyPrefix = seriesOf(kind.prefix, listing.status) + secondKey(secondOf(listing.atMs))
      const group = groups.get(keyPrefix)
      if (group === undefined) groups.set(keyPrefix, [entry])
      else group.push(entry)
    }
    return (async () => {
      // One at a time: the index must not take the connections that decisions need.
      for (const [keyPrefix, entries] of groups)
        for (let at = 0; at < entries.length; at += batchMax)
          await put(keyPrefix, entries.slice(at, at + batchMax))
    })()
  }

  return {
    record(kind, key, decision, before) {
      const listing = kind.listingOf?.(decision)
      if (listing === undefined) return undefined
      const hasChanged = listing.status !== before?.status || listing.atMs !== before.atMs
      const isOpen = decision.outcome === undefined && !listing.isStuck
      const dueAtMs = isOpen ? runtime.clock.monotonicMs() + openAfterMs : 0
      if (hasChanged && pending.size < pendingMax) pending.set(key, { kind, listing, dueAtMs })
      schedule()
      return listing
    },
    async close() {
      closed.abort()
      timer?.cancel()
      if (pending.size === 0 && flushing === undefined) return
      await settledWithin(runtime.timers, lastWriteMs, Promise.all([flushing, flush()]))
    },
  }
}
