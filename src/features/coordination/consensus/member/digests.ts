/**
 * Digests of what a replica has computed, by position in the log. Two replicas, or two runs of one, that have different
 * digests at one position have diverged.
 *
 * Results are digested after every entry. The state costs its size to digest, so a large one is digested less often.
 */

/** A stored and transmitted format. A digest that is absent matches every other. */
export interface Checkpoint {
  readonly applied: number
  /** The running digest of all results. Absent after a snapshot of release 0.4 or earlier, until an entry restarts it. */
  readonly results?: string | undefined
  readonly state?: string | undefined
}

export interface DigestSources {
  digest(text: string): string
  /** The state as text, or `undefined` while it has none, such as with a cycle. */
  stateText(): string | undefined
}

/** On average, an entry pays for this many characters of the state. */
const stateLengthPerEntry = 8_192
/** A failed attempt can cost as much as a digest, and does not tell the size. */
const intervalAfterFailure = 128
const historyMax = 4_096

export function differ(one: Checkpoint, other: Checkpoint | undefined): boolean {
  if (one.applied !== other?.applied) return false
  return (['results', 'state'] as const).some(
    (part) => one[part] !== undefined && other[part] !== undefined && one[part] !== other[part],
  )
}

export function findDifference(
  these: readonly Checkpoint[],
  those: readonly Checkpoint[],
): Checkpoint | undefined {
  return these.find((one) => those.some((other) => differ(one, other)))
}

/** The wording of a refusal or an error may change with a release or with Node. */
function essenceOf(result: string): string {
  return /^\["(refused|failed)"/.exec(result)?.[0] ?? result
}

export class Digests {
  results: string | undefined = ''
  private readonly sources: DigestSources
  private readonly history = new Map<number, Checkpoint>()
  private last: Checkpoint = { applied: 0 }
  private lastWithState: Checkpoint | undefined
  /** A power of two, so that members choose the same positions. */
  private stateInterval = 1

  constructor(sources: DigestSources) {
    this.sources = sources
  }

  /** Call it after each entry. @param needsState digests the state even if that is not due. */
  add(applied: number, results: readonly string[], needsState: boolean): Checkpoint {
    if (this.results !== undefined)
      this.results = this.sources.digest(`${this.results}\n${results.map(essenceOf).join('\n')}`)
    this.history.delete(applied - historyMax)
    return this.record(applied, needsState || applied % this.stateInterval === 0)
  }

  /** Call it after a snapshot has replaced the state. */
  reset(applied: number, results: string | undefined): void {
    this.results = results
    this.history.clear()
    this.lastWithState = undefined
    this.record(applied, true)
  }

  at(applied: number): Checkpoint | undefined {
    return this.history.get(applied)
  }

  /** The last checkpoint, after the last one that covers the state. */
  latest(): readonly Checkpoint[] {
    const { last, lastWithState } = this
    return lastWithState === undefined || lastWithState === last ? [last] : [lastWithState, last]
  }

  /** The last checkpoint, with the digest of the state. */
  complete(): Checkpoint {
    return this.last.state === undefined ? this.record(this.last.applied, true) : this.last
  }

  private record(applied: number, withState: boolean): Checkpoint {
    const text = withState ? this.sources.stateText() : undefined
    const state = text === undefined ? undefined : this.sources.digest(text)
    this.last = { applied, results: this.results, state }
    this.history.set(applied, this.last)
    if (withState) this.stateInterval = intervalAfterFailure
    if (text !== undefined) {
      this.lastWithState = this.last
      this.stateInterval = 2 ** Math.max(0, Math.ceil(Math.log2(text.length / stateLengthPerEntry)))
    }
    return this.last
  }
}
