/**
 * `jepsen.independent` runs many small tests in one, each on its own key, and writes `:value [key value]`. The file does not
 * declare this. It is detected when every call has a pair, and a read has a key and nil. Each key then becomes a partition.
 */
import { canonical } from './canonical.ts'
import type { EdnValue } from './edn.ts'
import { HistoryFormatError } from './history-format-error.ts'
import type { RecordedOperation } from './recorded.ts'

/**
 * Moves the keys out of the values, if the history has this form.
 * @throws HistoryFormatError a response has a different key than its call
 */
export function splitByKey(recorded: readonly RecordedOperation[]): readonly RecordedOperation[] {
  // The value of a compare-and-set is a pair anyway, so it tells nothing.
  const hasKeyedRead = recorded.some(
    ({ f, asked: input }) => f !== 'cas' && asPair(input)?.[1] === null,
  )
  const isSplit =
    hasKeyedRead && recorded.every(({ key, asked: input }) => key === undefined && asPair(input))
  return isSplit ? recorded.map(split) : recorded
}

function split(operation: RecordedOperation): RecordedOperation {
  const [key = null, input = null] = asPair(operation.asked) ?? []
  const keyed = { ...operation, key: canonical(key), asked: input }
  if (operation.end !== 'ok') return keyed
  const [sameKey = null, output = null] = asPair(operation.answered) ?? []
  if (canonical(sameKey) !== keyed.key) {
    throw new HistoryFormatError(operation.line, `the answer is not about key ${keyed.key}`)
  }
  return { ...keyed, answered: output }
}

function asPair(value: EdnValue): readonly EdnValue[] | undefined {
  return Array.isArray(value) && value.length === 2 ? value : undefined
}
