/**
 * The state of an aggregation: positions, event time, open windows and unsent outputs, which are always committed together.
 */

import { ConfigurationError, FormatTooNewError } from '../../core/errors/errors.ts'
import type { LogStore } from '../../core/ports/log-store.ts'
import type { HoldfastNode } from '../../core/ports/node.ts'
import type { CrashMarks } from '../events/event-sourcing/projection/crash-guard.ts'
import type { TopicInternals } from '../messaging/topic/topic.ts'
import {
  createOpenWindows,
  type OpenWindows,
  type OperatorOptions,
} from './operator/open-windows.ts'
import type { WindowRow } from './operator/spans.ts'
import type { LogEnd, Output } from './outputs.ts'
import type { Cursor } from './source-partition.ts'
import { beforeAllMs, type EventTime } from './watermark.ts'

/** The options, checked and with their defaults. */
export interface Definition extends OperatorOptions {
  readonly node: HoldfastNode
  readonly name: string
  readonly source: TopicInternals<unknown>
  readonly logs: Readonly<Record<'results' | 'late' | 'rejected', TopicInternals<unknown>['log']>>
  where(event: unknown): unknown
  at(event: unknown): unknown
  key(event: unknown): string
  value(event: unknown): unknown
  readonly lateMaxMs: number
  readonly quietMs: number
  readonly ttlMs: number
}

/** The smallest distances of event times from the start and the end of the results that are the events. At most 0. */
export interface ResultOffsets {
  readonly fromStartMs: number
  readonly fromEndMs: number
}

/** What every commit stores in full. */
export interface Head {
  readonly cursors: Cursor[]
  readonly time: EventTime
  /** The totals since the aggregation began. Each event that `where` accepts is in one of the first three. */
  readonly totals: { counted: number; late: number; rejected: number; results: number }
  /** The end positions of the logs of `outputs`, read before any of them was sent. */
  ends: readonly LogEnd[]
  offsets?: ResultOffsets
  /** For how long processes have observed no event in each partition. Time in which none ran is not included. */
  silentMs?: readonly number[]
}

export interface State extends Head {
  readonly windows: OpenWindows
  outputs: Output[]
}

export type Row = ['head', Head] | ['window', WindowRow] | ['output', Output]

/** The format of the definition. A process that finds a higher one does not start. */
const format = 1

export function createState(options: OperatorOptions, importedMs: number = beforeAllMs): State {
  return {
    cursors: [],
    time: { watermarkMs: beforeAllMs, progressMs: [] },
    totals: { counted: 0, late: 0, rejected: 0, results: 0 },
    windows: createOpenWindows(options, { closedMs: beforeAllMs, importedMs }),
    outputs: [],
    ends: [],
  }
}

/** After `holdfast move`, the state has the positions of the former engine. */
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
