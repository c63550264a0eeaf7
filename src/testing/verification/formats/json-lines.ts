/**
 * JSON objects, one in each line or in an array, for histories recorded by programs of any kind:
 *
 *     {"process":0,"type":"invoke","f":"write","value":3}
 *     {"process":0,"type":"ok","f":"write","value":3}
 *
 * `process` is a whole number or a text; `type` one of invoke, ok (it happened), fail (it did not), info
 * (outcome unknown); `key` may name a part; `value` is null if absent. Integers beyond 2^53 go in as text.
 */
import type { EdnValue } from './edn.ts'
import { HistoryFormatError } from './history-format-error.ts'
import { readObjects } from './json-objects.ts'
import type { RecordedEvent } from './recorded.ts'

const types: ReadonlySet<unknown> = new Set(['invoke', 'ok', 'fail', 'info'])
/** Any other field may be a misspelt one, without which a wrong history could pass. */
const fields: ReadonlySet<string> = new Set([
  'process',
  'type',
  'f',
  'key',
  'value',
  'index',
  'time',
  'timestamp',
  'latency',
  'duration',
  'node',
  'error',
  'exception',
  'message',
])
const depthMax = 64

/** @throws HistoryFormatError */
export function* readJsonLines(
  chunks: Iterable<string>,
): Generator<RecordedEvent, void, undefined> {
  let last: Readonly<Record<string, unknown>> = {}
  for (const { line, text } of readObjects(chunks)) {
    const event = parse(text, line)
    if (event.process === 'nemesis' && event.type === 'info') continue
    const order = ['index', 'time', 'timestamp'].find((name) => typeof event[name] === 'number')
    if (order !== undefined && Number(event[order]) < Number(last[order])) {
      throw new HistoryFormatError(line, `"${order}" goes back; sort the events by it`)
    }
    last = event
    yield toEvent(event, line)
  }
}

function parse(text: string, line: number): Readonly<Record<string, unknown>> {
  try {
    return JSON.parse(text)
  } catch {
    throw new HistoryFormatError(line, 'not JSON')
  }
}

function toEvent(event: Readonly<Record<string, unknown>>, line: number): RecordedEvent {
  const { process, type, f, key, value } = event
  const invalid = (problem: string): HistoryFormatError => new HistoryFormatError(line, problem)
  const unknownField = Object.keys(event).find((name) => !fields.has(name))
  if (unknownField !== undefined)
    throw invalid(
      `"${unknownField.slice(0, 40)}" is no field of an event; expected ${[...fields].join(', ')}`,
    )
  if (typeof process !== 'string' && !Number.isSafeInteger(process)) throw invalid('no "process"')
  if (!types.has(type)) throw invalid('no "type" that is known; expected invoke, ok, fail or info')
  if (typeof f !== 'string') throw invalid('no "f"')
  if (key !== undefined && typeof key !== 'string' && typeof key !== 'number') {
    throw invalid('a "key" is a text or a number')
  }
  return {
    line,
    process: process as number | string,
    type: type as RecordedEvent['type'],
    f,
    ...(key === undefined ? {} : { key: String(key) }),
    value: readValue(value ?? null, line, 0),
  }
}

function readValue(value: unknown, line: number, depth: number): EdnValue {
  if (depth > depthMax) throw new HistoryFormatError(line, `nested deeper than ${depthMax}`)
  if (value === null || typeof value === 'boolean' || typeof value === 'string') return value
  if (typeof value === 'number') {
    if (!Number.isInteger(value) || Number.isSafeInteger(value)) return value
    throw new HistoryFormatError(line, 'an integer beyond 2^53 would lose digits: write it as text')
  }
  if (Array.isArray(value)) return value.map((item) => readValue(item, line, depth + 1))
  const map = new Map<EdnValue, EdnValue>()
  for (const [name, item] of Object.entries(value as object)) {
    map.set(name, readValue(item, line, depth + 1))
  }
  return map
}
