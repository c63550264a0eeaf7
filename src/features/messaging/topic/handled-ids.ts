/**
 * The ids that a group has handled lately in one partition, so that a message sent twice is handled once. The log itself
 * is the memory: a new owner reads back what lies before its first entry, as far as no snapshot of an earlier owner covers it.
 *
 * A repeat is a message that was stored within ten minutes of the first with its id, key and payload. Both times are the log's, so neither
 * the volume nor the time of reading changes the result.
 *
 * A snapshot is a stack of layers, each with the ids that one `save` has added. A layer is split into parts by the hash of the id,
 * and a part is loaded when the first entry needs it.
 */
import type { LogEntry, LogStore, Position, StoredEntry } from '../../../core/ports/log-store.ts'
import { sizeOfMessage } from '../../../core/primitives/calls/read-ahead.ts'
import { IdTimes } from '../dispatch/id-times.ts'
import { digestOf } from '../queue/payloads.ts'
import type { IdSnapshots, SnapshotHead, SnapshotLayer } from './id-snapshots.ts'
import { pageSize } from './page-buffers.ts'

export interface ReadBackOptions {
  readonly log: string
  readonly partition: number
  /** The first entry that is not read back. */
  readonly first: StoredEntry
  readonly snapshots: IdSnapshots
  /** With `snapshot` it reads only what a snapshot lacks, or one window if there is none. */
  readonly reach: 'snapshot' | 'one window' | 'two windows'
  readonly signal: AbortSignal
}

export const windowMs = 600_000
const pageMax = 500
const idsPerPart = 4_096
/** Each costs every message a lookup. Beyond this, the next owner reads the rest from the log. */
const layersMax = 16

/** Marks a message that was sent with `throttle`, which repeats another whatever their payloads. */
export const throttleHeader = 'holdfast-throttle'

/** Equal for a message and its repeats. */
export function identityOf(entry: LogEntry): string {
  const { id, key = '', headers } = entry
  if (headers?.[throttleHeader] === undefined) return `${digestOf(entry)} ${id}`
  return `throttled ${id.length} ${id}${key}`
}

export async function loadHandledIds(
  store: LogStore,
  options: ReadBackOptions,
): Promise<HandledIds> {
  const { log, partition, first, snapshots, reach, signal } = options
  const fromMs = Math.max(0, first.appendedAtMs - (reach === 'two windows' ? 2 : 1) * windowMs)
  const stored = reach === 'snapshot' ? await snapshots.readHead() : undefined
  const [newest] = stored?.layers ?? []
  // Positions of another length are those of another engine.
  const isUsable =
    newest?.position.length === first.position.length &&
    newest.position < first.position &&
    newest.lastMs >= fromMs
  const covered = isUsable ? newest.position : undefined
  const ids = new HandledIds(snapshots, isUsable ? stored : undefined)
  for (let after = covered ?? (await store.at(log, partition, new Date(fromMs))); ;) {
    signal.throwIfAborted()
    // A snapshot usually ends right before the first entry.
    const limit = after === covered ? 1 : pageMax
    const { entries, next } = await store.read(log, partition, after, { limit, sizeMax: pageSize })
    for (const entry of entries) {
      if (entry.position >= first.position) return ids
      const isPrepared = ids.isPrepared(entry) || (await ids.prepare(entry))
      if (!isPrepared) return loadHandledIds(store, { ...options, reach: 'one window' })
      ids.addReadBack(entry, reach === 'two windows')
    }
    if (entries.length === 0) return ids
    after = next
  }
}

interface Layer {
  readonly stored: SnapshotLayer
  readonly times: IdTimes
  readonly unloaded: Set<number>
}

const openLayer = (stored: SnapshotLayer): Layer => ({
  stored,
  times: new IdTimes(windowMs),
  unloaded: new Set(Array.from({ length: stored.parts }, (_, part) => part)),
})

export class HandledIds {
  readonly #snapshots: IdSnapshots
  /** The newest first. */
  readonly #layers: Layer[]
  /** The ids that are in no layer, and the size of their entries. */
  #own = { times: new IdTimes(windowMs), count: 0, size: 0 }
  /** An entry up to this time was read back without its own window, and so may itself have been a repeat. */
  #unsureUntilMs: number
  /** The time of the newest entry. */
  #lastMs: number
  /** Each entry is looked up and then added, and is hashed only once. */
  #lastIdentified = { position: '', identity: '' }

  constructor(snapshots: IdSnapshots, head: SnapshotHead | undefined) {
    this.#snapshots = snapshots
    this.#layers = head?.layers.map(openLayer) ?? []
    this.#unsureUntilMs = head?.unsureUntilMs ?? -1
    this.#lastMs = this.#layers[0]?.stored.lastMs ?? 0
  }

  /** Whether `isRepeat` and `add` can be called for this entry without `prepare`. */
  isPrepared(entry: StoredEntry): boolean {
    return this.#layers.every((layer) => this.#missingPart(layer, entry) === undefined)
  }

  /** Loads the parts of the snapshot that this entry needs. @returns `false` if one is gone: read back from the log then. */
  async prepare(entry: StoredEntry): Promise<boolean> {
    for (const layer of this.#layers) {
      const part = this.#missingPart(layer, entry)
      if (part === undefined) continue
      const bytes = await this.#snapshots.readPart(layer.stored, part)
      if (bytes === undefined) return false
      layer.times.merge(bytes)
      layer.unloaded.delete(part)
    }
    return true
  }

  /**
   * `unsure`: it repeats an entry that was read back, and that may itself have been a repeat, which starts no window. Read
   * back two windows then.
   */
  isRepeat(entry: StoredEntry): boolean | 'unsure' {
    const firstMs = this.#firstMsOf(entry)
    if (firstMs === undefined) return false
    return firstMs > this.#unsureUntilMs ? true : 'unsure'
  }

  /** For an entry that is no repeat. */
  add(entry: StoredEntry): void {
    this.#own.times.set(this.#identify(entry), entry.appendedAtMs)
    this.#own.count += 1
    this.#own.size += sizeOfMessage(entry)
    this.#lastMs = Math.max(this.#lastMs, entry.appendedAtMs)
    // Drops the layers that have left the window.
    while ((this.#layers.at(-1)?.stored.lastMs ?? this.#lastMs) < this.#lastMs - windowMs)
      this.#layers.pop()
  }

  /** @param isSure enough has been read back to know whether the entry was itself a repeat. */
  addReadBack(entry: StoredEntry, isSure: boolean): void {
    if (this.#firstMsOf(entry) === undefined) this.add(entry)
    if (!isSure) this.#unsureUntilMs = Math.max(this.#unsureUntilMs, entry.appendedAtMs)
  }

  /**
   * Leaves a snapshot for the next owner, unless reading back costs less.
   * @param position the last entry that was handled.
   * @param limit wraps each request, and may give it up by throwing.
   */
  async save(
    position: Position,
    limit: <Result>(call: () => Promise<Result>) => Promise<Result>,
  ): Promise<void> {
    const { times } = this.#own
    const count = times.count(this.#lastMs)
    const isCheapToRead =
      this.#layers.length === 0 && count * (this.#own.size / this.#own.count) < pageSize
    if (count === 0 || isCheapToRead || this.#layers.length >= layersMax) return
    const parts = Math.ceil(count / idsPerPart)
    const stored = { id: this.#snapshots.newLayerId(), position, lastMs: this.#lastMs, parts }
    for (const [part, bytes] of times.split(parts, this.#lastMs).entries())
      await limit(() => this.#snapshots.writePart(stored, part, bytes))
    this.#layers.unshift({ stored, times, unloaded: new Set() })
    this.#own = { times: new IdTimes(windowMs), count: 0, size: 0 }
    const next = {
      unsureUntilMs: this.#unsureUntilMs,
      layers: this.#layers.map((layer) => layer.stored),
    }
    await limit(() => this.#snapshots.writeHead(next))
  }

  #identify(entry: StoredEntry): string {
    const { position } = entry
    if (position !== this.#lastIdentified.position)
      this.#lastIdentified = { position, identity: identityOf(entry) }
    return this.#lastIdentified.identity
  }

  #firstMsOf(entry: StoredEntry): number | undefined {
    const identity = this.#identify(entry)
    let firstMs = this.#own.times.get(identity, entry.appendedAtMs)
    for (const { times } of this.#layers) firstMs ??= times.get(identity, entry.appendedAtMs)
    return firstMs
  }

  /** The part of this layer that the entry needs, unless it is loaded. */
  #missingPart({ stored, times, unloaded }: Layer, entry: StoredEntry): number | undefined {
    if (unloaded.size === 0 || stored.lastMs < entry.appendedAtMs - windowMs) return undefined
    const part = times.partOf(this.#identify(entry), stored.parts)
    return unloaded.has(part) ? part : undefined
  }
}
