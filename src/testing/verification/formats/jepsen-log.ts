/**
 * The lines that Jepsen writes to its log, and without their prefix to `history.txt`:
 *
 *     INFO  jepsen.util - 0  :invoke  :write  3
 *
 * Lines of other loggers, and of processes that are no clients (the nemesis), are left out; but a
 * `jepsen.util` line of a client that cannot be read is an error.
 */
import { type EdnValue, readEdn } from './edn.ts'
import { HistoryFormatError } from './history-format-error.ts'
import { readLines } from './lines.ts'
import type { RecordedEvent } from './recorded.ts'

const clientLine = /(?:\bjepsen\.(?:util|print)(?:\s+-|:)?\s+|^\s*(?=\d+\s+:))(\d+)\s+(.*)$/
const eventPattern = /^:(invoke|ok|fail|info)\s+:([\w-]+)\s*(.*)$/

export const hasLogEvent = (text: string): boolean =>
  text.split('\n').some((line) => clientLine.test(line))

/** @throws HistoryFormatError */
export function* readJepsenLog(
  chunks: Iterable<string>,
): Generator<RecordedEvent, void, undefined> {
  for (const { line, text: lineText } of readLines(chunks)) {
    const [, process, rest] = clientLine.exec(lineText) ?? []
    if (process === undefined || rest === undefined) continue
    const [, type, f, value] = eventPattern.exec(rest) ?? []
    if (type === undefined || f === undefined || value === undefined) {
      throw new HistoryFormatError(line, `no event: ${rest.slice(0, 80)}`)
    }
    // After a failure, a further column has the error.
    const [text = ''] = type === 'fail' || type === 'info' ? value.split('\t') : [value]
    yield {
      line,
      process: Number(process),
      type: type as RecordedEvent['type'],
      f,
      value: text === '' ? null : readValue(text, line),
    }
  }
}

function readValue(text: string, line: number): EdnValue {
  try {
    // In a vector of its own, so that a value which is a vector is not taken for a list of values.
    const values = Array.from(readEdn(['[', text, ']']), ({ value }) => value)
    if (values.length === 1) return values[0] ?? null
  } catch (error) {
    if (!(error instanceof HistoryFormatError)) throw error
  }
  throw new HistoryFormatError(line, `no value: ${text.slice(0, 80)}`)
}
