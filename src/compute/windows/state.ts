/**
 * The state of an aggregation and its stored form: positions, event time, open windows and unsent outputs, which are
 * always stored together.
 */
import type { CrashMarks } from '../../data/event-sourcing/projection/crash-guard.ts'
import { ConfigurationError, FormatTooNewError } from '../../errors.ts'
import type { TopicInternals } from '../../messaging/topic/topic.ts'
import type { LogStore } from '../../ports/log-store.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import { createOpenWindows, type OpenWindows, type WindowRow } from './open-windows.ts'
import type { LogEnd, Output } from './outputs.ts'
import type { Snapshots } from './snapshots.ts'
import { type Cursor, firstCursor } from './source-partition.ts'
import type { Accumulator } from './summary.ts'
import { beforeAllMs, type EventTime } from './watermark.ts'
import type { Window } from './window.ts'

/** The options, checked and with their defaults. */
export interface Definition {
  readonly node: HoldfastNode
  readonly name: string
  readonly source: TopicInternals<unknown>
  readonly logs: Readonly<Record<'results' | 'late' | 'rejected', TopicInternals<unknown>['log']>>
  at(event: unknown): unknown
  key(event: unknown): string
  value(event: unknown): unknown
  readonly accumulator: Accumulator
  readonly window: Window
  readonly lateMaxMs: number
  readonly quietMs: number
  readonly windowsMax: number
  readonly ttlMs: number
}

export interface State {
  readonly cursors: readonly Cursor[]
  readonly time: EventTime
  /** The totals since the aggregation began. Each event is in one of the first three. */
  readonly totals: { counted: number; late: number; rejected: number; results: number }
  readonly windows: OpenWindows
  outputs: Output[]
  /** The end positions of the logs of `outputs`, read before any of them was sent. */
  ends: readonly LogEnd[]
}

type Row = ['head', Omit<State, 'windows' | 'outputs'>] | ['window', WindowRow] | ['output', Output]

const format = 1

export function* toSnapshotRows({ windows, outputs, ...head }: State): Iterable<Row> {
  yield ['head', head]
  for (const row of windows.save()) yield ['window', row]
  for (const output of outputs) yield ['output', output]
}

export async function restoreState(
  definition: Definition,
  snapshots: Snapshots,
  partitions: number,
): Promise<State> {
  const state: State = {
    cursors: Array.from({ length: partitions }, firstCursor),
    time: { watermarkMs: beforeAllMs, progressMs: Array(partitions).fill(beforeAllMs) },
    totals: { counted: 0, late: 0, rejected: 0, results: 0 },
    windows: createOpenWindows(definition.window, definition.accumulator, definition.windowsMax),
    outputs: [],
    ends: [],
  }
  await snapshots.restore((row) => {
    const [kind, content] = row as Row
    if (kind === 'head') Object.assign(state, content)
    else if (kind === 'window') state.windows.load(content)
    else state.outputs.push(content)
  })
  return state
}

/** After `holdfast move`, the snapshot has the positions of the former engine. */
export async function translatePositions(
  { translate }: LogStore,
  source: string,
  state: State,
): Promise<void> {
  if (translate === undefined) return
  await Promise.all(
    state.cursors.map(async (cursor, partition) => {
      for (const name of ['after', 'olderAfter', 'newerAfter'] as const)
        cursor[name] = await translate(source, partition, cursor[name])
    }),
  )
  state.ends = await Promise.all(
    state.ends.map(async (end): Promise<LogEnd> => [end[0], end[1], await translate(...end)]),
  )
}

/**
 * The first process stores the source, summary and window. All others must match them.
 * @throws {ConfigurationError}
 */
export async function requireSameDefinition({
  node,
  name,
  source,
  accumulator,
  window,
}: Definition): Promise<void> {
  const records = await node.port('records')
  const space = 'aggregation-definition'
  const value = JSON.stringify({
    format,
    from: source.log.name,
    summary: accumulator.name,
    ...window,
  })
  await records.put({ space, key: name, value, expected: 'absent' })
  const stored = (await records.get(space, name))?.value ?? value
  if (stored === value) return
  if (JSON.parse(stored).format > format) {
    throw new FormatTooNewError(
      `the aggregation "${name}" was stored by a newer version of Holdfast`,
    )
  }
  throw new ConfigurationError(
    `the aggregation "${name}" is ${value}; expected ${stored}, as its stored windows are. Give the new one another name`,
  )
}

export function createCrashMarks({ node, name: key }: Definition): CrashMarks {
  const space = 'aggregation-crashes'
  return {
    async read() {
      const record = await (await node.port('records')).get(space, key)
      return record && JSON.parse(record.value)
    },
    async write(mark) {
      const records = await node.port('records')
      const expected = (await records.get(space, key))?.version
      if (mark)
        await records.put({
          space,
          key,
          expected: expected ?? 'absent',
          value: JSON.stringify(mark),
        })
      else if (expected !== undefined) await records.put({ space, key, expected, expiresInMs: 0 })
    },
  }
}
