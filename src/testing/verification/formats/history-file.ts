/** Detects the format of a recorded history and reads its events. */

import { HistoryFormatError } from './history-format-error.ts'
import { readJepsenEdn } from './jepsen-edn.ts'
import { hasLogEvent, readJepsenLog } from './jepsen-log.ts'
import { readJsonLines } from './json-lines.ts'
import type { RecordedEvent } from './recorded.ts'

/** `kv-text` is read like `jepsen-edn`; it differs in that a key never put reads as the empty text. */
export type HistoryFormat = 'jepsen-edn' | 'jepsen-log' | 'kv-text' | 'jsonl'

/** The supported notations of a recorded history. */
export const historyFormats: readonly HistoryFormat[] = [
  'jepsen-edn',
  'jepsen-log',
  'kv-text',
  'jsonl',
]

const kvEvent = /^\{:process \d+, :type :\w+, :f :(get|put|append), :key "[^"]*", :value ("|nil\})/

/** Guesses the format from the start of a file. A wrong guess causes an error, not a wrong verdict. */
export function guessFormat(start: string): HistoryFormat {
  const text = start.trimStart()
  if (/^(\[\s*)?\{\s*["}]/.test(text)) return 'jsonl'
  if (kvEvent.test(text)) return 'kv-text'
  return /^[[({#;]/.test(text) && !hasLogEvent(text) ? 'jepsen-edn' : 'jepsen-log'
}

const readers = { jsonl: readJsonLines, 'jepsen-log': readJepsenLog }

/**
 * Yields the events of a history from text chunks of any size.
 * @throws HistoryFormatError the text is malformed or has no event
 */
export function* readHistory(
  chunks: Iterable<string>,
  format: HistoryFormat,
): Generator<RecordedEvent, void, undefined> {
  const read = format === 'jsonl' || format === 'jepsen-log' ? readers[format] : readJepsenEdn
  let isEmpty = true
  for (const event of read(chunks)) {
    isEmpty = false
    yield event
  }
  if (!isEmpty) return
  throw new HistoryFormatError(
    1,
    `no event in the format ${format}. The file is empty, has a title above its JSON or EDN, or is in a format that is not read, such as CSV`,
  )
}
