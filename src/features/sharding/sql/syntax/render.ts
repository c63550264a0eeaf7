/** Rewrites SQL by position, so everything else stays as the user wrote it. */
import { firstFrom } from '../list.ts'
import { missingValueError } from '../refusal.ts'
import { TextBuilder } from '../text-builder.ts'
import type { Edit, Parameter, ParsedStatement, Span } from './tree.ts'

/**
 * Applies edits, and returns the values of the parameters that remain. An edit applies in each span that contains it, also at
 * its ends, unless it is inside another edit. Insertions at one offset keep their order.
 * @param parts composes a new statement, without separators. Strings and edits must not contain parameters.
 */
export function render(
  statement: Pick<ParsedStatement, 'text' | 'parameters'>,
  values: readonly unknown[],
  edits: readonly Edit[],
  parts: Iterable<Span | string> = [{ start: 0, end: statement.text.length }],
): { text: string; values: unknown[] } {
  const source = statement.text
  const isInsertion = (span: Span) => Number(span.start === span.end)
  const changes =
    edits.length === 0
      ? statement.parameters
      : [...edits, ...statement.parameters].sort(
          (a, b) => a.start - b.start || isInsertion(b) - isInsertion(a) || b.end - a.end,
        )
  const used: unknown[] = []
  const numbers = new Map<number, number>()
  const placeholder = ({ index, start }: Parameter) => {
    if (index >= values.length) throw missingValueError(index)
    if (source[start] === '?') {
      used.push(values[index])
      return '?'
    }
    if (!numbers.has(index)) numbers.set(index, used.push(values[index]))
    return `$${numbers.get(index)}`
  }
  const text = new TextBuilder()
  function addEdited({ start, end }: Span): void {
    let offset = start
    for (let index = firstFrom(changes, start); ; index++) {
      const change = changes[index]
      if (!change || change.start > end) break
      if (change.start < offset || change.end > end) continue
      text.add(source.slice(offset, change.start))
      text.add('text' in change ? change.text : placeholder(change))
      offset = change.end
    }
    text.add(source.slice(offset, end))
  }
  for (const part of parts) {
    if (typeof part === 'string') text.add(part)
    else addEdited(part)
  }
  return { text: text.toString(), values: used }
}
