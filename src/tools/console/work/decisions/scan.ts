/**
 * Scans all decisions to find those that the status index lacks. Release 0.2 wrote no index, a crash loses the latest entries,
 * and operator actions bypass it.
 *
 * A store that fits in one page is reread for each request, so its lists are exact. A larger one is scanned in the background,
 * at a 50% duty cycle, while requests keep arriving.
 */
import { isHoldfastError } from '../../../../core/errors/errors.ts'
import type { RecordStore, StoredRecord } from '../../../../core/ports/record-store.ts'
import { decisionSpace } from '../../../../core/primitives/decision/conditional-write.ts'
import { toDecision } from '../../../../core/primitives/decision/decision.ts'
import { decodeDocument } from '../../../../core/primitives/decision/decision-document.ts'
import type { Listing } from '../../../../core/primitives/decision/status-index/format.ts'
import type { Decision } from '../../../../core/primitives/decision/types.ts'
import type { Outage } from '../../../../core/runtime/lifecycle/outage.ts'
import type { Runtime } from '../../../../core/runtime/runtime.ts'
import { sleep } from '../../../../core/runtime/sleep.ts'
import { comparePointers, type DecisionFamily, type Pointer, parseKey } from './entries.ts'

export interface ScanOptions {
  readonly runtime: Runtime
  readonly records: RecordStore
  readonly family: DecisionFamily
  readonly outage: Outage
}

const pageSize = 1_000
/** The newest of each name and status are kept. */
const keptMax = 5_000
const idleMs = 60_000
/** The pause between scans of a large store, as a multiple of the last scan's duration. */
const pauseFactor = 20

type PointerIndex = Map<string, Pointer[]>

function addPointer(index: PointerIndex, key: string, { status, atMs }: Listing): void {
  const series = `${status}/${parseKey(key).name}`
  const pointers = index.get(series) ?? []
  pointers.push({ key, atMs: Math.floor(atMs) })
  // Trimming only at twice the limit keeps sorting rare.
  const isFull = pointers.length >= 2 * keptMax
  index.set(series, isFull ? pointers.sort(comparePointers).slice(0, keptMax) : pointers)
}

/** @returns `undefined` for a record that this release cannot read. Its own page says why. */
export function tryParseDecision({ key, value }: StoredRecord): Decision<never, never> | undefined {
  try {
    return toDecision(key, decodeDocument(key, value))
  } catch (error) {
    if (isHoldfastError(error)) return undefined
    throw error
  }
}

/** One reading of the store, from its first decision to its last. */
interface Pass {
  readonly index: PointerIndex
  /** The last key that was read. `undefined` before the first page. */
  after: string | undefined
  count: number
  /** Includes the pauses between pages. */
  spentMs: number
}

const newPass = (): Pass => ({ index: new Map(), after: undefined, count: 0, spentMs: 0 })

/**
 * The request that begins a pass reads its first page. If more follows, a background loop reads the rest. The loop ends when
 * no request has come for `idleMs`, and the next request continues the same pass.
 */
export class Scan {
  readonly #options: ScanOptions
  /** The result of the last complete pass. */
  #last: PointerIndex | undefined
  #pass = newPass()
  /** Whether the store fits in one page. */
  #isSmall = false
  #nextPassAtMs = 0
  #requestedAtMs = 0
  /** The read of a first page, which concurrent requests share. */
  #starting: Promise<void> | undefined
  /** The background loop. */
  #running: Promise<void> | undefined
  /** A caller waits for the first pass, so that one takes no pauses. */
  #isAwaited = false

  constructor(options: ScanOptions) {
    this.#options = options
  }

  /** Reads a small store completely. For a large one, it starts a background pass if one is due. */
  async advance(): Promise<void> {
    this.#requestedAtMs = this.#options.runtime.clock.monotonicMs()
    if (this.#running !== undefined || this.#requestedAtMs < this.#nextPassAtMs) return
    this.#starting ??= this.#begin().finally(() => {
      this.#starting = undefined
    })
    await this.#starting
  }

  /** Like `advance`, but waits until the store has been scanned once. */
  async complete(): Promise<void> {
    this.#isAwaited = true
    do {
      await this.advance()
      // The loop's own pauses would not keep a command's process alive.
      if (this.#last === undefined)
        await Promise.race([this.#running, sleep(this.#options.runtime.timers, 100)])
    } while (this.#last === undefined)
    this.#isAwaited = false
  }

  /** Returns the pointers, newest first. One that both passes have found appears twice. */
  pointers(name: string, status: string): readonly Pointer[] {
    return [this.#last, this.#pass.index]
      .flatMap((index) => index?.get(`${status}/${name}`) ?? [])
      .sort(comparePointers)
  }

  /** Returns a count only if the store fits in one page. */
  countOf(name: string, status: string): number | undefined {
    return this.#isSmall ? (this.#last?.get(`${status}/${name}`)?.length ?? 0) : undefined
  }

  /** Adds a decision that was found by other means. */
  add(key: string, listing: Listing): void {
    if (!this.#isSmall) addPointer(this.#last ?? this.#pass.index, key, listing)
  }

  /** How many decisions were read, until the first pass is complete. */
  progress(): number | undefined {
    return this.#last === undefined ? this.#pass.count : undefined
  }

  async #begin(): Promise<void> {
    if (this.#pass.after === undefined) {
      const hasMore = await this.#readPage()
      if (!hasMore) return
    }
    this.#running = this.#readRest()
    void this.#running
      .catch((error: unknown) => {
        if (!isHoldfastError(error) || error.code !== 'closed') this.#options.outage.failed(error)
      })
      .finally(() => {
        this.#running = undefined
      })
  }

  async #readRest(): Promise<void> {
    const { clock, timers } = this.#options.runtime
    while (clock.monotonicMs() < this.#requestedAtMs + idleMs) {
      const beganMs = clock.monotonicMs()
      const hasMore = await this.#readPage()
      this.#options.outage.recovered()
      const tookMs = clock.monotonicMs() - beganMs
      this.#pass.spentMs += 2 * tookMs
      if (!hasMore) return
      if (!this.#isAwaited) await sleep(timers, tookMs, { background: true })
    }
  }

  /** @returns whether more follows. Otherwise the pass has become the last complete one. */
  async #readPage(): Promise<boolean> {
    const { runtime, records, family } = this.#options
    const pass = this.#pass
    const after = pass.after ?? family.prefix
    const page = await records.list(decisionSpace, { after, limit: pageSize })
    const matches = page.filter(({ key }) => key.startsWith(family.prefix))
    for (const decision of matches.map(tryParseDecision))
      if (decision !== undefined) addPointer(pass.index, decision.key, family.listingOf(decision))
    pass.count += matches.length
    pass.after = matches[pageSize - 1]?.key
    this.#isSmall = pass.count < pageSize
    if (pass.after !== undefined) return true

    this.#nextPassAtMs = this.#isSmall
      ? 0
      : runtime.clock.monotonicMs() + pauseFactor * pass.spentMs
    this.#last = pass.index
    this.#pass = newPass()
    return false
  }
}
