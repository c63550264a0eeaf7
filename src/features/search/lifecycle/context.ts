/**
 * What the parts of one search index share in a process.
 */
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { SearchStore } from '../../../core/ports/search/search-store.ts'
import type { RunningCalls } from '../../../core/runtime/lifecycle/calls/running-calls.ts'
import { trackOutage } from '../../../core/runtime/lifecycle/outage.ts'
import { repeatUntilStopped } from '../../../core/runtime/lifecycle/retry-loop.ts'
import type { Notifier } from '../../../core/runtime/notifier.ts'
import type { VersionedValues } from '../../../core/values/versioned.ts'
import type { IndexLayout } from '../layout.ts'
import type { TableSource } from './table/source-option.ts'

export interface DefinedIndex {
  readonly name: string
  readonly generation: number
  readonly layout: IndexLayout
  /** `undefined` for all replicas, however many a generation has. */
  readonly confirmedBy: number | undefined
  readonly values: VersionedValues<unknown>
  readonly source: TableSource | undefined
}

export interface IndexContext extends DefinedIndex {
  readonly node: HoldfastNode
  readonly store: SearchStore
  readonly calls: RunningCalls
  /** Begin no more background work. */
  readonly stopping: AbortSignal
  /** Abandon the work in flight. */
  readonly signal: AbortSignal
  /** Runs background work that a graceful shutdown waits for. */
  spawn(task: string, work: () => Promise<void>): void
}

export interface Loop {
  /** For an operator: `the rebuild`. */
  readonly task: string
  /** Default: `stopping` of the index. */
  readonly signal?: AbortSignal
  readonly wake?: Notifier
  /** Without it, a step that takes seconds is reported as an outage. */
  readonly isLongRunning?: boolean
}

/** Repeats `step` in the background, and reports its failures. It returns the pause before the next one. */
export function startLoop(context: IndexContext, loop: Loop, step: () => Promise<number>): void {
  const { node, name, stopping } = context
  const { signal = stopping } = loop
  const task = `${loop.task} of the search index "${name}"`
  const options = {
    ...loop,
    signal,
    outage: trackOutage(node, { task, signal }),
    backoff: { baseMs: 200, capMs: 5_000 },
    stream: 'search-backoff',
    background: true,
  }
  context.spawn(task, () => repeatUntilStopped(node.runtime, options, step))
}
