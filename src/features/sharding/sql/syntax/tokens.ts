/** Tokens in one form for both dialects, and a cursor over them. */
import { unsupportedSql } from '../refusal.ts'
import type { Identifier, Span } from './tree.ts'

export type SqlDialect = 'postgres' | 'mysql'

export interface Token extends Span {
  /** A `constant` is a literal whose value is not decoded, such as `x'ff'`. */
  readonly type:
    | 'word'
    | 'reserved'
    | 'quoted'
    | 'string'
    | 'number'
    | 'constant'
    | 'parameter'
    | 'variable'
    | 'operator'
    | 'symbol'
  /** Without quotes and escapes. The index of a parameter. */
  readonly value: string
  /** What the grammar matches: a word in lower case, an operator or a symbol. Otherwise empty. */
  readonly key: string
}

/** One statement, with the comments before it and without its semicolon. */
export interface TokenizedStatement {
  readonly text: string
  readonly tokens: readonly Token[]
  /** Where it starts in a text with several. */
  readonly offset?: number
}

export type Tokenize = (text: string) => TokenizedStatement[]

export interface Lexer {
  readonly tokenize: Tokenize
  /** Does not check the grammar. */
  scan(text: string): Token[]
  /** For a span that is known to be one token. */
  tokenOf(text: string, span: Span, previous: Token | undefined): Token
}

export const keywords = (list: string): ReadonlySet<string> => new Set(list.split(/\s+/))

export const isName = (token: Token): boolean => token.type === 'word' || token.type === 'quoted'

export function notUnderstood(text: string, offset: number): Error {
  // Only one word, because the text can contain private values.
  const near = /^(\w{1,64}|\S)/u.exec(text.slice(offset))?.[0]
  return unsupportedSql(
    `The SQL is not understood at ${near ? `"${near}" (character ${offset + 1})` : 'its end'}`,
    'Check its syntax, or run it with the client of one database, as in shard(key).transaction()',
  )
}

export const movedToken = ({ type, value, key, start, end }: Token, distance: number): Token => ({
  type,
  value,
  key,
  start: start + distance,
  end: end + distance,
})

/** Splits after each token that ends a statement. */
export function splitStatements(
  text: string,
  tokens: readonly Token[],
  isSeparator: (token: Token, index: number) => boolean,
): TokenizedStatement[] {
  const statements: TokenizedStatement[] = []
  let current: Token[] = []
  let offset = 0
  const finish = () => {
    const last = current.at(-1)
    if (last)
      statements.push({ text: text.slice(offset, offset + last.end), tokens: current, offset })
    current = []
  }
  tokens.forEach((token, index) => {
    if (isSeparator(token, index)) {
      finish()
      offset = token.end
    } else current.push(offset === 0 ? token : movedToken(token, -offset))
  })
  finish()
  return statements
}

const depthMax = 400

export class TokenCursor {
  readonly text: string
  readonly tokens: readonly Token[]
  readonly isPostgres: boolean
  position = 0
  #depth = 0
  readonly #end: Token
  readonly #closers = new Map<number, number>()

  constructor({ text, tokens }: TokenizedStatement, dialect: SqlDialect) {
    this.text = text
    this.tokens = tokens
    this.isPostgres = dialect === 'postgres'
    this.#end = { type: 'symbol', key: ';', value: '', start: text.length, end: text.length }
    const open: number[] = []
    tokens.forEach(({ key }, index) => {
      if (key === '(' || key === '[') this.checkDepth(open.push(index))
      else if (key === ')' || key === ']') this.#closers.set(open.pop() ?? -1, index)
    })
  }

  get isDone(): boolean {
    return this.position >= this.tokens.length
  }

  /** Where the next token starts. */
  get start(): number {
    return this.peek().start
  }

  /** Where the previous token ends. */
  get end(): number {
    return this.peek(-1).end
  }

  peek(ahead = 0): Token {
    return this.tokens[this.position + ahead] ?? this.#end
  }

  next(): Token {
    if (this.isDone) this.fail()
    return this.tokens[this.position++] as Token
  }

  at(...sequence: string[]): boolean {
    return sequence.every((key, ahead) => this.peek(ahead).key === key)
  }

  atAny(...choices: string[]): boolean {
    return choices.includes(this.peek().key)
  }

  take(...sequence: string[]): boolean {
    if (!this.at(...sequence)) return false
    this.position += sequence.length
    return true
  }

  takeAny<Key extends string>(...choices: Key[]): Key | undefined {
    return this.atAny(...choices) ? (this.next().key as Key) : undefined
  }

  skipAny(...choices: string[]): string[] {
    const skipped = []
    while (this.atAny(...choices)) skipped.push(this.next().key)
    return skipped
  }

  expect(...sequence: string[]): void {
    if (!this.take(...sequence)) this.fail()
  }

  fail(): never {
    throw notUnderstood(this.text, this.start)
  }

  /** How far ahead the token after a parenthesized group is. */
  afterGroup(ahead = 0): number {
    return (this.#closers.get(this.position + ahead) ?? this.fail()) + 1 - this.position
  }

  /** Skips one token, or a whole group. */
  skip(): void {
    if (this.atAny('(', '[')) this.position += this.afterGroup()
    else this.next()
  }

  /** Skips a group, if there is one, that the tree does not need: it has no parameter or subquery. */
  skipConstantGroup(): void {
    const end = this.atAny('(', '[') ? this.position + this.afterGroup() : 0
    for (; this.position < end; this.position++)
      if (this.peek().type === 'parameter' || this.atAny('select', 'table')) this.fail()
  }

  name(): Identifier {
    return isName(this.peek()) ? this.label() : this.fail()
  }

  /** A name where reserved words are allowed too. */
  label(): Identifier {
    if (!isName(this.peek()) && this.peek().type !== 'reserved') this.fail()
    const { value, start, end } = this.next()
    return { name: value, start, end }
  }

  path(): Identifier[] {
    const path = [this.name()]
    while (this.peek(1).key !== '*' && this.take('.')) path.push(this.label())
    return path
  }

  list<Element>(read: () => Element): Element[] {
    const elements = [read()]
    while (this.take(',')) elements.push(read())
    return elements
  }

  parenthesized<Result>(read: () => Result): Result {
    this.expect('(')
    const result = read()
    this.expect(')')
    return result
  }

  /** A list in parentheses, which can be empty. */
  group<Element>(read: () => Element): Element[] {
    return this.parenthesized(() => (this.at(')') ? [] : this.list(read)))
  }

  nested<Result>(read: () => Result): Result {
    this.checkDepth(1)
    this.#depth++
    const result = read()
    this.#depth--
    return result
  }

  checkDepth(added: number): void {
    if (this.#depth + added > depthMax)
      throw unsupportedSql(
        `The SQL is nested more than ${depthMax} levels deep`,
        'Simplify it, or split it into several statements',
      )
  }
}
