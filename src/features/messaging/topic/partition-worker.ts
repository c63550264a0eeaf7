/**
 * Processes each partition's messages sequentially, and commits the checkpoint behind them. Partitions run concurrently, up to
 * `concurrency`.
 *
 * Two signals end the work on a partition. After `revoked`, no further message begins, but the current one finishes and the
 * checkpoint is committed. After `lost`, another consumer may have the partition, so the running handler is aborted too.
 */

import { UnavailableError } from '../../../core/errors/errors.ts'
import type {
  LogPage,
  LogStore,
  PageAdmission,
  Partition,
  Position,
  StoredEntry,
} from '../../../core/ports/log-store.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { openReadAhead } from '../../../core/primitives/calls/read-ahead.ts'
import { limitCall } from '../../../core/runtime/lifecycle/calls/call-limit.ts'
import { type Outage, trackOutage } from '../../../core/runtime/lifecycle/outage.ts'
import { retryUntilDone } from '../../../core/runtime/lifecycle/retry-loop.ts'
import { anySignal } from '../../../core/runtime/lifecycle/shared-signal.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import { unreadableEventName } from '../queue/payloads.ts'
import { AttemptCounter } from './attempt-counter.ts'
import { AttemptGuard } from './attempt-guard.ts'
import { CheckpointCommitter, type CommitTicker, createCommitTicker } from './checkpoint-commits.ts'
import { EntryHandler } from './entry-handler.ts'
import { type CachedIds, HandledIdCache } from './handled-id-cache.ts'
import { type HandledIds, loadHandledIds, type ReadBackOptions } from './handled-ids.ts'
import { IdSnapshots } from './id-snapshots.ts'
import { createPageBuffers, type PageBuffer, pageSize } from './page-buffers.ts'
import type { GroupConsumerConfig } from './types.ts'

const pageMax = 100
const waitMs = 30_000
const storeBackoff = { baseMs: 100, capMs: 5_000, jitter: 'equal' } as const
/** A message of an unknown version waits for a process that knows it. */
const unknownVersionMs = 5_000
/** How long a rebalance may take beyond `ttlMs`. */
const rebalanceMs = 60_000
/** For each request that stores handled ids. A silent store must not hold up a rebalance or a shutdown. */
const saveTimeoutMs = 2_000

/** Entries that stay held back are a failure, so that the stalled partition is reported. */
async function readPage(
  partition: Partition,
  admission: PageAdmission,
  isFailing: boolean,
): Promise<LogPage> {
  const request = { limit: pageMax, sizeMax: pageSize, admission, waitMs: isFailing ? 0 : waitMs }
  const page = await partition.read(request)
  if (!page.isHeldBack) return page
  throw new UnavailableError(
    'its messages are held back by an open transaction or a quota on the server',
  )
}

/** What the partitions of one consumer share. */
interface Consumer<Payload> {
  readonly config: GroupConsumerConfig<Payload>
  readonly store: LogStore
  /** Aborts handlers that did not end in time when the consumer stops. */
  readonly halted: AbortSignal
  /** Called when a partition is released at a message of an unknown version or codec. */
  onUnreadable(): void
}

export class PartitionWorker<Payload> {
  readonly #consumer: Consumer<Payload>
  readonly #assigned = new Set<number>()
  readonly #ticker: CommitTicker
  readonly #idCache: HandledIdCache
  readonly #createBuffer: (revoked: AbortSignal) => PageBuffer

  constructor(consumer: Consumer<Payload>) {
    const { config, halted } = consumer
    const { runtime } = config.log.node
    this.#consumer = consumer
    this.#ticker = createCommitTicker(runtime.timers)
    this.#idCache = new HandledIdCache(runtime.timers, config.ttlMs + rebalanceMs, halted)
    this.#createBuffer = createPageBuffers(openReadAhead(runtime), config.slots.count)
  }

  /** Lasts as long as this consumer keeps the partition. */
  readonly work = async (partition: Partition): Promise<void> => {
    const { number, revoked } = partition
    this.#assigned.add(number)
    const buffer = this.#createBuffer(revoked)
    try {
      const assignment = new Assignment(this.#consumer, partition, buffer, this.#ticker)
      const handled = await assignment.run(this.#idCache.take(number))
      if (handled !== undefined) this.#idCache.put(number, handled)
    } finally {
      buffer.release()
      this.#assigned.delete(number)
    }
  }

  /** Returns the partitions that are currently assigned. */
  partitions(): readonly number[] {
    return [...this.#assigned].sort((a, b) => a - b)
  }
}

/** One partition, from its assignment until it is revoked. A method that returns `false` asks to release the partition. */
class Assignment<Payload> {
  readonly #consumer: Consumer<Payload>
  readonly #node: HoldfastNode
  readonly #partition: Partition
  readonly #buffer: PageBuffer
  /** Another consumer may have the partition now, so nothing more may be written. */
  readonly #lost: AbortSignal
  readonly #fields: { readonly group: string; readonly partition: number }
  readonly #outage: Outage
  readonly #guard: AttemptGuard
  readonly #committer: CheckpointCommitter
  readonly #snapshots: IdSnapshots
  readonly #entries: EntryHandler<Payload>
  #handledIds: HandledIds | undefined
  /** Of the last entry that `#handledIds` covers. */
  #position: Position | undefined
  /** An earlier owner may have crashed at the first entry. */
  #isFirst = true

  constructor(
    consumer: Consumer<Payload>,
    partition: Partition,
    buffer: PageBuffer,
    ticker: CommitTicker,
  ) {
    const { config, halted } = consumer
    const { label } = config
    const { node } = config.log
    const { number, revoked } = partition
    this.#consumer = consumer
    this.#node = node
    this.#partition = partition
    this.#buffer = buffer
    this.#lost = anySignal([partition.lost, halted])
    this.#fields = { group: label, partition: number }
    this.#outage = trackOutage(node, {
      task: `partition ${number} of group "${label}"`,
      fields: this.#fields,
      failedEvent: 'partitionDelayed',
      signal: revoked,
    })
    this.#guard = new AttemptGuard(node.runtime, config.holdMaxMs, this.#lost)
    this.#committer = new CheckpointCommitter(node, label, partition, ticker)
    this.#snapshots = new IdSnapshots(node, label, number)
    this.#entries = new EntryHandler({
      config,
      partition: number,
      commit: () => this.#committer.flush(),
      guard: this.#guard,
      counter: new AttemptCounter(node, label, number),
      withRetries: (call) => this.#withRetries(call),
      pause: (delayMs) => this.#pause(delayMs),
      revoked,
      lost: this.#lost,
    })
  }

  /** @returns the handled ids, for the next assignment of this partition to this consumer. */
  async run(earlier: CachedIds | undefined): Promise<CachedIds | undefined> {
    this.#handledIds = earlier?.ids
    this.#position = earlier?.position
    while (!this.#partition.revoked.aborted) {
      const goesOn = await this.#processPage()
      if (!goesOn) break
      this.#buffer.release()
    }
    await this.#committer.flush()
    this.#guard.end()
    if (this.#handledIds === undefined || this.#position === undefined) return undefined
    const handled = { ids: this.#handledIds, position: this.#position }
    await this.#saveIds(handled)
    return handled
  }

  /** A method of its own, so that nothing refers to the page while the next read waits. */
  async #processPage(): Promise<boolean> {
    const read = () => readPage(this.#partition, this.#buffer, this.#outage.isFailing)
    const { entries = [], missed = false } = (await this.#withRetries(read, true)) ?? {}
    this.#buffer.hold(entries)
    if (missed) this.#node.observer.event('entriesMissed', { ...this.#fields })
    for (const entry of entries) {
      if (this.#partition.revoked.aborted) return false
      const isDone = await (this.#isFirst ? this.#processFirst(entry) : this.#processEntry(entry))
      if (!isDone) return false
    }
    return true
  }

  async #processFirst(entry: StoredEntry): Promise<boolean> {
    const isDone = (await this.#resumeIds(entry)) && (await this.#processEntry(entry))
    if (!isDone) return false
    // Commit now, so that this message is not blamed if the next one crashes the process.
    await this.#committer.flush()
    this.#isFirst = false
    return true
  }

  async #processEntry(entry: StoredEntry): Promise<boolean> {
    const { label, payloads } = this.#consumer.config
    // Most entries need no request for this, and do not wait.
    const isKnownNew = this.#handledIds?.isPrepared(entry) && !this.#handledIds.isRepeat(entry)
    const isNew = isKnownNew || (await this.#isNew(entry))
    if (isNew === undefined) return false
    if (isNew) {
      if (!payloads.canDecode(entry)) return this.#leaveToOthers(entry)
      const isHandled = await this.#entries.handle(entry, this.#isFirst)
      if (!isHandled) return false
      this.#handledIds?.add(entry)
    } else this.#node.observer.count('topicRepeated', { group: label })
    this.#committer.markDone(entry.position)
    this.#position = entry.position
    return true
  }

  /** Loads what it takes to tell a repeat. @returns `undefined` if the partition is revoked first. */
  async #isNew(entry: StoredEntry): Promise<boolean | undefined> {
    const ids = this.#handledIds
    const isPrepared =
      ids === undefined ||
      ids.isPrepared(entry) ||
      (await this.#withRetries(() => ids.prepare(entry)))
    if (!isPrepared) await this.#loadIds(entry, 'one window')
    if (this.#handledIds?.isRepeat(entry) === 'unsure') await this.#loadIds(entry, 'two windows')
    if (this.#handledIds === undefined) return undefined
    if (!this.#handledIds.isRepeat(entry)) return true
    const { freedIds } = this.#consumer.config.dead
    return this.#withRetries(() => freedIds.admit(entry, this.#partition.number))
  }

  async #leaveToOthers(entry: StoredEntry): Promise<false> {
    const { label, payloads } = this.#consumer.config
    const fields = { queue: label, id: entry.id, retryMs: unknownVersionMs }
    this.#node.observer.event(unreadableEventName(payloads, entry), fields)
    await this.#pause(unknownVersionMs)
    if (!this.#partition.revoked.aborted) this.#consumer.onUnreadable()
    return false
  }

  /** The ids from an earlier assignment hold if no other consumer has been in between. */
  async #resumeIds(first: StoredEntry): Promise<boolean> {
    const { store, config } = this.#consumer
    const after = this.#position
    // After the broker has lost entries, the group starts again before its earlier position.
    if (after !== undefined && after < first.position) {
      const readNext = () =>
        store.read(config.log.name, this.#partition.number, after, { limit: 1 })
      const page = await this.#withRetries(readNext)
      if (page && !page.missed && page.entries[0]?.position === first.position) return true
    }
    this.#position = undefined
    await this.#loadIds(first, 'snapshot')
    return this.#handledIds !== undefined
  }

  /** Leaves no ids if the partition is revoked first. */
  async #loadIds(first: StoredEntry, reach: ReadBackOptions['reach']): Promise<void> {
    const { store, config } = this.#consumer
    const { number: partition, revoked: signal } = this.#partition
    const options = {
      log: config.log.name,
      partition,
      first,
      snapshots: this.#snapshots,
      reach,
      signal,
    }
    this.#handledIds = await this.#withRetries(() => loadHandledIds(store, options))
  }

  /** After a failure the next owner reads the ids back from the log, so there is no retry. */
  async #saveIds({ ids, position }: CachedIds): Promise<void> {
    const node = this.#node
    const fields = this.#fields
    const signal = this.#lost
    if (signal.aborted) return
    const task = `the handover of partition ${fields.partition} of group "${fields.group}"`
    const outage = trackOutage(node, { task, fields, signal })
    const limit = { subject: task, signal, timeoutMs: saveTimeoutMs, outcome: 'unknown' } as const
    await ids.save(position, (call) => limitCall(node.runtime, limit, call)).catch(outage.failed)
  }

  /** Retries a store call until it succeeds. @returns `undefined` if the partition is revoked first. */
  #withRetries<Result>(
    call: () => Promise<Result>,
    isLongRunning = false,
  ): Promise<Result | undefined> {
    const retry = {
      outage: this.#outage,
      signal: this.#partition.revoked,
      backoff: storeBackoff,
      stream: 'topic-store',
      background: true,
      isLongRunning,
    }
    return retryUntilDone(this.#node.runtime, retry, call).catch(() => undefined)
  }

  #pause(delayMs: number): Promise<void> {
    const paused = sleep(this.#node.runtime.timers, delayMs, { signal: this.#partition.revoked })
    return this.#buffer.standAside(paused.catch(() => {})) // the caller finds the partition revoked
  }
}
