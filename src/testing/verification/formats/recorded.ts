/**
 * The common form of all formats: a sequence of events, each of which invokes or completes an operation. An event's position
 * in the file serves as its time.
 */
import type { EdnValue } from './edn.ts'
import { HistoryFormatError } from './history-format-error.ts'

export interface RecordedEvent {
  /** From 1. */
  readonly line: number
  /** `''` if the file names no process, which only the isolation checker accepts. */
  readonly process: number | string
  readonly type: 'invoke' | 'ok' | 'fail' | 'info'
  /** The name of the operation: `read`, `cas`, … */
  readonly f: string
  readonly key?: string
  readonly value: EdnValue
}

export interface RecordedOperation {
  /** Where it was called. */
  readonly line: number
  readonly process: number | string
  readonly f: string
  readonly key?: string
  /** The value of the call. */
  readonly asked: EdnValue
  /** `failed`: it did not happen. `open`: the outcome is unknown. */
  readonly end: 'ok' | 'failed' | 'open'
  /** The value of the response if the operation ended `ok`, and otherwise null. */
  readonly answered: EdnValue
  readonly calledAt: number
  readonly returnedAt: number
}

/** Past this the operations alone would take gigabytes. */
const operationsMax = 10_000_000

/**
 * Pairs events into operations, in call order. One that ends in `info`, or never, stays open.
 * @throws HistoryFormatError a completion has no call, or a process has two calls open
 */
export function paired(events: Iterable<RecordedEvent>): RecordedOperation[] {
  const operations: RecordedOperation[] = []
  const open = new Map<number | string, number>()
  let time = 0
  for (const event of events) {
    time += 1
    if (event.process === '') throw new HistoryFormatError(event.line, 'no process')
    const index = open.get(event.process)
    if (event.type === 'invoke') {
      if (index !== undefined) {
        throw new HistoryFormatError(event.line, `process ${event.process} calls twice at once`)
      }
      if (operations.length >= operationsMax) {
        throw new HistoryFormatError(event.line, `more than ${operationsMax} operations`)
      }
      open.set(event.process, operations.length)
      operations.push(startOperation(event, time))
      continue
    }
    const operation = index === undefined ? undefined : operations[index]
    if (index === undefined || operation === undefined) {
      throw new HistoryFormatError(
        event.line,
        `process ${event.process} ends nothing; expected its "invoke" on an earlier line`,
      )
    }
    if (operation.f !== event.f) {
      throw new HistoryFormatError(event.line, `"${operation.f}" ends as "${event.f}"`)
    }
    open.delete(event.process)
    if (event.type !== 'info') operations[index] = endOperation(operation, event, time)
  }
  return operations
}

function startOperation(event: RecordedEvent, calledAt: number): RecordedOperation {
  const { line, process, f, key, value } = event
  return {
    line,
    process,
    f,
    ...(key === undefined ? {} : { key }),
    asked: value,
    end: 'open',
    answered: null,
    calledAt,
    returnedAt: Number.POSITIVE_INFINITY,
  }
}

function endOperation(
  operation: RecordedOperation,
  event: RecordedEvent,
  returnedAt: number,
): RecordedOperation {
  if (event.type === 'fail') return { ...operation, end: 'failed', returnedAt }
  return { ...operation, end: 'ok', answered: event.value, returnedAt }
}
