/**
 * Translates recorded operations into the inputs and outputs of a model. A history that does not fit the model is bad input,
 * not a violation.
 *
 * Failed operations had no effect and are dropped. A compare-and-set can be an exception: some recorders write `fail` when the
 * comparison failed, which is an observation of the value.
 */
import type { Operation, Value } from '../history.ts'
import type { Keyed } from '../linearizability/per-key.ts'
import type { CounterInput, CounterOutput } from '../models/counter.ts'
import type { FencedLockInput, FencedLockOutput } from '../models/fenced-lock.ts'
import type { KeyValueInput, KeyValueOutput } from '../models/key-value.ts'
import type {
  MultiRegisterInput,
  MultiRegisterOutput,
  MultiRegisterStep,
} from '../models/multi-register.ts'
import type { MutexInput, MutexOutput } from '../models/mutex.ts'
import type { QueueInput, QueueOutput } from '../models/queue.ts'
import type { CasRegisterInput, RegisterOutput } from '../models/register.ts'
import type { SetInput, SetOutput } from '../models/set.ts'
import type { StackInput, StackOutput } from '../models/stack.ts'
import { canonical, toScalar } from './canonical.ts'
import type { EdnValue } from './edn.ts'
import { HistoryFormatError } from './history-format-error.ts'
import { splitByKey } from './independent.ts'
import type { RecordedOperation } from './recorded.ts'

export interface TranslateOptions {
  /** Whether a failed compare-and-set is dropped (the default), or shows that the value differed. */
  readonly failedCas?: 'absent' | 'observed'
}

/** An operation in the model's terms. The output is `undefined` if there is nothing to observe. */
export interface Meaning<Input, Output> {
  readonly input: Input
  readonly output: Output | undefined
}

/** @throws HistoryFormatError the model knows no such operation or value */
export type Translation<Input, Output> = (recorded: RecordedOperation) => Meaning<Input, Output>

/** Translates operations in order. It drops failed ones, and extracts keys from `[key value]` pairs. */
export function translated<Input, Output>(
  recorded: readonly RecordedOperation[],
  translation: Translation<Input, Output>,
  { failedCas = 'absent' }: TranslateOptions = {},
): { readonly operations: Operation<Keyed<Input>, Output>[]; readonly lines: number[] } {
  const operations: Operation<Keyed<Input>, Output>[] = []
  const lines: number[] = []
  for (const entry of splitByKey(recorded)) {
    const observed = entry.end === 'failed' && entry.f === 'cas' && failedCas === 'observed'
    const { input, output } = translation(observed ? { ...entry, answered: false } : entry)
    if (entry.end === 'failed' && !observed) continue
    const { process, calledAt, returnedAt } = entry
    const result = entry.end !== 'open' && output !== undefined ? { output } : {}
    operations.push({
      process,
      input: { key: entry.key ?? '', input },
      ...result,
      calledAt,
      returnedAt,
    })
    lines.push(entry.line)
  }
  return { operations, lines }
}

function mismatchError({ line, f }: RecordedOperation, model: string): HistoryFormatError {
  return new HistoryFormatError(
    line,
    `"${f.slice(0, 40)}" with this value means nothing to a ${model}`,
  )
}

/** `read nil`, `write 3`, `cas [from to]`. */
export const casRegisterMeaning: Translation<CasRegisterInput, RegisterOutput> = (recorded) => {
  const { f, asked: input, answered: output, end } = recorded
  if (f === 'read') return { input: { type: 'read' }, output: toScalar(output) }
  if (f === 'write') return { input: { type: 'write', value: toScalar(input) }, output: undefined }
  if (f === 'cas' && Array.isArray(input) && input.length === 2) {
    const [from = null, to = null] = input.map(toScalar)
    return { input: { type: 'cas', from, to }, output: end === 'ok' }
  }
  throw mismatchError(recorded, 'cas-register')
}

/** Translates a recorded operation for the register models. */
export const registerMeaning: Translation<CasRegisterInput, RegisterOutput> = (recorded) => {
  if (recorded.f !== 'read' && recorded.f !== 'write') throw mismatchError(recorded, 'register')
  return casRegisterMeaning(recorded)
}

/** `get`, `put`, `append`, `delete`, each with a key; values are text. */
export const keyValueMeaning: Translation<KeyValueInput, KeyValueOutput> = (recorded) => {
  const { f, asked: input, answered: result, key = '' } = recorded
  const value = typeof input === 'string' ? input : canonical(input)
  if (f === 'get') {
    const output = result === null ? null : canonical(result)
    return { input: { type: 'get', key }, output }
  }
  if (f === 'delete') return { input: { type: 'delete', key }, output: undefined }
  if ((f === 'put' || f === 'append') && input !== null) {
    return { input: { type: f, key, value }, output: undefined }
  }
  throw mismatchError(recorded, 'key-value')
}

/** Translates `enqueue 3`, and `dequeue`, which returns a value or nil. */
export const queueMeaning: Translation<QueueInput, QueueOutput> = (recorded) => {
  const { f, asked: input, answered: output } = recorded
  if (f === 'enqueue' && input !== null) {
    return { input: { type: 'enqueue', value: toScalar(input) }, output: undefined }
  }
  if (f === 'dequeue') return { input: { type: 'dequeue' }, output: toScalar(output) }
  throw mismatchError(recorded, 'queue')
}

/** Translates `push 3`, and `pop`, which returns a value or nil. */
export const stackMeaning: Translation<StackInput, StackOutput> = (recorded) => {
  const { f, asked: input, answered: output } = recorded
  if (f === 'push' && input !== null) {
    return { input: { type: 'push', value: toScalar(input) }, output: undefined }
  }
  if (f === 'pop') return { input: { type: 'pop' }, output: toScalar(output) }
  throw mismatchError(recorded, 'stack')
}

/** Translates `add 3` and `remove 3`, which may return a boolean, `contains 3`, and `read`, which returns all values. */
export const setMeaning: Translation<SetInput, SetOutput> = (recorded) => {
  const { f, asked: input, answered: output, end } = recorded
  const flag = typeof output === 'boolean' ? output : undefined
  if (f === 'read') {
    const all = output instanceof Set ? [...output] : output
    if (end === 'ok' && !Array.isArray(all)) throw mismatchError(recorded, 'set')
    return { input: { type: 'read' }, output: Array.isArray(all) ? all.map(toScalar) : undefined }
  }
  if (f === 'contains' && end === 'ok' && flag === undefined) throw mismatchError(recorded, 'set')
  if (f === 'add' || f === 'remove' || f === 'contains') {
    return { input: { type: f, value: toScalar(input) }, output: flag }
  }
  throw mismatchError(recorded, 'set')
}

/** Translates `add 3` (or `add -3`), and `read`, which returns the count. */
export const counterMeaning: Translation<CounterInput, CounterOutput> = (recorded) => {
  const { f, asked: input, answered: result, end } = recorded
  if (f === 'add') {
    const amount = toBigInt(input)
    if (amount !== undefined) return { input: { type: 'add', amount }, output: undefined }
  }
  if (f === 'read') {
    const output = toBigInt(result)
    if (end !== 'ok' || output !== undefined) return { input: { type: 'read' }, output }
  }
  throw mismatchError(recorded, 'counter')
}

/**
 * Translates `acquire`, which returns a token or nil if the lock is held, and `release 7` and `write 7`, which return false if
 * rejected.
 */
export const fencedLockMeaning: Translation<FencedLockInput, FencedLockOutput> = (recorded) => {
  const { f, asked: input, answered: output, end } = recorded
  if (f === 'acquire') {
    const token = toBigInt(output)
    const refused = output === null || output === false
    if (end !== 'ok' || token !== undefined || refused) {
      return { input: { type: 'acquire' }, output: token ?? null }
    }
  }
  const token = toBigInt(input)
  if ((f === 'release' || f === 'write') && token !== undefined) {
    return { input: { type: f, token }, output: output !== false }
  }
  throw mismatchError(recorded, 'fenced-lock')
}

/** Translates `acquire`, which returns false if the lock is held, and `release`. */
export const mutexMeaning: Translation<MutexInput, MutexOutput> = (recorded) => {
  const { f, answered: output } = recorded
  if (f === 'acquire') return { input: { type: 'acquire' }, output: output !== false }
  if (f === 'release') return { input: { type: 'release' }, output: true }
  throw mismatchError(recorded, 'mutex')
}

/** Steps `[read key value]` and `[write key value]`, also `r` and `w`. */
export const multiRegisterMeaning: Translation<MultiRegisterInput, MultiRegisterOutput> = (
  recorded,
) => {
  const { asked: input, answered: output, end } = recorded
  const steps = parseSteps(input)
  const seen = end === 'ok' ? parseSteps(output) : steps
  if (steps === undefined || seen?.length !== steps.length) {
    throw mismatchError(recorded, 'multi-register')
  }
  return {
    input: steps.map(({ step }) => step),
    output: seen.flatMap(({ step, value }) => (step.type === 'read' ? [value] : [])),
  }
}

function parseSteps(
  value: EdnValue,
): readonly { readonly step: MultiRegisterStep; readonly value: Value }[] | undefined {
  if (!Array.isArray(value)) return undefined
  const steps = value.map((step: EdnValue) => {
    if (!Array.isArray(step) || step.length < 2 || step.length > 3) return undefined
    const [f, name = null, raw = null]: readonly EdnValue[] = step
    const kind = typeof f === 'symbol' ? Symbol.keyFor(f) : f
    const key = canonical(name)
    const seen = toScalar(raw)
    if (kind === 'read' || kind === 'r')
      return { step: { type: 'read' as const, key }, value: seen }
    if (kind !== 'write' && kind !== 'w') return undefined
    return { step: { type: 'write' as const, key, value: seen }, value: seen }
  })
  const valid = steps.filter((step) => step !== undefined)
  return valid.length === steps.length ? valid : undefined
}

/** Parses an integer. Strings are accepted too, for formats that cannot represent large numbers. */
export function toBigInt(value: EdnValue): bigint | undefined {
  if (typeof value === 'bigint') return value
  if (typeof value === 'number') return Number.isSafeInteger(value) ? BigInt(value) : undefined
  return typeof value === 'string' && /^-?\d{1,100}$/.test(value) ? BigInt(value) : undefined
}
