/**
 * An input as one line, for previews and for the search. Credentials are replaced first, so they neither show nor match.
 */
import { isSecretName, redact } from '../../../../core/errors/redact.ts'

export interface InputText {
  /** Like JSON, but strings are not escaped, so that they match as they were written. */
  readonly text: string
  readonly isTruncated: boolean
}

const depthMax = 100

/** @param lengthMax also ends cycles, and shared references that would make a huge tree. */
export function toSearchText(input: unknown, lengthMax: number): InputText {
  const ancestors = new Set<object>()
  let text = ''
  let isTruncated = false

  function writeList<Item>(
    brackets: string,
    items: Iterable<Item>,
    writeItem: (item: Item) => void,
  ): void {
    let separator = ''
    text += brackets[0]
    for (const item of items) {
      if (text.length > lengthMax) return
      text += separator
      separator = ', '
      writeItem(item)
    }
    text += brackets[1]
  }

  function writeField([name, value]: readonly [unknown, unknown]): void {
    write(name)
    text += ': '
    write(isSecret(name) ? '***' : value)
  }

  function writeObject(value: object): void {
    if (value instanceof Map) writeList('{}', value, writeField)
    else if (value instanceof Set) writeList('[]', value, write)
    else if (!Array.isArray(value)) writeList('{}', Object.entries(value), writeField)
    // Headers are often a list of pairs.
    else
      writeList('[]', value.length === 2 && isSecret(value[0]) ? [value[0], '***'] : value, write)
  }

  function write(value: unknown): void {
    if (typeof value === 'string') text += `"${redact(value)}"`
    else if (typeof value !== 'object' || value === null) text += String(value)
    else if (value instanceof Date) write(value.toJSON())
    else if (value instanceof URL || value instanceof RegExp) write(String(value))
    else if (value instanceof ArrayBuffer || ArrayBuffer.isView(value))
      text += `(${value.byteLength} bytes)`
    else if (ancestors.has(value)) text += '(circular)'
    else if (ancestors.size >= depthMax) isTruncated = true
    else {
      ancestors.add(value)
      writeObject(value)
      ancestors.delete(value)
    }
  }

  write(input)
  return { text: text.slice(0, lengthMax), isTruncated: isTruncated || text.length > lengthMax }
}

const isSecret = (name: unknown): boolean => typeof name === 'string' && isSecretName(name)
