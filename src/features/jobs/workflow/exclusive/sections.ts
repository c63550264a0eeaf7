/**
 * The calls of `flow.exclusive` in one replay. An async context tells a nested call, which enters, from one in a parallel
 * branch, which waits.
 */
import { AsyncLocalStorage } from 'node:async_hooks'
import { InvalidArgumentError, isRefusal } from '../../../../core/errors/errors.ts'
import type { Matcher } from '../replay/matcher.ts'

export interface SectionTerms {
  readonly key: string
  readonly permits: number
  readonly waitMs: number | undefined
}

const context = new AsyncLocalStorage<Section>()

export class Section {
  readonly callKey: string
  readonly terms: SectionTerms
  readonly isCleanup: boolean
  /** The section in whose function this one was called. */
  readonly outer: Section | undefined
  readonly owner: Sections
  state: 'waiting' | 'open' | 'returned' | 'threw' = 'waiting'
  /** The turn in which its function ended. */
  endTurn: number = Number.POSITIVE_INFINITY
  /** Its function has made a call with a compensation. */
  hasUndo = false
  /** Its function has called `flow.onCancel`. */
  hasCancelHandler = false
  /** Its own function, and those of nested calls for the same key, that have not ended. */
  functions = 0

  constructor(owner: Sections, callKey: string, terms: SectionTerms, isCleanup: boolean) {
    this.owner = owner
    this.callKey = callKey
    this.terms = terms
    this.isCleanup = isCleanup
    this.outer = owner.current
  }
}

/** The section and those around it, innermost first. */
export function* withOuter(section: Section | undefined): Iterable<Section> {
  for (let one = section; one !== undefined; one = one.outer) yield one
}

export class Sections {
  readonly byCall: Map<string, Section> = new Map()
  /** Those that are waiting or open. */
  readonly active: Set<Section> = new Set()
  readonly #matcher: Matcher

  constructor(matcher: Matcher) {
    this.#matcher = matcher
  }

  /** The innermost section around the running code. A step can pass its context on to another run, and `onCancel` to its handler. */
  get current(): Section | undefined {
    const section = this.byCall.size === 0 ? undefined : context.getStore()
    const isOwn = section?.owner === this && section.isCleanup === this.#matcher.isCleanup
    return isOwn ? section : undefined
  }

  /** @throws {InvalidArgumentError} the enclosing call admits another number of runs. */
  findEnclosing({ key, permits }: SectionTerms): Section | undefined {
    for (const section of withOuter(this.current)) {
      if (section.state !== 'open' || section.terms.key !== key) continue
      if (section.terms.permits === permits) return section
      throw new InvalidArgumentError(
        `permits of exclusive "${key}" is ${permits}; expected ${section.terms.permits}, as in the enclosing call for that key`,
      )
    }
    return undefined
  }

  add(callKey: string, terms: SectionTerms): Section {
    const section = new Section(this, callKey, terms, this.#matcher.isCleanup)
    this.byCall.set(callKey, section)
    this.active.add(section)
    return section
  }

  /** Runs `work` once the key is granted. */
  async enter(section: Section, granted: Promise<unknown>, work: () => unknown): Promise<unknown> {
    try {
      await granted
    } catch (error) {
      this.#end(section, 'returned')
      throw error
    }
    section.state = 'open'
    return this.runIn(section, () => context.run(section, work))
  }

  /** The section ends with the last of its functions. */
  async runIn(section: Section, work: () => unknown): Promise<unknown> {
    let hasFailed = true
    section.functions += 1
    try {
      const result = await work()
      hasFailed = isRefusal(result)
      return result
    } finally {
      section.functions -= 1
      if (section.functions === 0) this.#end(section, hasFailed ? 'threw' : 'returned')
    }
  }

  #end(section: Section, state: 'returned' | 'threw'): void {
    section.state = state
    section.endTurn = this.#matcher.turn
    this.active.delete(section)
  }
}
