/**
 * Reads the state that releases up to 0.5 stored: a full snapshot under the number of the checkpoint, with a row for every open
 * window. Release 0.6 left one beside its last segment. The next commit deletes them.
 */
import type { RecordStore } from '../../../core/ports/record-store.ts'
import type { OperatorOptions } from '../operator/open-windows.ts'
import type { Span } from '../operator/spans.ts'
import { createState, type Row, type State } from '../state.ts'
import { type ChunkSpace, chunkSpace } from './chunks.ts'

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
