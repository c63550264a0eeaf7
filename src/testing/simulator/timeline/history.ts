/**
 * A history records calls and their results in virtual time, and survives crashes. The pending calls of a killed process stay
 * open, because their outcome is unknown. Checkers read the history at the end of the run.
 *
 * Each entry takes its process name from the scheduler, so callers need not pass it.
 */
import { ConfigurationError, outcomeOf } from '../../../core/errors/errors.ts'
import type { Incarnation } from '../machines/incarnation.ts'
import type { SimulationContext } from '../simulation-context.ts'
import { shortText } from './history-text.ts'
import type { TimelineOperation } from './recorder.ts'

/** The fields that checkers of `holdfast/verification` read, and what became of the call. */
export interface HistoryOperation<Input = unknown, Output = unknown> {
  /**
   * `machine/process`. Later incarnations and concurrent calls get the suffix `#2`, `#3` and so on, so that each name has at
   * most one open call.
   */
  readonly process: number | string
  readonly input: Input
  /** Absent if the call is open or has failed. */
  readonly output?: Output
  /** Virtual milliseconds. */
  readonly calledAt: number
  /** Infinity if the call is open, in which case it may take effect at any later time, or never. */
  readonly returnedAt: number
  /** Whether the call definitely had no effect. */
  readonly failed?: boolean
}

/** Records the outcome of a call. Only the first outcome counts. Without one, the call stays open. */
export interface OpenCall<Output> {
  /** Records that the call returned this output. */
  returned(output: Output): void
  /** Records that the call had no effect and never will. */
  failed(): void
}

export interface History<Input = unknown, Output = unknown> {
  /** Records the start of a call by the running process. */
  call(input: Input): OpenCall<Output>
  /**
   * Runs a call and records its start and outcome. An error whose outcome is `unknown` leaves the call open, while
   * `not-applied` and `invalid` mark it as failed. The error is rethrown.
   */
  record<Result extends Output>(input: Input, run: () => Promise<Result>): Promise<Result>
  /** In the order of the calls. */
  operations(): readonly HistoryOperation<Input, Output>[]
}

/** Bounds the memory that a history uses. */
const operationsMax = 1_000_000

export interface RecordedHistory extends History {
  /** Highlights conflicting operations in the timeline, by their indexes in `operations()`. */
  blame(indexes: readonly number[]): void
}

interface Entry {
  readonly operation: {
    -readonly [Field in keyof HistoryOperation]: HistoryOperation[Field]
  }
  readonly drawn: TimelineOperation | undefined
}

export function createHistory(core: SimulationContext): RecordedHistory {
  const entries: Entry[] = []
  const names = processNames()

  function call(input: unknown): OpenCall<unknown> {
    if (entries.length >= operationsMax) {
      throw new ConfigurationError(`a history holds at most ${operationsMax} operations`)
    }
    const owner = core.scheduler.current() ?? core.environment
    const name = names.acquire(owner)
    const inputText = shortText(input)
    const operation: Entry['operation'] = {
      process: name,
      input,
      calledAt: core.scheduler.nowUs() / 1_000,
      returnedAt: Number.POSITIVE_INFINITY,
      failed: false,
    }
    const drawn = core.recorder?.operation(owner.name, inputText)
    entries.push({ operation, drawn })
    core.trace.note(core.scheduler.nowUs(), owner.name, 'called', inputText)
    let open = true

    function end(outcome: 'returned' | 'failed', text: string): boolean {
      // A dead process cannot complete its calls.
      if (!open || !owner.alive) return false
      open = false
      names.release(owner, name)
      operation.returnedAt = core.scheduler.nowUs() / 1_000
      core.recorder?.operationEnded(drawn, text)
      core.trace.note(core.scheduler.nowUs(), owner.name, outcome, `${inputText}: ${text}`)
      return true
    }
    return {
      returned(output) {
        if (end('returned', shortText(output))) operation.output = output
      },
      failed() {
        if (end('failed', 'failed')) operation.failed = true
      },
    }
  }

  return {
    call,
    async record(input, run) {
      const open = call(input)
      try {
        const output = await run()
        open.returned(output)
        return output
      } catch (error) {
        if (outcomeOf(error) !== 'unknown') open.failed()
        throw error
      }
    },
    operations: () => entries.map(({ operation }) => operation),
    blame(indexes) {
      for (const index of indexes) core.recorder?.blame(entries[index]?.drawn)
    },
  }
}

interface ProcessNames {
  acquire(owner: Incarnation): string
  release(owner: Incarnation, name: string): void
}

/** The name of an open call is never reused, because that call may still take effect. */
function processNames(): ProcessNames {
  const free = new Map<Incarnation, string[]>()
  const counts = new Map<string, number>()
  return {
    acquire(owner) {
      const name = free.get(owner)?.pop()
      if (name !== undefined) return name
      const count = (counts.get(owner.name) ?? 0) + 1
      counts.set(owner.name, count)
      return count === 1 ? owner.name : `${owner.name}#${count}`
    },
    release(owner, name) {
      const names = free.get(owner)
      if (names === undefined) free.set(owner, [name])
      else names.push(name)
    },
  }
}
