/**
 * The ids that a group has handled lately in one partition, so that a message sent twice is handled once. The log itself
 * is the memory: a new owner reads back what lies before its first entry, as far as no snapshot of an earlier owner covers it.
 *
 * A repeat is a message that was stored within ten minutes of the first with its id, key and payload. Both times are the log's, so neither
 * the volume nor the time of reading changes the result.
 */
import type { LogEntry, LogStore, Position, StoredEntry } from '../../../core/ports/log-store.ts'
import { sizeOfMessage } from '../../../core/primitives/calls/read-ahead.ts'
import { createIdTimes } from '../dispatch/id-times.ts'
import { digestOf } from '../queue/payloads.ts'
import type { IdSnapshots, SnapshotHead } from './id-snapshots.ts'
import { pageSize } from './page-buffers.ts'

export interface HandledIds {
  /** Whether `isRepeat` and `add` can be called for this entry without `prepare`. */
  isPrepared(entry: StoredEntry): boolean
  /** Loads the part of the snapshot that this entry needs. @returns `false` if it is gone: read back from the log then. */
  prepare(entry: StoredEntry): Promise<boolean>
  /**
   * `unsure`: it repeats an entry that was read back, and that may itself have been a repeat, which starts no window. Read
   * back two windows then.
   */
  isRepeat(entry: StoredEntry): boolean | 'unsure'
  /** For an entry that is no repeat. */
  add(entry: StoredEntry): void
  /**
   * Leaves a snapshot for the next owner, unless reading back costs less.
   * @param position the last entry that was handled.
   * @param limit wraps each request, and may give it up by throwing.
   */
  save(
    position: Position,
    limit: <Result>(call: () => Promise<Result>) => Promise<Result>,
  ): Promise<void>
}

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
  // Positions of another length are those of another engine.
  const isUsable =
    stored?.position.length === first.position.length &&
    stored.position < first.position &&
    stored.lastMs >= fromMs
  const head = isUsable ? stored : undefined
  const ids = createHandledIds(snapshots, head)
  for (let after = head?.position ?? (await store.at(log, partition, new Date(fromMs))); ; ) {
    signal.throwIfAborted()
    // A snapshot usually ends right before the first entry.
    const limit = after === head?.position ? 1 : pageMax
    const { entries, next } = await store.read(log, partition, after, { limit, sizeMax: pageSize })
    for (const entry of entries) {
      if (entry.position >= first.position) return ids
      if (!ids.isPrepared(entry) && !(await ids.prepare(entry)))
        return loadHandledIds(store, { ...options, reach: 'one window' })
      ids.addReadBack(entry, reach === 'two windows')
    }
    if (entries.length === 0) return ids
    after = next
  }
}

function createHandledIds(
  snapshots: IdSnapshots,
  head: SnapshotHead | undefined,
): HandledIds & { addReadBack(entry: StoredEntry, isSure: boolean): void } {
  const times = createIdTimes(windowMs)
  const unloaded = new Set(Array.from({ length: head?.parts ?? 0 }, (_, part) => part))
  let { unsureUntilMs = -1, lastMs = 0, entrySize = 0, position: savedPosition = '' } = head ?? {}
  let entryCount = head === undefined ? 0 : idsPerPart
  /** Each entry is looked up and then added, and is hashed only once. */
  let last = { position: '', identity: '' }

  function identify(entry: StoredEntry): string {
    const { position } = entry
    if (position !== last.position) last = { position, identity: identityOf(entry) }
    return last.identity
  }

  function add(entry: StoredEntry): void {
    times.set(identify(entry), entry.appendedAtMs)
    lastMs = Math.max(lastMs, entry.appendedAtMs)
    entryCount += 1
    entrySize += (sizeOfMessage(entry) - entrySize) / entryCount
    if (head !== undefined && lastMs > head.lastMs + windowMs) unloaded.clear()
  }

  const partOf = (entry: StoredEntry): number => times.partOf(identify(entry), head?.parts ?? 1)

  async function loadPart(part: number): Promise<boolean> {
    const bytes = head && (await snapshots.readPart(head, part))
    if (bytes === undefined) return false
    if (unloaded.delete(part)) times.merge(bytes)
    return true
  }

  return {
    isPrepared: (entry) => unloaded.size === 0 || !unloaded.has(partOf(entry)),
    prepare: (entry) => loadPart(partOf(entry)),
    isRepeat(entry) {
      const firstMs = times.get(identify(entry), entry.appendedAtMs)
      return firstMs !== undefined && (firstMs > unsureUntilMs || 'unsure')
    },
    add,
    addReadBack(entry, isSure) {
      if (times.get(identify(entry), entry.appendedAtMs) === undefined) add(entry)
      if (!isSure) unsureUntilMs = Math.max(unsureUntilMs, entry.appendedAtMs)
    },
    async save(position, limit) {
      if (position === savedPosition) return
      for (const part of unloaded) if (!(await limit(() => loadPart(part)))) return
      const count = times.count(lastMs)
      if (count * entrySize < pageSize) return
      const parts = Math.ceil(count / idsPerPart)
      const next = { position, lastMs, unsureUntilMs, entrySize: Math.round(entrySize), parts }
      for (const [part, bytes] of times.split(parts, lastMs).entries())
        await limit(() => snapshots.writePart(next, part, bytes))
      await limit(() => snapshots.writeHead(next))
      savedPosition = position
    },
  }
}
