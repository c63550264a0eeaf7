/**
 * One run of `erase`: decides whether an item holds a value, and keeps the counts of the report.
 */
import { errorMessage } from '../../core/errors/describe-error.ts'
import { isHoldfastError } from '../../core/errors/errors.ts'
import { isEncrypted } from '../../core/ports/data/encryption.ts'
import type { HoldfastNode } from '../../core/ports/node.ts'
import type { Keyring } from '../../core/primitives/encryption/keyring.ts'
import { createForeignValueCheck } from '../../node/encryption/rotation/foreign-values.ts'
import type { NodeKeyring } from '../../node/encryption/rotation/usage.ts'
import { Matcher, type Verdict } from './matching/matcher.ts'
import { contended, failed, keptId, notConfirmed, type Obstacle, unreadable } from './reasons.ts'
import type { ErasureFinding, ErasureReport } from './types.ts'

/** A text as it is stored, with the place to which its encryption is bound. */
export interface StoredText {
  readonly stored: string | undefined
  readonly place: readonly string[]
}

export interface Item {
  readonly feature: string
  readonly name: string
  /** Shown if the item remains. */
  readonly id?: string | undefined
}

/**
 * The result of one attempt to erase an item. `id-kept`: it is erased, but its id holds a value. `changed`: a concurrent write
 * came first, so the attempt is repeated.
 */
export type Attempt = 'erased' | 'id-kept' | 'changed' | Obstacle

interface Tally extends Omit<Item, 'id'> {
  found: number
  erased: number
  readonly remaining: Map<string, Obstacle & { count: number; readonly ids: string[] }>
}

const attemptsMax = 50
const shownIdsMax = 10

export class Erasure {
  readonly node: HoldfastNode
  readonly matcher: Matcher
  readonly isConfirmed: boolean
  /** For decrypting. It writes nothing. */
  readonly keys: Keyring
  readonly #signal: AbortSignal | undefined
  readonly #foreignCheck: ReturnType<typeof createForeignValueCheck>
  readonly #tallies = new Map<string, Tally>()
  readonly #unsearched: ErasureReport['unsearched'][number][] = []

  constructor(
    node: HoldfastNode,
    values: readonly string[],
    isConfirmed: boolean,
    signal: AbortSignal | undefined,
  ) {
    this.node = node
    this.matcher = new Matcher(values)
    this.isConfirmed = isConfirmed
    this.#signal = signal
    const keys = node.encryption as Keyring & Partial<NodeKeyring>
    this.keys = keys.untracked ?? keys
    this.#foreignCheck = createForeignValueCheck(node)
  }

  /** @returns `undefined` if its secret is missing, or it is damaged. */
  decrypt({ stored = '', place }: StoredText): string | undefined {
    if (!isEncrypted(stored)) return stored
    try {
      return this.keys.decrypt(stored, place)
    } catch {
      return undefined // reported as unreadable; the error names the key
    }
  }

  /** @param texts `undefined` stands for one that could not be decrypted. */
  search(texts: readonly (string | undefined)[]): Verdict {
    this.#throwIfStopped()
    let verdict: Verdict = 'absent'
    for (const text of texts) {
      const result = text === undefined ? 'unreadable' : this.matcher.search(text)
      if (result === 'found') return result
      if (result === 'unreadable') verdict = result
    }
    return verdict
  }

  /** Whether a value with this place belongs to a namespace such as `shop:eu`, which a scan of `shop` also meets. */
  async isForeign(place: readonly string[]): Promise<boolean> {
    return (await this.#foreignCheck({ place, stored: undefined })) === true
  }

  /**
   * Counts an item that was searched, and erases it if it holds a value and the run is confirmed.
   * @param treat finds what keeps the item, or returns the function that erases it. It must change nothing itself.
   */
  async handle(
    item: Item,
    verdict: Verdict,
    treat: Obstacle | (() => Promise<Obstacle | (() => Promise<Attempt>)>),
  ): Promise<void> {
    if (verdict === 'absent') return
    const tally = this.#tallyOf(item)
    if (verdict === 'unreadable') return this.#keep(tally, item, unreadable)
    tally.found += 1
    const result = typeof treat === 'function' ? await this.#attempt(treat) : treat
    if (typeof result === 'object') return this.#keep(tally, item, result)
    tally.erased += 1
    if (result === 'id-kept') this.#keep(tally, item, keptId)
  }

  /** Reports a failure, so that the other places are still searched. */
  async searchIn(what: string, search: () => Promise<void>): Promise<void> {
    try {
      this.#throwIfStopped()
      await search()
    } catch (error) {
      this.#throwIfStopped()
      const reason = this.matcher.mask(errorMessage(error))
      this.skip(what, reason, 'remove the cause, and erase again')
    }
  }

  skip(what: string, reason: string, remedy: string): void {
    this.#unsearched.push({ what, reason, remedy })
  }

  /** Whether an item of this name remains, or the place was not searched to its end. */
  mayHaveMissed(item: Item, place: string): boolean {
    const isIncomplete = this.#unsearched.some(({ what }) => what === place)
    return isIncomplete || this.#tallyOf(item).remaining.size > 0
  }

  result(): Pick<ErasureReport, 'isClean' | 'findings' | 'unsearched'> {
    const findings = [...this.#tallies.values()].map(
      (tally): ErasureFinding => ({
        ...tally,
        name: this.matcher.mask(tally.name),
        remaining: [...tally.remaining.values()],
      }),
    )
    const hasRemaining = findings.some(({ remaining }) => remaining.length > 0)
    const isClean = !hasRemaining && this.#unsearched.length === 0
    return { isClean, findings, unsearched: this.#unsearched }
  }

  async #attempt(
    treat: () => Promise<Obstacle | (() => Promise<Attempt>)>,
  ): Promise<Exclude<Attempt, 'changed'>> {
    try {
      for (let attempts = 0; attempts < attemptsMax; attempts += 1) {
        this.#throwIfStopped()
        const treatment = await treat()
        if (typeof treatment !== 'function') return treatment
        if (!this.isConfirmed) return notConfirmed
        const result = await treatment()
        if (result !== 'changed') return result
      }
      return contended
    } catch (error) {
      this.#throwIfStopped()
      return failed(isHoldfastError(error) ? error.code : 'internal')
    }
  }

  #throwIfStopped(): void {
    this.#signal?.throwIfAborted()
    this.node.signal.throwIfAborted()
  }

  #tallyOf({ feature, name }: Item): Tally {
    const key = `${feature}\n${name}`
    const tally = this.#tallies.get(key) ?? {
      feature,
      name,
      found: 0,
      erased: 0,
      remaining: new Map(),
    }
    this.#tallies.set(key, tally)
    return tally
  }

  #keep({ remaining }: Tally, { id }: Item, obstacle: Obstacle): void {
    const group = remaining.get(obstacle.remedy) ?? { ...obstacle, count: 0, ids: [] }
    remaining.set(obstacle.remedy, group)
    group.count += 1
    const needsOperator = obstacle.reason === 'unfinished' || obstacle.reason === 'failed'
    if (!needsOperator || id === undefined || group.ids.length === shownIdsMax) return
    if (!this.matcher.reveals(id)) group.ids.push(id)
  }
}
