/** Rewrites SQL by position, so everything else stays as the user wrote it. */
import { missingValueError } from '../refusal.ts'
import type { Edit, Parameter, ParsedStatement, Span } from './tree.ts'

function firstFrom(sorted: readonly Span[], offset: number): number {
  let [low, high] = [0, sorted.length]
  while (low < high) {
    const middle = (low + high) >>> 1
    if ((sorted[middle] as Span).start < offset) low = middle + 1
    else high = middle
  }
  return low
}

/**
 * Applies edits, and returns the values of the parameters that remain. An edit applies in each span that contains it, also at
 * its ends, unless it is inside another edit. Insertions at one offset keep their order.
 * @param parts composes a new statement, without separators. Strings and edits must not contain parameters.
 */
export function render(
  statement: Pick<ParsedStatement, 'text' | 'parameters'>,
  values: readonly unknown[],
  edits: readonly Edit[],
  parts: readonly (Span | string)[] = [{ start: 0, end: statement.text.length }],
): { text: string; values: unknown[] } {
  const source = statement.text
  const isInsertion = (span: Span) => Number(span.start === span.end)
  const changes = [...edits, ...statement.parameters].sort(
    (a, b) => a.start - b.start || isInsertion(b) - isInsertion(a) || b.end - a.end,
  )
  const used: unknown[] = []
  const numbers = new Map<number, number>()
  const placeholder = ({ index, start }: Parameter) => {
    const isPositional = source[start] === '?'
    if (isPositional || !numbers.has(index)) {
      if (index >= values.length) throw missingValueError(index)
      numbers.set(index, used.push(values[index]))
    }
    return isPositional ? '?' : `$${numbers.get(index)}`
  }
  const edited = ({ start, end }: Span) => {
    let [text, offset] = ['', start]
    for (let index = firstFrom(changes, start); ; index++) {
      const change = changes[index]
      if (!change || change.start > end) return text + source.slice(offset, end)
      if (change.start < offset || change.end > end) continue
      text +=
        source.slice(offset, change.start) + ('text' in change ? change.text : placeholder(change))
      offset = change.end
    }
  }
  return {
    text: parts.map((part) => (typeof part === 'string' ? part : edited(part))).join(''),
    values: used,
  }
}
