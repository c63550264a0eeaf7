/**
 * Applies committed entries to the state machine, once each and in order. It yields between batches, so that a member with a
 * long backlog still responds to its leader.
 */
import { asError } from '../../../errors/describe-error.ts'
import type { Timers } from '../../../runtime/clock.ts'
import type { Configuration, Entry } from '../../raft/log/entry.ts'
import type { ReplicatedMachine } from './types.ts'

export interface Applier {
  readonly index: number
  /** The size of the commands applied since the last snapshot. */
  readonly bytes: number
  push(entries: readonly Entry[]): void
  /** Skips to the index of an installed snapshot. */
  reset(index: number): void
  resetBytes(): void
  stop(): void
}

export interface ApplierOptions {
  readonly timers: Timers
  readonly machine: ReplicatedMachine
  readonly index: number
  onApplied(entry: Entry, result: Uint8Array | undefined): void
  onConfiguration(configuration: Configuration): void
  onBatchApplied(index: number): void
  /** The machine threw, against its contract. */
  failed(error: Error): void
}

const batchMax = 1_024
/** A batch ends with the command that reaches this size. */
const batchBytesMax = 1_048_576

export function createApplier(options: ApplierOptions): Applier {
  const { machine, timers } = options
  let index = options.index
  let bytes = 0
  let queue: Entry[] = []
  let isScheduled = false
  let stopped = false

  function run(): void {
    isScheduled = false
    if (stopped) return
    const batch = queue.splice(0, batchLength(queue))
    try {
      for (const entry of batch) apply(entry)
    } catch (error) {
      stopped = true
      options.failed(asError(error))
      return
    }
    if (batch.length > 0) options.onBatchApplied(index)
    if (queue.length === 0 || isScheduled || stopped) return
    isScheduled = true
    timers.schedule(0, run)
  }

  function apply(entry: Entry): void {
    index = entry.index
    let result: Uint8Array | undefined
    if (entry.kind === 'command') {
      bytes += entry.data.length
      result = machine.apply(entry.index, entry.data)
    } else if (entry.kind === 'configuration') options.onConfiguration(entry.configuration)
    options.onApplied(entry, result)
  }

  return {
    get index() {
      return index
    },
    get bytes() {
      return bytes
    },
    push(entries) {
      if (entries.length === 0) return
      queue = queue.length === 0 ? [...entries] : [...queue, ...entries]
      if (!isScheduled) run()
    },
    reset(to) {
      index = to
      bytes = 0
      queue = queue.filter((entry) => entry.index > to)
    },
    resetBytes() {
      bytes = 0
    },
    stop() {
      stopped = true
      queue = []
    },
  }
}

function batchLength(queue: readonly Entry[]): number {
  let length = 0
  let bytes = 0
  for (const entry of queue) {
    length += 1
    if (entry.kind === 'command') bytes += entry.data.length
    if (length === batchMax || bytes >= batchBytesMax) break
  }
  return length
}
