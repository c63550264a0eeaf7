/**
 * Adds deduplication, coalescing and cancellation to brokers without message ids, with one record for each id.
 *
 * A broker cannot be asked whether it stored a message whose confirmation was lost. Each publish attempt is therefore a *copy*
 * with its own token. Of the copies that may be stored, the first to arrive is delivered, and the others are dropped.
 */
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { OutcomeUnknownError } from '../../../core/errors/errors.ts'
import { isOtherMessage } from '../../../core/ports/data/message-digest.ts'
import type { Published, QueueMessage } from '../../../core/ports/queue-store.ts'
import type { RecordStore, RecordWrite } from '../../../core/ports/record-store.ts'
import { orderByKey } from '../../../core/runtime/lifecycle/calls/key-order.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import { Tombstones } from './tombstones.ts'

export type DedupMode = NonNullable<QueueMessage['once']>

interface Claim {
  readonly once: DedupMode
  readonly digest: number | undefined
  readonly expiresInMs: number
}

/**
 * The stored entry of an id. Its states:
 *
 * - `storing`: a publish is in flight. It ends in `waiting`, in `unknown`, or, if nothing was stored, in `free`.
 * - `unknown`: the broker may have a copy, so the next sender publishes another.
 * - `waiting`: the broker has a copy.
 * - `taken`: a copy was delivered. A retry makes it `waiting` again.
 * - `cancelled`: its copies are dropped when they arrive.
 * - `free`: no live copy exists, but cancelled ones may still arrive.
 */
interface DedupEntry {
  readonly state: 'storing' | 'unknown' | 'waiting' | 'taken' | 'cancelled' | 'free'
  /** The copies that the broker may have. After a delivery, only the delivered one remains. */
  readonly copies: readonly string[]
  /** Copies that must not be delivered, because they were cancelled or another copy has won. */
  readonly dropped: readonly string[]
  /** The retention of the entry, which covers the delay of its copies. */
  readonly keptMs?: number
  /** Wall time. Absent in 0.2. */
  readonly cancelledAtMs?: number
  /** As in `QueueMessage`. */
  readonly digest?: number | undefined
}

const space = 'queue-ids'
/** A sender that has not finished in this time is presumed dead. If it is alive, its copy competes with the next one. */
const storingMsMax = 2_000
const pollMs = 20
const droppedMax = 50
/** More than a process usually has in flight. An entry that is not remembered costs a read. */
const rememberedMax = 1_000

interface KnownEntry {
  readonly entry: DedupEntry
  readonly version: bigint
}

type Change = (entry: DedupEntry) => DedupEntry | 'gone' | undefined

export class DedupRecords {
  readonly #records: RecordStore
  readonly #runtime: Runtime
  readonly #tombstones: Tombstones
  /** What this process has written last. It may be outdated, which only its next write can tell. */
  readonly #remembered = new Map<string, KnownEntry>()
  /** The confirmation of a publish and the delivery arrive together, and their writes would conflict. */
  readonly #inOrder = orderByKey()

  constructor(records: RecordStore, runtime: Runtime) {
    this.#records = records
    this.#runtime = runtime
    this.#tombstones = new Tombstones(records)
  }

  /**
   * Registers a copy before it is published.
   * @returns `claimed` if it may be published.
   */
  async claim(
    key: string,
    copy: string,
    { once, digest, expiresInMs }: Claim,
  ): Promise<'claimed' | Extract<Published, 'duplicate' | 'reused'>> {
    const { clock, timers } = this.#runtime
    const write = { space, key, expiresInMs }
    const first = { ...withNewCopy(undefined, copy), keptMs: expiresInMs, digest }
    const isNewId = await this.#writeClaim({ ...write, expected: 'absent' }, first)
    if (isNewId) return 'claimed'
    let lastVersion: bigint | undefined
    let sinceMs = clock.monotonicMs()
    for (;;) {
      const record = await this.#read(key)
      if (record?.version !== lastVersion) sinceMs = clock.monotonicMs()
      lastVersion = record?.version
      const entry = record?.entry
      if (entry?.state === 'storing' && clock.monotonicMs() - sinceMs < storingMsMax) {
        await sleep(timers, pollMs)
        continue
      }
      // Also after an unknown outcome: of two copies that may be stored, only one is delivered.
      const isInUse = entry?.state !== 'cancelled' && entry?.state !== 'free'
      if (isInUse && isOtherMessage(entry?.digest, digest)) return 'reused'
      if (entry !== undefined && isDuplicate(entry, once)) return 'duplicate'
      const keptMs = Math.max(expiresInMs, entry?.keptMs ?? 0)
      const next = { ...withNewCopy(entry, copy), keptMs, digest }
      const isClaimed = await this.#writeClaim(
        { ...write, expected: record?.version ?? 'absent' },
        next,
      )
      if (isClaimed) return 'claimed'
    }
  }

  /** These two record the result of the publish. They are best effort: without them, the next sender of the id waits. */
  async markStored(key: string, copy: string): Promise<void> {
    await this.#inOrder(key, async () => {
      // A consumer of this process was faster. The copy never returns to an earlier state.
      const { state, copies } = this.#remembered.get(key)?.entry ?? {}
      if (state === 'taken' && copies?.includes(copy)) return
      await this.#compareAndSet(key, transition(copy, ['storing', 'unknown'], 'waiting'))
    })
  }

  /** Records that the publish had an unknown outcome, so that the next sender of the id need not wait. */
  async markUnknown(key: string, copy: string): Promise<void> {
    await this.#update(key, transition(copy, ['storing'], 'unknown'))
  }

  async markNotStored(key: string, copy: string): Promise<void> {
    await this.#update(key, (entry) => {
      if (!entry.copies.includes(copy)) return undefined
      const copies = entry.copies.filter((other) => other !== copy)
      if (copies.length === 0 && entry.dropped.length === 0) return 'gone'
      if (entry.state !== 'storing') return { ...entry, copies }
      return { ...entry, copies, state: copies.length === 0 ? 'free' : 'unknown' }
    })
  }

  /**
   * Decides whether to deliver a copy that has arrived.
   * @returns `false` if it was cancelled, or another copy won.
   */
  async admit(key: string, copy: string): Promise<boolean> {
    let isAdmitted = true
    const isFirst = await this.#update(key, (entry) => {
      const { copies, dropped, state } = entry
      const isCandidate = copies.includes(copy)
      isAdmitted = !dropped.includes(copy) && !(isCandidate && state === 'cancelled')
      // An unlisted copy is the redelivery of an earlier message with the same id.
      if (!isAdmitted || !isCandidate || state === 'taken') return undefined
      const others = copies.filter((other) => other !== copy)
      return {
        ...entry,
        state: 'taken',
        copies: [copy],
        dropped: keepNewest([...dropped, ...others]),
      }
    })
    if (isFirst) return true
    const wasCancelled = await this.#tombstones.checkOnArrival(`${key}:${copy}`)
    return isAdmitted && !wasCancelled
  }

  async markRequeued(key: string, copy: string): Promise<void> {
    await this.#update(key, transition(copy, ['taken'], 'waiting'))
  }

  /** @returns `false` if the message is not waiting. */
  async cancel(key: string): Promise<boolean> {
    let last: DedupEntry | undefined
    const isCancelled = await this.#update(key, (entry) => {
      last = entry
      const isWaiting = ['waiting', 'storing', 'unknown'].includes(entry.state)
      if (!isWaiting) return undefined
      return {
        ...entry,
        state: 'cancelled',
        cancelledAtMs: Math.floor(this.#runtime.clock.wallMs()),
      }
    })
    if (!isCancelled || last === undefined) return false
    await this.#writeTombstones(key, last).catch((cause: unknown) => {
      throw new OutcomeUnknownError(
        `the message may not have been cancelled: ${errorMessage(cause)}`,
        { cause },
      )
    })
    return true
  }

  async cancelledAgoMs(key: string): Promise<number | undefined> {
    const atMs = (await this.#read(key))?.entry.cancelledAtMs
    return atMs === undefined ? undefined : Math.max(0, this.#runtime.clock.wallMs() - atMs)
  }

  #remember(key: string, known: KnownEntry): void {
    this.#remembered.set(key, known)
    if (this.#remembered.size > rememberedMax)
      this.#remembered.delete(this.#remembered.keys().next().value as string)
  }

  async #read(key: string): Promise<KnownEntry | undefined> {
    const record = await this.#records.get(space, key)
    return record && { entry: JSON.parse(record.value) as DedupEntry, version: record.version }
  }

  /** @returns `false` on a conflict. */
  async #replace(key: string, expected: bigint, entry: DedupEntry | 'gone') {
    this.#remembered.delete(key)
    const fields = entry === 'gone' ? { expiresInMs: 0 } : { value: JSON.stringify(entry) }
    const version = await this.#records.put({ space, key, expected, ...fields })
    if (version !== undefined && entry !== 'gone') this.#remember(key, { entry, version })
    return version !== undefined
  }

  /** A compare-and-set loop. If `change` returns `undefined` for the current entry, nothing is written. */
  async #compareAndSet(key: string, change: Change): Promise<boolean> {
    const last = this.#remembered.get(key)
    // The remembered entry saves a read, unless it is outdated.
    const guess = last && change(last.entry)
    if (last && guess) {
      const isWritten = await this.#replace(key, last.version, guess)
      if (isWritten) return true
    }
    for (;;) {
      const current = await this.#read(key)
      const updated = current && change(current.entry)
      if (current === undefined || updated === undefined) return false
      const isWritten = await this.#replace(key, current.version, updated)
      if (isWritten) return true
    }
  }

  #update(key: string, change: Change) {
    return this.#inOrder(key, () => this.#compareAndSet(key, change))
  }

  /** @returns `false` on a conflict. */
  async #writeClaim(write: Omit<RecordWrite, 'value'>, entry: DedupEntry) {
    const version = await this.#records.put({ ...write, value: JSON.stringify(entry) })
    if (version !== undefined) this.#remember(write.key, { entry, version })
    return version !== undefined
  }

  /** Verifies that the entry still exists afterwards, so that an arriving copy always finds the entry or its tombstone. */
  async #writeTombstones(key: string, { copies, keptMs = 0 }: DedupEntry): Promise<void> {
    await Promise.all(copies.map((copy) => this.#tombstones.add(`${key}:${copy}`, keptMs)))
    const entry = (await this.#read(key))?.entry
    const trackedCopies = entry ? [...entry.copies, ...entry.dropped] : []
    if (!copies.every((copy) => trackedCopies.includes(copy)))
      throw new Error('the deduplication record of the message expired while it was being sent')
  }
}

/** Changes the state if it is one of `from` and this copy is a candidate. */
function transition(
  copy: string,
  from: readonly DedupEntry['state'][],
  state: DedupEntry['state'],
): Change {
  return (entry) =>
    entry.copies.includes(copy) && from.includes(entry.state) ? { ...entry, state } : undefined
}

const keepNewest = (copies: readonly string[]): readonly string[] => copies.slice(-droppedMax)

function isDuplicate({ state }: DedupEntry, once: DedupMode): boolean {
  if (state === 'waiting') return true
  return once === 'remembered' && state === 'taken'
}

function withNewCopy(entry: DedupEntry | undefined, copy: string): DedupEntry {
  const { state = 'free', copies = [], dropped = [] } = entry ?? {}
  if (state === 'storing' || state === 'unknown') {
    return { state: 'storing', copies: keepNewest([...copies, copy]), dropped }
  }
  const cancelled = state === 'cancelled' ? copies : []
  return { state: 'storing', copies: [copy], dropped: keepNewest([...dropped, ...cancelled]) }
}
