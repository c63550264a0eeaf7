/** Streams the objects of a JSON file. They may be one per line, span lines, or be in one array. */
import { HistoryFormatError } from './history-format-error.ts'
import type { Line } from './lines.ts'

const objectMax = 1 << 20

/** Finds where each object ends, and leaves its syntax to `JSON.parse`. @throws HistoryFormatError */
export function* readObjects(chunks: Iterable<string>): Generator<Line, void, undefined> {
  let line = 1
  let startLine = 1
  let depth = 0
  let text = ''
  let isInString = false
  let isEscaped = false
  let array: 'unknown' | 'absent' | 'open' | 'closed' = 'unknown'

  function scanOutside(character: string): void {
    if (/\s/.test(character) || (character === ',' && array !== 'closed')) return
    if (character === '[' && array === 'unknown') array = 'open'
    else if (character === ']' && array === 'open') array = 'closed'
    else if (character === '{' && array !== 'closed') {
      if (array === 'unknown') array = 'absent'
      depth = 1
      startLine = line
    } else throw new HistoryFormatError(line, 'expected an event as a JSON object')
  }
  function scanInside(character: string): void {
    if (isEscaped) isEscaped = false
    else if (character === '"') isInString = !isInString
    else if (isInString) isEscaped = character === '\\'
    else if (character === '{') depth += 1
    else if (character === '}') depth -= 1
  }

  for (const chunk of chunks) {
    let from = 0
    for (let at = 0; at < chunk.length; at += 1) {
      const character = chunk[at] as string
      if (character === '\n') line += 1
      if (depth === 0) {
        from = at
        scanOutside(character)
        continue
      }
      scanInside(character)
      if (depth > 0) continue
      yield { line: startLine, text: text + chunk.slice(from, at + 1) }
      text = ''
    }
    if (depth > 0) text += chunk.slice(from)
    if (text.length > objectMax) throw new HistoryFormatError(startLine, 'an event is too long')
  }
  if (depth > 0) throw new HistoryFormatError(startLine, 'an event has no end')
  if ((array as string) === 'open') throw new HistoryFormatError(line, '"]" is missing')
}
