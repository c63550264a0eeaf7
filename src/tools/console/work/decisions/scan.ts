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

export interface Scan {
  /** Reads a small store completely. For a large one, it starts a background scan if one is due. */
  advance(): Promise<void>
  /** Like `advance`, but waits until the store has been scanned once. */
  complete(): Promise<void>
  /** Returns the pointers, newest first. */
  pointers(name: string, status: string): readonly Pointer[]
  /** Returns a count only if the last scan fitted in one page. */
  countOf(name: string, status: string): number | undefined
  /** Adds a decision that was found by other means. */
  add(key: string, listing: Listing): void
  /** How many were read, until the first scan is complete. */
  progress(): number | undefined
}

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
  index.set(
    series,
    pointers.length < 2 * keptMax ? pointers : pointers.sort(comparePointers).slice(0, keptMax),
  )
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

export function createScan({ runtime, records, family, outage }: ScanOptions): Scan {
  const { clock, timers } = runtime
  const { prefix } = family
  let last: PointerIndex | undefined
  let building: PointerIndex = new Map()
  let after = prefix
  let count = 0
  let isSmall = false
  let spentMs = 0
  let nextScanAtMs = 0
  let requestedAtMs = 0
  let starting: Promise<void> | undefined
  /** A caller waits for the first scan, so that one takes no pauses. */
  let isAwaited = false
  let running: Promise<void> | undefined

  /** @returns whether more follows. */
  async function readPage(): Promise<boolean> {
    const page = await records.list(decisionSpace, { after, limit: pageSize })
    const matches = page.filter(({ key }) => key.startsWith(prefix))
    for (const decision of matches.map(tryParseDecision))
      if (decision !== undefined) addPointer(building, decision.key, family.listingOf(decision))
    count += matches.length
    isSmall = count < pageSize
    after = matches[pageSize - 1]?.key ?? prefix
    if (after !== prefix) return true
    nextScanAtMs = isSmall ? 0 : clock.monotonicMs() + pauseFactor * spentMs
    last = building
    building = new Map()
    count = 0
    spentMs = 0
    return false
  }

  async function run(): Promise<void> {
    for (let hasMore = true; hasMore && clock.monotonicMs() < requestedAtMs + idleMs; ) {
      const beganMs = clock.monotonicMs()
      hasMore = await readPage()
      outage.recovered()
      const tookMs = clock.monotonicMs() - beganMs
      spentMs += 2 * tookMs
      if (hasMore && !isAwaited) await sleep(timers, tookMs, { background: true })
    }
  }

  async function begin(): Promise<void> {
    if (after === prefix && !(await readPage())) return
    running = run()
    void running
      .catch((error: unknown) => {
        if (!isHoldfastError(error) || error.code !== 'closed') outage.failed(error)
      })
      .finally(() => {
        running = undefined
      })
  }

  async function advance(): Promise<void> {
    requestedAtMs = clock.monotonicMs()
    if (running !== undefined || requestedAtMs < nextScanAtMs) return
    starting ??= begin().finally(() => {
      starting = undefined
    })
    await starting
  }

  return {
    advance,
    async complete() {
      isAwaited = true
      do {
        await advance()
        // The scan's own pauses would not keep a command's process alive.
        if (last === undefined) await Promise.race([running, sleep(timers, 100)])
      } while (last === undefined)
      isAwaited = false
    },
    pointers: (name, status) =>
      [last, building]
        .flatMap((index) => index?.get(`${status}/${name}`) ?? [])
        .sort(comparePointers),
    countOf: (name, status) =>
      isSmall ? (last?.get(`${status}/${name}`)?.length ?? 0) : undefined,
    add(key, listing) {
      if (!isSmall) addPointer(last ?? building, key, listing)
    },
    progress: () => (last === undefined ? count : undefined),
  }
}
