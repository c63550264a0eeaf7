/** Workflow programs as data, each with one random edit. */

/** `site` identifies a statement across the edit, also if its name changes. */
export interface Call {
  readonly kind: 'step' | 'child' | 'sleep' | 'signal' | 'any'
  readonly site: number
  readonly name: string
  /** How long the work or sleep takes, or when the signal is sent. */
  readonly ms: number
  readonly compensates?: boolean
  readonly refuses?: boolean
  /** No signal is sent, and the wait times out. */
  readonly timesOut?: boolean
}

export type Statement =
  | Call
  | { readonly kind: 'value'; readonly site: number; readonly name: string | undefined }
  | { readonly kind: 'loop'; readonly body: Statement[] }
  | {
      readonly kind: 'if'
      readonly test: Call
      readonly yes: Statement[]
      readonly no: Statement[]
    }
  | { readonly kind: 'try'; readonly call: Call; readonly handler: Statement[] }
  | { readonly kind: 'all'; readonly branches: Statement[][] }
  | {
      readonly kind: 'race'
      readonly site: number
      readonly calls: Call[]
      readonly aborts: boolean
    }
  | { readonly kind: 'edit'; readonly before: Statement[]; readonly after: Statement[] }

export interface Program {
  readonly edit: 'add' | 'remove' | 'rename' | 'reorder' | 'none'
  readonly isGuarded: boolean
  readonly body: Statement[]
}

/** A list of statements. Concurrent lists have different prefixes, because a name must not repeat while it is pending. */
interface Block {
  readonly statements: Statement[]
  readonly prefix: string
}

export const isCall = (statement: Statement): statement is Call => 'ms' in statement

export class Generator {
  readonly blocks: Block[] = []
  /** Few kinds and names, so that calls are easily mistaken for each other. */
  readonly isCrowded: boolean
  #state: number
  #sites = 0

  constructor(seed: number) {
    this.isCrowded = seed % 4 === 0
    this.#state = Math.imul(seed, 0x9e3779b1) >>> 0
  }

  below(limit: number): number {
    this.#state = (Math.imul(this.#state, 1_664_525) + 1_013_904_223) >>> 0
    return Math.floor((this.#state / 2 ** 32) * limit)
  }

  pick<Item>(...items: Item[]): Item {
    return items[this.below(items.length)] as Item
  }

  /** Every second name is one of two that repeat. */
  name(prefix: string): string {
    if (this.isCrowded) return prefix + this.pick('a', 'a', 'b')
    return prefix + this.pick('a', 'b', `n${++this.#sites}`, `n${++this.#sites}`)
  }

  call(name: string, given?: Call['kind']): Call {
    const rarer = this.isCrowded ? [] : (['child', 'signal', 'any'] as const)
    const kind = given ?? this.pick<Call['kind']>('step', 'step', 'step', 'sleep', ...rarer)
    const site = ++this.#sites
    // A step is stored after a second, and a wait of over 100 ms suspends the run.
    const ms = (kind === 'step' ? this.pick(20, 20, 20, 20, 1_300) : this.pick(40, 300, 300)) + site
    if (kind === 'sleep') return { kind, site, name, ms }
    if (kind === 'step' || kind === 'child')
      return { kind, site, name, ms, compensates: this.pick(true, true, false) }
    return { kind, site, name, ms, timesOut: this.pick(true, false, false) }
  }

  refusedStep(prefix: string): Call {
    return { ...this.call(this.name(prefix), 'step'), refuses: true }
  }

  block(prefix: string, depth: number, length: number): Statement[] {
    const statements = Array.from({ length }, () => this.statement(prefix, depth))
    this.blocks.push({ statements, prefix })
    return statements
  }

  statement(prefix: string, depth: number): Statement {
    const inner = (own = prefix) => this.block(own, depth - 1, this.pick(1, 1, 2))
    const compound = ['loop', 'if', 'try', 'all', 'all', 'race', 'race']
    const values = Array(this.isCrowded ? 3 : 1).fill('value')
    const kind = this.pick(...values, ...Array(6).fill('call'), ...(depth > 0 ? compound : []))
    const site = ++this.#sites
    switch (kind) {
      case 'value':
        return { kind, site, name: this.isCrowded ? undefined : this.pick(undefined, `v${site}`) }
      case 'loop':
        return { kind, body: inner() }
      case 'if':
        return { kind, test: this.call(this.name(prefix), 'step'), yes: inner(), no: inner() }
      case 'try':
        return { kind, call: this.refusedStep(prefix), handler: inner() }
      case 'all':
        return { kind, branches: [inner(`${prefix}l-`), inner(`${prefix}r-`)] }
      case 'race': {
        const calls = [this.call(`x${site}`), this.call(`y${site}`)]
        return { kind, site, calls, aborts: this.pick(true, false) }
      }
      default:
        return this.call(this.name(prefix))
    }
  }
}

export function programOf(seed: number): Program {
  const generator = new Generator(seed)
  const body = generator.isCrowded
    ? generator.block('', generator.pick(0, 0, 1), generator.pick(3, 4))
    : generator.block('', generator.pick(0, 1, 1, 1, 1, 2), generator.pick(2, 2, 3))
  // An uncaught refusal, so that the code is also switched while the run compensates.
  if (generator.below(6) === 0) body.push(generator.refusedStep(''))
  const edit = (['add', 'remove', 'rename', 'reorder', 'none'] as const)[(seed % 9) >> 1] ?? 'none'
  if (edit === 'none') return { edit, isGuarded: false, body }
  const removed = { add: 0, remove: 1, rename: 1, reorder: 2 }[edit]
  const places = generator.blocks.flatMap((block) =>
    block.statements.flatMap((statement, at) => {
      const fits = edit === 'rename' ? isCall(statement) : at + removed <= block.statements.length
      return fits ? [{ ...block, at }] : []
    }),
  )
  if (places.length === 0) return { edit: 'none', isGuarded: false, body }
  const isGuarded = generator.below(3) === 0
  // Every run has passed a guard that stands first.
  const later = places.filter(({ at }) => at > 0)
  const { statements, prefix, at } = generator.pick(...(isGuarded && later[0] ? later : places))
  const before = statements.slice(at, at + removed)
  const after = {
    add: () => [generator.statement(prefix, generator.pick(0, 0, 1))],
    remove: () => [],
    rename: () => [{ ...(before[0] as Call), name: generator.name(prefix) }],
    reorder: () => before.toReversed(),
  }[edit]()
  statements.splice(at, removed, { kind: 'edit', before, after })
  return { edit, isGuarded, body }
}

/** As short text. `step a@7` has the name "a" and the site 7. */
export function textOf(statements: readonly Statement[]): string {
  return statements.map(statementText).join('; ')
}

function statementText(one: Statement): string {
  switch (one.kind) {
    case 'value':
      return `uuid ${one.name ?? ''}@${one.site}`
    case 'loop':
      return `twice { ${textOf(one.body)} }`
    case 'if':
      return `if (${textOf([one.test])}) { ${textOf(one.yes)} } else { ${textOf(one.no)} }`
    case 'try':
      return `try { ${textOf([one.call])} } catch { ${textOf(one.handler)} }`
    case 'all':
      return `all(${one.branches.map(textOf).join(' | ')})`
    case 'race':
      return `race${one.aborts ? ' and abort' : ''}(${one.calls.map(statementText).join(' | ')})`
    case 'edit':
      return `EDIT[ ${textOf(one.before)} => ${textOf(one.after)} ]`
    default: {
      const flags = (['compensates', 'refuses', 'timesOut'] as const).filter((flag) => one[flag])
      return [`${one.kind} ${one.name}@${one.site}`, `${one.ms}ms`, ...flags].join(' ')
    }
  }
}
