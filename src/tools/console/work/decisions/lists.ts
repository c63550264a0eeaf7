/**
 * Lists of stored decisions by name, status and time. The status index and a scan suggest entries; each is read and checked
 * before it is listed, so a list never shows an old status.
 */
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import type { RecordStore } from '../../../../core/ports/record-store.ts'
import { decisionSpace } from '../../../../core/primitives/decision/conditional-write.ts'
import {
  type IndexBatch,
  indexSpace,
  secondKey,
  secondOf,
  secondOfKey,
  seriesOf,
} from '../../../../core/primitives/decision/status-index/format.ts'
import type { Decision } from '../../../../core/primitives/decision/types.ts'
import { trackOutage } from '../../../../core/runtime/lifecycle/outage.ts'
import type { WorkName, WorkQuery, WorkStatus } from '../types.ts'
import {
  comparePointers,
  type DecisionFamily,
  mergeSorted,
  type Pointer,
  parseCursor,
  parseKey,
} from './entries.ts'
import { Scan, tryParseDecision } from './scan.ts'

type StoredDecision = Decision<never, never>

export interface DecisionLists {
  /** In a large store only statuses that need an operator are counted. */
  names(statuses: readonly WorkStatus[]): Promise<readonly WorkName[]>
  list(
    name: string,
    query: WorkQuery,
  ): Promise<{
    readonly found: readonly StoredDecision[]
    readonly next?: string
    readonly isPartial?: true
  }>
  /** The decisions of every name that have this id. */
  find(id: string): Promise<readonly StoredDecision[]>
}

const namesMax = 1_000
const countedMax = 100
/** The limits of one request: concurrent reads, total reads and index entries examined. */
const budget = { together: 50, reads: 2_000, pointers: 50_000 }
const outdatedMax = 100_000

export function createDecisionLists(
  node: HoldfastNode,
  records: RecordStore,
  families: readonly DecisionFamily[],
): DecisionLists {
  const failures = trackOutage(node, { task: "the console's scan of transactions and webhooks" })
  const scans = families.map(
    (family) => new Scan({ runtime: node.runtime, records, family, outage: failures }),
  )
  const familyIndex = (key: string): number =>
    families.findIndex(({ prefix }) => key.startsWith(prefix))
  /** Entries whose decision has moved on or is gone. They never become valid again. */
  const outdated = new Set<string>()
  const advance = () => Promise.all(scans.map((scan) => scan.advance()))

  async function read(key: string): Promise<StoredDecision | undefined> {
    const record = await records.get(decisionSpace, key)
    return record && tryParseDecision(record)
  }

  /** Returns the decision if it still has the pointer's status and time. Otherwise it tells the scan where it belongs now. */
  async function readIfCurrent(
    { key, atMs }: Pointer,
    status: string,
  ): Promise<StoredDecision | undefined> {
    const decision = await read(key)
    const listing = decision && families[familyIndex(key)]?.listingOf(decision)
    if (listing?.status === status && Math.floor(listing.atMs) === atMs) return decision
    // A parked decision resumes under its old start time after a retry, so its entry can become valid again.
    if (decision?.status === 'open' && status === 'running') return undefined
    if (outdated.size >= outdatedMax) outdated.clear()
    outdated.add(`${status}/${atMs}/${key}`)
    if (listing !== undefined) scans[familyIndex(key)]?.add(key, listing)
    return undefined
  }

  /**
   * Merges the pointers of the index and the scans, newest first, and checks them in concurrent batches. A batch is never
   * larger than the room left in the page, so the cursor passes no decision that the page omits.
   */
  async function list(name: string, query: WorkQuery): ReturnType<DecisionLists['list']> {
    const { status, fromMs = 0, limit } = query
    let cursor = parseCursor(query)
    const pointers = mergeSorted([
      ...families.map(({ prefix }) => readIndex(records, `${prefix}${name}/`, status, cursor.atMs)),
      ...scans.map((scan) =>
        scan
          .pointers(name, status)
          .filter((item) => comparePointers(cursor, item) < 0)
          .values(),
      ),
    ])
    const found: StoredDecision[] = []
    let pending: Pointer[] = []
    let reads = 0
    let seen = 0
    async function check(): Promise<void> {
      const decisions = await Promise.all(pending.map((item) => readIfCurrent(item, status)))
      found.push(...decisions.filter((item) => item !== undefined))
      reads += pending.length
      pending = []
    }
    for await (const pointer of pointers) {
      if (pointer.atMs < fromMs) break
      // This also drops a pointer that several sources have.
      if (comparePointers(cursor, pointer) >= 0) continue
      seen += 1
      const isOverBudget = reads >= budget.reads || seen > budget.pointers
      if (found.length >= limit || isOverBudget) {
        await check()
        return { found, next: `${cursor.atMs}:${cursor.key}` }
      }
      cursor = pointer
      if (!outdated.has(`${status}/${pointer.atMs}/${pointer.key}`)) pending.push(pointer)
      if (pending.length >= Math.min(budget.together, limit - found.length)) await check()
    }
    await check()
    return { found }
  }

  async function describeName(name: string, statuses: readonly WorkStatus[]): Promise<WorkName> {
    const counts: Record<string, number> = {}
    // Until its first scan has ended, parked decisions that the index lacks are missing.
    let isPartial = scans.some((scan) => scan.progress() !== undefined)
    for (const { status, tone } of statuses) {
      const scanned = scans.map((scan) => scan.countOf(name, status))
      if (scanned.every((count) => count !== undefined))
        counts[status] = scanned.reduce((sum, count) => sum + count)
      else if (tone === 'bad') {
        const { found, next } = await list(name, { status, limit: countedMax })
        counts[status] = found.length
        isPartial ||= next !== undefined
      }
    }
    return { name, counts, isPartial, actions: [], facts: progressFacts(scans) }
  }

  const allNames = () => Promise.all(families.map(({ prefix }) => listNames(records, prefix)))

  return {
    async names(statuses) {
      const [names] = await Promise.all([allNames(), advance()])
      const all: WorkName[] = []
      for (const name of new Set(names.flat())) all.push(await describeName(name, statuses))
      return all
    },
    async list(name, query) {
      if (name.includes('/') || name.length > 100) return { found: [] }
      await Promise.all(
        scans.map((scan) => (query.isExhaustive ? scan.complete() : scan.advance())),
      )
      const isPartial = scans.some((scan) => scan.progress() !== undefined)
      return { ...(await list(name, query)), ...(isPartial && { isPartial }) }
    },
    async find(id) {
      if (id.length > 200) return []
      const keys = (await allNames()).flatMap((names, at) =>
        names.map((name) => `${families[at]?.prefix}${name}/${id}`),
      )
      return (await Promise.all(keys.map(read))).filter((item) => item !== undefined)
    },
  }
}

function progressFacts(scans: readonly Scan[]): WorkName['facts'] {
  const counts = scans.flatMap((scan) => scan.progress() ?? [])
  if (counts.length === 0) return undefined
  const count = counts.reduce((sum, item) => sum + item).toLocaleString('en')
  return [{ label: 'Scan for unindexed entries', text: `${count} records read so far` }]
}

/** Skip-scans the keys, with one read for each name. */
async function listNames(records: RecordStore, prefix: string): Promise<readonly string[]> {
  const names: string[] = []
  for (let after = prefix; names.length < namesMax;) {
    const [next] = await records.list(decisionSpace, { after, limit: 1 })
    if (!next?.key.startsWith(prefix)) break
    const { name } = parseKey(next.key)
    names.push(name)
    after = `${prefix}${name}0` // "0" follows "/", so this skips all ids of the name.
  }
  return names
}

/** The entries of the status index, in order, from the second of `toMs` backwards. */
async function* readIndex(
  records: RecordStore,
  kind: string,
  status: string,
  toMs: number,
): AsyncGenerator<Pointer> {
  const series = seriesOf(kind, status)
  let after = series + secondKey(secondOf(toMs))
  let second = -1
  let pointers: Pointer[] = []
  for (let limit = 8; ; limit = Math.min(256, 2 * limit)) {
    const page = await records.list(indexSpace, { after, limit })
    const matches = page.filter(({ key }) => key.startsWith(series))
    for (const { key, value } of matches) {
      // One second can have several records.
      if (secondOfKey(key, series) !== second) {
        yield* pointers.sort(comparePointers)
        second = secondOfKey(key, series)
        pointers = []
      }
      const { ids, ms } = JSON.parse(value) as IndexBatch
      for (const [at, id] of ids.entries())
        pointers.push({ key: kind + id, atMs: second * 1_000 + (ms[at] ?? 0) })
      after = key
    }
    if (matches.length < limit) return yield* pointers.sort(comparePointers)
  }
}
