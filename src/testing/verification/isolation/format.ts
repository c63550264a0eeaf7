/**
 * Reads transactions in Elle's notation, where an event's value is a list of steps: `[[:append :x 1] [:r :y [1 2]]]` for
 * lists, `[[:w :x 1] [:r :y 2]]` for registers, and `[["append","x",1],["r","y",[1,2]]]` in JSON. Read results come from the
 * completion event. The position in the file is the time.
 *
 * A completion may lack an invocation, as in Elle's own examples. It is then assumed to have started at its process's previous
 * completion, which adds no false real-time order. A transaction without a process gets its own, and overlaps all others.
 */
import { canonical } from '../formats/canonical.ts'
import type { EdnValue } from '../formats/edn.ts'
import { HistoryFormatError } from '../formats/history-format-error.ts'
import type { RecordedEvent } from '../formats/recorded.ts'
import type { ListStep, RegisterStep, Scalar, Transaction } from './transaction.ts'
import { type IsolationModel, transactionsMax } from './validate.ts'

const stepsMax = 100_000

/**
 * Converts recorded events to transactions, in call order.
 * @throws HistoryFormatError with the number of the malformed line
 */
export function transactionsOf(
  events: Iterable<RecordedEvent>,
  model: IsolationModel,
): readonly Transaction[] {
  const history: Transaction[] = []
  const open = new Map<number | string, number>()
  const lastEnd = new Map<number | string, number>()
  let now = 0
  for (const event of events) {
    now += 1
    const { line, process, type } = event
    const index = open.get(process)
    const isNameless = process === ''
    if (history.length > transactionsMax) {
      throw new HistoryFormatError(line, `more than ${transactionsMax} transactions`)
    }
    if (type === 'invoke') {
      if (index !== undefined) {
        throw new HistoryFormatError(line, `process ${process} calls twice at once`)
      }
      open.set(process, history.length)
      const steps = parseSteps(event, model)
      history.push({ process, status: 'unknown', steps, calledAt: now, returnedAt: Infinity })
      continue
    }
    const called = index === undefined ? undefined : history[index]
    const calledAt = called?.calledAt ?? lastEnd.get(process) ?? 0
    const requested = called?.steps ?? parseSteps(event, model)
    open.delete(process)
    lastEnd.set(process, now)
    const at = index ?? history.length
    const transaction = endTransaction(event, model, requested, calledAt, now)
    history[at] = isNameless ? withoutOrder(transaction, at) : transaction
  }
  return history
}

function withoutOrder(transaction: Transaction, at: number): Transaction {
  const open = transaction.returnedAt === Infinity
  const returnedAt = open ? Infinity : Number.MAX_SAFE_INTEGER
  return { ...transaction, process: `nameless ${at}`, calledAt: 0, returnedAt }
}

function endTransaction(
  event: RecordedEvent,
  model: IsolationModel,
  requested: Transaction['steps'],
  calledAt: number,
  now: number,
): Transaction {
  const { process, type } = event
  if (type === 'ok') {
    const steps = parseSteps(event, model)
    return { process, status: 'committed', steps, calledAt, returnedAt: now }
  }
  if (type === 'fail') {
    return { process, status: 'aborted', steps: requested, calledAt, returnedAt: now }
  }
  return { process, status: 'unknown', steps: requested, calledAt, returnedAt: Infinity }
}

function parseSteps({ line, value }: RecordedEvent, model: IsolationModel): Transaction['steps'] {
  if (!Array.isArray(value)) throw new HistoryFormatError(line, 'a transaction is a list of steps')
  if (value.length > stepsMax) throw new HistoryFormatError(line, `more than ${stepsMax} steps`)
  return value.map((step: EdnValue) => parseStep(step, model, line))
}

function parseStep(step: EdnValue, model: IsolationModel, line: number): ListStep | RegisterStep {
  if (!Array.isArray(step) || step.length < 2 || step.length > 3) {
    throw new HistoryFormatError(line, 'a step is [f key value]')
  }
  const [f, name, value = null]: readonly EdnValue[] = step
  const kind = typeof f === 'symbol' ? Symbol.keyFor(f) : f
  const key = toScalar(name ?? null, line)
  if (kind === 'r' || kind === 'read') {
    if (model === 'rw-register') {
      return { kind: 'read', key, value: value === null ? null : toScalar(value, line) }
    }
    if (value === null) return { kind: 'read', key, value: null }
    if (!Array.isArray(value)) throw new HistoryFormatError(line, 'what was read is not a list')
    return { kind: 'read', key, value: value.map((element: EdnValue) => toScalar(element, line)) }
  }
  if (model === 'list-append' && kind === 'append') {
    return { kind: 'append', key, value: toScalar(value, line) }
  }
  if (model === 'rw-register' && (kind === 'w' || kind === 'write')) {
    return { kind: 'write', key, value: toScalar(value, line) }
  }
  throw new HistoryFormatError(line, `${String(kind).slice(0, 40)} is no step of ${model}`)
}

/** Structured keys and values are compared by their canonical text. */
function toScalar(value: EdnValue, line: number): Scalar {
  if (value === null)
    throw new HistoryFormatError(line, 'nil is no key and no value that is written')
  if (typeof value === 'symbol') return Symbol.keyFor(value) ?? ''
  if (typeof value === 'object') return canonical(value)
  if (typeof value === 'number' && Number.isNaN(value)) {
    throw new HistoryFormatError(line, 'what is not a number equals nothing')
  }
  return value
}
