/**
 * Incremental checkpoints. A commit writes one segment: the positions, the unsent outputs, the spans that have changed, and
 * the numbers of the earlier segments that still have live spans. Expired spans are not deleted, because the watermark
 * tells them apart.
 *
 * A span is the stored state of one key for a stretch of time: a session, a window or a slice of windows (`operator/spans.ts`).
 *
 * A segment is committed by advancing the checkpoint to its number, so it is atomic and a replaced process cannot commit
 * one. The upper half of the number is the writer's generation, so two writers never share a record.
 */
import { FormatTooNewError, LeaseLostError } from '../../../core/errors/errors.ts'
import type { RecordStore } from '../../../core/ports/record-store.ts'
import { checkpoints } from '../../../core/primitives/checkpoint/checkpoint.ts'
import { createOpenWindows, type OperatorOptions } from '../operator/open-windows.ts'
import type { Span } from '../operator/spans.ts'
import { createState, type Head, type Row, type State } from '../state.ts'
import { type ChunkRecord, type ChunkSpace, chunkSpace } from './chunks.ts'

export interface StateStore {
  readonly state: State
  /** It was restored from a snapshot, which the next commit converts. */
  readonly isImported: boolean
  /** After any error, claim again. @throws {LeaseLostError} another process has claimed the checkpoint. */
  commit(): Promise<void>
}

interface Segment {
  readonly number: bigint
  readonly chunks: readonly ChunkRecord[]
  readonly rowCount: number
  /** The spans whose latest row is in this segment. */
  readonly live: Set<Span>
}

interface SegmentHead extends Head {
  readonly format: number
  readonly closed: State['windows']['time']
  /** The oldest first. */
  readonly earlier: readonly string[]
}

const format = 2
/** This many segments of similar size are merged into one, so their number grows with the logarithm of the state. */
const tierSize = 8

const checkpointsOf = (records: RecordStore) =>
  checkpoints(records, { space: 'aggregation-checkpoint' })
const segmentSpace = (records: RecordStore, name: string): ChunkSpace =>
  chunkSpace(records, `aggregation-state/${name}`)

/** The segments that the next commit replaces: those that are mostly garbage, and those of a full tier. */
function chooseReplaced(segments: readonly Segment[]): Segment[] {
  const tierOf = ({ live }: Segment): number => Math.floor(Math.log(live.size) / Math.log(tierSize))
  const tiers = segments.map(tierOf)
  return segments.filter(
    ({ live, rowCount }, index) =>
      live.size * 2 < rowCount || tiers.filter((tier) => tier === tiers[index]).length >= tierSize,
  )
}

async function readSegments(
  space: ChunkSpace,
  last: bigint,
  options: OperatorOptions,
): Promise<[State, Segment[]]> {
  const lastRows: Row[] = []
  const lastChunks = await space.read(last, (row) => lastRows.push(row as Row))
  const { format: stored, closed, earlier, ...head } = (lastRows[0] as Row)[1] as SegmentHead
  if (stored > format)
    throw new FormatTooNewError(`the stored windows have format ${stored}; expected ${format}`)
  const windows = createOpenWindows(options, closed)
  const outputs = lastRows.flatMap((row) => (row[0] === 'output' ? [row[1]] : []))
  const segments: Segment[] = []
  for (const number of [...earlier.map(BigInt), last]) {
    const live = new Set<Span>()
    let rowCount = 0
    function load(row: unknown): void {
      const [kind, content] = row as Row
      rowCount += 1
      if (kind === 'window') windows.load(content, live)
    }
    if (number === last) lastRows.forEach(load)
    const chunks = number === last ? lastChunks : await space.read(number, load)
    segments.push({ number, chunks, rowCount, live })
  }
  return [{ ...head, windows, outputs }, segments]
}

function* toRows(
  { windows, outputs, ...rest }: State,
  spans: Set<Span>,
  kept: readonly Segment[],
): Iterable<Row> {
  const earlier = kept.map(({ number }) => String(number))
  const head: SegmentHead = { format, closed: windows.time, earlier, ...rest }
  yield ['head', head]
  for (const span of spans) yield ['window', windows.save(span)]
  for (const output of outputs) yield ['output', output]
}

/** Fences earlier processes, and restores the last commit. */
export async function claimState(
  records: RecordStore,
  name: string,
  owner: string,
  options: OperatorOptions,
): Promise<StateStore> {
  const checkpoint = await checkpointsOf(records).claim(name, owner)
  const space = segmentSpace(records, name)
  const snapshots = snapshotSpace(records, name)
  const first = (checkpoint.generation << 32n) + 1n
  let number = first - 1n

  async function restore(last: bigint): Promise<[State, Segment[]]> {
    if (last === 0n) return [createState(options), []]
    if (await space.has(last)) return readSegments(space, last, options)
    return [await importSnapshot(snapshots, last, options), []]
  }
  const [state, restored] = await restore(checkpoint.value)
  let segments = restored
  await space.sweep((old) => old < first && !segments.some((segment) => segment.number === old))

  /** @param replaced the segments whose live spans are written again, so that they can be deleted. */
  async function commit(replaced: readonly Segment[]): Promise<void> {
    const { windows, outputs } = state
    for (const { live } of replaced) for (const span of live) windows.markChanged(span)
    const live = windows.takeChanged()
    const previous = segments.at(-1)
    const kept = segments.filter((segment) => !replaced.includes(segment))
    number += 1n
    const chunks = await space.write(number, toRows(state, live, kept))
    if (!(await checkpoint.advance(number)))
      throw new LeaseLostError(`another process has taken over the aggregation "${name}"`)
    segments = [...kept, { number, chunks, rowCount: 1 + live.size + outputs.length, live }]
    // A failover can lose the latest writes. If it has lost any segment, it has lost the previous one.
    const isIntact = kept.length === 0 || (await space.isIntact(previous?.chunks ?? []))
    if (number === first) await snapshots.sweep((old) => old < first)
    await space.remove(replaced.flatMap((segment) => segment.chunks))
    // The state in memory is complete, so writing all of it repairs the loss.
    if (!isIntact) await commit(segments)
  }

  return {
    state,
    isImported: checkpoint.value > 0n && restored.length === 0,
    commit: () => commit(chooseReplaced(segments)),
  }
}

// Reads the state that releases up to 0.5 stored: a full snapshot under the number of the checkpoint, with a row for every open
// window. Release 0.6 left one beside its last segment. The next commit deletes them.

export const snapshotSpace = (records: RecordStore, name: string): ChunkSpace =>
  chunkSpace(records, `aggregation/${name}`)

/** A snapshot can have windows that its watermark has passed. They close before the next event is read. */
async function importSnapshot(
  space: ChunkSpace,
  number: bigint,
  options: OperatorOptions,
): Promise<State> {
  let state = createState(options)
  const loaded = new Set<Span>()
  await space.read(number, (row) => {
    const [kind, content] = row as Row
    if (kind === 'head') state = { ...createState(options, content.time.watermarkMs), ...content }
    else if (kind === 'window') state.windows.load(content, loaded)
    else state.outputs.push(content)
  })
  for (const span of loaded) state.windows.markChanged(span)
  return state
}
