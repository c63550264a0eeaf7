/**
 * The tokens of stored code, nested by their parentheses. The pool's parser cannot serve here: it knows no procedural SQL, and
 * needs a package that programs without a pool do not have.
 */
import type { SqlDialect } from '../../../../core/ports/transaction.ts'
import { sqlTokens } from '../../../../core/runtime/text/sql-lexer.ts'
import type { Path } from '../catalog/objects.ts'

export interface Token {
  readonly kind: 'name' | 'string' | 'number' | 'symbol'
  /** What keywords are compared with: an unquoted and unqualified name in lower case, or a symbol. Otherwise empty. */
  readonly word: string
  /** The parts of a name, or the content of a string, in lower case. */
  readonly path: Path
}

/** A list is what stands between two parentheses. */
export type Item = Token | Item[]

const pieces = /(\d[\w.]*(?![^\0-\x7f]))|([\w$@\x80-\uffff]+)|<=>|::|[:<>!=]=|=>|<>|\S/g

export const isGroup = (item: Item | undefined): item is Item[] => Array.isArray(item)
export const wordOf = (item: Item | undefined): string => (!item || isGroup(item) ? '' : item.word)
export const nameOf = (item: Item | undefined): Path | undefined =>
  item && !isGroup(item) && item.kind === 'name' ? item.path : undefined

function* flatTokens(sql: string, dialect: SqlDialect): Generator<Token> {
  for (const { kind, text } of sqlTokens(sql, dialect)) {
    const lower = text.toLowerCase()
    if (kind === 'name' || kind === 'string') {
      const quote = lower.slice(-1)
      yield { kind, word: '', path: [lower.slice(1, -1).replaceAll(quote + quote, quote)] }
    } else if (kind === 'code') {
      for (const [word, number, name] of lower.matchAll(pieces)) {
        if (number) yield { kind: 'number', word, path: [word] }
        else yield { kind: name ? 'name' : 'symbol', word, path: [word] }
      }
    }
  }
}

export function tokenize(sql: string, dialect: SqlDialect): Item[] {
  const top: Item[] = []
  const outer: Item[][] = []
  let items = top
  for (const token of flatTokens(sql, dialect)) {
    const qualifier = wordOf(items.at(-1)) === '.' ? nameOf(items.at(-2)) : undefined
    if (token.word === '(') {
      const group: Item[] = []
      items.push(group)
      outer.push(items)
      items = group
    } else if (token.word === ')') items = outer.pop() ?? top
    else if (qualifier)
      items.splice(-2, 2, { kind: 'name', word: '', path: [...qualifier, ...token.path] })
    else items.push(token)
  }
  return top
}

/** Splits at each of these words, outside parentheses. */
export function splitAt(items: readonly Item[], ...words: readonly string[]): Item[][] {
  const parts: Item[][] = [[]]
  for (const item of items) {
    if (words.includes(wordOf(item))) parts.push([])
    else parts.at(-1)?.push(item)
  }
  return parts
}

export const wordSet = (list: string): ReadonlySet<string> => new Set(list.split(/\s+/))
