/**
 * The stored format of 0.5: each commit is a full snapshot, with a row for every open window.
 *
 * Both formats share the checkpoint. A process of 0.5 looks for the snapshot with the checkpoint's number. After a graceful
 * shutdown it finds one and continues. Otherwise it fails and releases the lease, so it never works from an older state.
 */
import type { RecordStore } from '../../../ports/record-store.ts'
import type { OperatorOptions } from '../operator/open-windows.ts'
import type { Span, WindowRow } from '../operator/spans.ts'
import { createState, type Row, type State } from '../state.ts'
import { type ChunkSpace, chunkSpace } from './chunks.ts'

/** 0.5 cannot define an aggregation with another summary. */
const knownSummaries = ['sum', 'count', 'average', 'top', 'distinct', 'quantiles']

export const snapshotSpace = (records: RecordStore, name: string): ChunkSpace =>
  chunkSpace(records, `aggregation/${name}`)

/** A snapshot can have windows that its watermark has passed. They close before the next event is read. */
export async function importSnapshot(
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

function* toRows(
  { cursors, time, totals, ends, outputs }: State,
  windows: Iterable<WindowRow>,
): Iterable<Row> {
  yield ['head', { cursors, time, totals, ends }]
  for (const row of windows) yield ['window', row]
  for (const output of outputs) yield ['output', output]
}

/** `too-large`: it has more windows than 0.5 could hold. `unsupported`: 0.5 does not have its summary. */
export type SnapshotOutcome = 'written' | 'too-large' | 'unsupported'

export async function exportSnapshot(
  space: ChunkSpace,
  number: bigint,
  state: State,
  { accumulator }: OperatorOptions,
): Promise<SnapshotOutcome> {
  if (!knownSummaries.includes(accumulator.name)) return 'unsupported'
  const windows = state.windows.saveWindows()
  if (windows === undefined) return 'too-large'
  await space.write(number, toRows(state, windows))
  return 'written'
}
