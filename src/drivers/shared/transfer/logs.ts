/**
 * The collection of logs for `holdfast move`. It pages through entries, places the checkpoints between them, and assigns
 * positions on the target.
 *
 * A log is read as a stream of items: its shape, and then for each partition a `partition` item and its entries in
 * order. Positions differ between engines, so a group's checkpoint travels as an item right after the last entry that
 * it covers, and the writer gives it that entry's new position. A checkpoint before all entries covers 0, or is
 * `behind` if the group has missed removed entries, or `none` if the group has not committed.
 *
 * An entry keeps a position that it once had in the target's format, and otherwise gets the next one. Its other
 * positions are stored in a header, so that a reader that has stored one can still find its place.
 */
import type { LogShape, Position, StoredEntry } from '../../../core/ports/log-store.ts'
import type { Collection } from '../../../core/ports/transfer/collection.ts'
import type {
  CheckpointItem,
  LogEntryItem,
  LogItem,
  PartitionItem,
} from '../../../core/ports/transfer/log-items.ts'
import type { Clock } from '../../../core/runtime/clock.ts'
import { formerPositionsHeader, withFormerPositions } from '../logs/log-reader.ts'

/** Positions of one format have one length, and no other format has it. */
export interface PositionFormat {
  /** The lowest position. */
  readonly zero: Position
  next(previous: Position, appendedAtMs: number): Position
  /** A reader at this position gets `first` next, and has missed nothing. */
  before(first: Position): Position
  /** Above all positions that a store of this format had given out before that time. */
  floor(timeMs: number): Position
  isBehind(checkpoint: Position, removed: Position): boolean
}

export interface GroupCheckpoint {
  readonly group: string
  readonly position: Position | undefined
}

export interface LogReader {
  names(): Promise<readonly string[]>
  shape(log: string): Promise<LogShape>
  /** The groups whose unread entries the retention spares. */
  holders(log: string): Promise<readonly string[]>
  /** The last entry that was removed. */
  removed(log: string, partition: number): Promise<Position | undefined>
  /** The checkpoints of every group. */
  checkpoints(log: string, partition: number): Promise<readonly GroupCheckpoint[]>
  /** A page, which is empty only at the end. */
  entries(log: string, partition: number, after: Position): Promise<readonly StoredEntry[]>
}

export interface PartitionPage {
  readonly partition: number
  /** In the first page: the position before the first entry, and whether a reader below it has missed entries. */
  readonly start: { readonly position: Position; readonly hasRemoved: boolean } | undefined
  readonly entries: readonly StoredEntry[]
  /** Later appends must come after it. */
  readonly last: Position
  readonly checkpoints: readonly GroupCheckpoint[]
}

/** Each call is safe to repeat. */
export interface LogWriter {
  create(log: string, shape: LogShape): Promise<unknown>
  addHolder(log: string, group: string): Promise<unknown>
  add(log: string, page: PartitionPage): Promise<unknown>
}

interface Cursor {
  readonly partitions: number
  readonly partition: number
  /** The last entry that was read. */
  readonly last?: { position: Position; sequence: number; appendedAtMs: number }
}

export function logCollection(
  format: PositionFormat,
  reader: LogReader,
  writer: LogWriter,
  clock: Clock,
): Collection<LogItem> {
  return {
    names: reader.names,
    async read(log, after) {
      if (after === undefined) {
        const shape = await reader.shape(log)
        const cursor: Cursor = { partitions: shape.partitions, partition: 0 }
        const holders = (await reader.holders(log)).toSorted()
        return { items: [{ type: 'log', ...shape, holders }], next: JSON.stringify(cursor) }
      }
      const { items, next } = await readPartition(format, reader, log, JSON.parse(after) as Cursor)
      return next.partition < next.partitions ? { items, next: JSON.stringify(next) } : { items }
    },
    async write(log, items, state) {
      const [first] = items
      if (first?.type === 'log') {
        await writer.create(log, first)
        for (const group of first.holders) await writer.addHolder(log, group)
      }
      if (first === undefined || first.type === 'log') return state
      const entry = items.find((item) => item.type === 'entry')
      const start =
        first.type === 'partition' ? findStart(format, first, entry, clock.wallMs()) : undefined
      // `state` is the last position of the previous page.
      let last = start?.position ?? state ?? format.zero
      const entries: StoredEntry[] = []
      const checkpoints: GroupCheckpoint[] = []
      for (const item of items) {
        if (item.type === 'entry') {
          last =
            item.local.positions.find(hasFormat(format)) ?? format.next(last, item.appendedAtMs)
          entries.push(toStoredEntry(format, item, last))
        } else if (item.type === 'checkpoint') {
          const position = item.covers === 'behind' ? format.zero : last
          checkpoints.push({
            group: item.group,
            position: item.covers === 'none' ? undefined : position,
          })
        }
      }
      await writer.add(log, { partition: first.partition, start, entries, last, checkpoints })
      return last
    },
  }
}

async function readPartition(
  format: PositionFormat,
  reader: LogReader,
  log: string,
  cursor: Cursor,
): Promise<{ readonly items: readonly LogItem[]; readonly next: Cursor }> {
  const { partitions, partition } = cursor
  let { last } = cursor
  const [removed, checkpoints, entries] = await Promise.all([
    last ? undefined : reader.removed(log, partition),
    reader.checkpoints(log, partition),
    reader.entries(log, partition, last?.position ?? format.zero),
  ])
  const items: LogItem[] = last ? [] : [{ type: 'partition', partition, local: { removed } }]

  function coversOf(position: Position | undefined): CheckpointItem['covers'] {
    if (last) return last.sequence
    if (position === undefined) return 'none'
    return removed !== undefined && format.isBehind(position, removed) ? 'behind' : 0
  }
  /** Adds the checkpoints between the last entry and the next one. */
  function addCheckpoints(next: Position | undefined): void {
    for (const { group, position } of checkpoints) {
      const at = position ?? ''
      if (at >= (last?.position ?? '') && (next === undefined || at < next))
        items.push({ type: 'checkpoint', partition, group, covers: coversOf(position) })
    }
  }

  for (const stored of entries) {
    const { position, formerPositions = [], id, key, headers, body } = withFormerPositions(stored)
    const entry = { id, body, ...(key && { key }), ...(headers && { headers }) }
    addCheckpoints(position)
    const sequence = (last?.sequence ?? 0) + 1
    const appendedAtMs = Math.max(stored.appendedAtMs, last?.appendedAtMs ?? 0)
    const local = { positions: [position, ...formerPositions] }
    items.push({ type: 'entry', partition, sequence, ...entry, appendedAtMs, local })
    last = { position, sequence, appendedAtMs }
  }
  if (last && entries.length > 0) return { items, next: { partitions, partition, last } }
  addCheckpoints(undefined)
  return { items, next: { partitions, partition: partition + 1 } }
}

const hasFormat =
  ({ zero }: PositionFormat) =>
  (position: Position): boolean =>
    position.length === zero.length

/**
 * Chooses the start so that positions of this format that readers have stored stay valid, even if the log was moved to another
 * engine and back.
 */
function findStart(
  format: PositionFormat,
  { local: { removed } }: PartitionItem,
  first: LogEntryItem | undefined,
  nowMs: number,
): PartitionPage['start'] {
  const native = first?.local.positions.find(hasFormat(format))
  const hasRemoved = removed !== undefined
  if (hasRemoved && hasFormat(format)(removed) && (native === undefined || removed < native))
    return { position: removed, hasRemoved }
  if (native !== undefined) return { position: format.before(native), hasRemoved }
  const position = hasRemoved ? format.floor(first?.appendedAtMs ?? Math.floor(nowMs)) : format.zero
  return { position, hasRemoved }
}

function toStoredEntry(
  format: PositionFormat,
  item: LogEntryItem,
  position: Position,
): StoredEntry {
  const { id, key, body, appendedAtMs, local } = item
  const former = local.positions.filter((other) => !hasFormat(format)(other)).join(' ')
  const headers = former ? { ...item.headers, [formerPositionsHeader]: former } : item.headers
  return { id, body, position, appendedAtMs, ...(key && { key }), ...(headers && { headers }) }
}
