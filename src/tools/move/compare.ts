/**
 * Reads both sides and compares their counts and digests, name by name. A digest is a sum of hashes, so order does not matter.
 *
 * Items expire while they are read. So they are summed by the second of their expiry, and only the seconds that neither clock has
 * reached at the end are compared.
 */
import type { TransferItem } from '../../core/ports/transfer/collection.ts'
import type { CollectionKind } from '../../core/ports/transfer/transfer.ts'
import type { Stores } from './checks.ts'
import { getCollection, isAdditionSpace, listNames, readPages, type Store } from './store.ts'

export interface KindSummary {
  readonly kind: CollectionKind | 'rates' | 'events' | 'audit' | 'search'
  readonly names: number
  /** By the type of item. */
  readonly counts: Readonly<Record<string, number>>
}

export interface Comparison {
  readonly summaries: readonly KindSummary[]
  /** The first difference, if the sides differ. */
  readonly difference?: string | undefined
}

interface Sum {
  count: number
  digest: number
}

/** Items that expire later than this share one sum, which bounds the memory. No name takes this long to read. */
const horizonMs = 86_400_000
/** Small enough that two digests add up without rounding. */
const modulus = 2 ** 48

export async function compareAll(
  { source, target, kinds }: Stores,
  onCompared: (kind: CollectionKind, name: string, count: number) => void,
): Promise<Comparison> {
  const summaries: KindSummary[] = []
  const latestMs = async (): Promise<number> =>
    Math.max(...(await Promise.all([source.nowMs(), target.nowMs()])))
  for (const kind of kinds) {
    const all = new Set([...(await listNames(source, kind)), ...(await listNames(target, kind))])
    const names = [...all].filter((name) => !isAdditionSpace(kind, name))
    const counts: Record<string, number> = {}
    for (const name of names) {
      const lastMs = (await latestMs()) + horizonMs
      const [sourceSums, targetSums] = await Promise.all([
        readSums(source, kind, name, lastMs, () => {}),
        readSums(target, kind, name, lastMs, (items) => {
          for (const { type } of items) counts[type] = (counts[type] ?? 0) + 1
          onCompared(kind, name, items.length)
        }),
      ])
      const endMs = await latestMs()
      const expected = totalAfter(sourceSums, endMs)
      const actual = totalAfter(targetSums, endMs)
      if (expected.count === actual.count && expected.digest === actual.digest) continue
      const detail =
        expected.count === actual.count ? 'with other contents' : `and the target ${actual.count}`
      return {
        summaries,
        difference: `of ${kind} "${name}", the source has ${expected.count} items ${detail}`,
      }
    }
    summaries.push({ kind, names: names.length, counts })
  }
  return { summaries }
}

async function readSums(
  store: Store,
  kind: CollectionKind,
  name: string,
  lastMs: number,
  onPage: (items: readonly TransferItem[]) => void,
): Promise<ReadonlyMap<number, Sum>> {
  const sums = new Map<number, Sum>()
  for await (const { items } of readPages((after) =>
    getCollection(store, kind).read(name, after),
  )) {
    for (const { local: _, ...item } of items) {
      const secondMs = Math.floor(Math.min(item.expiresAtMs ?? lastMs, lastMs) / 1_000) * 1_000
      const sum = sums.get(secondMs) ?? { count: 0, digest: 0 }
      sums.set(secondMs, sum)
      add(sum, 1, hashText(canonicalText(item)))
    }
    onPage(items)
  }
  return sums
}

function add(sum: Sum, count: number, digest: number): void {
  sum.count += count
  sum.digest = (sum.digest + digest) % modulus
}

function totalAfter(sums: ReadonlyMap<number, Sum>, endMs: number): Sum {
  const total = { count: 0, digest: 0 }
  for (const [secondMs, { count, digest }] of sums) if (secondMs > endMs) add(total, count, digest)
  return total
}

/** The same text for equal JSON, whatever the order of its keys. */
function canonicalText(value: unknown): string {
  if (typeof value === 'string') return `"${value.length}:${value}`
  if (typeof value !== 'object' || value === null) return `${value};`
  let text = '{'
  for (const key of Object.keys(value).sort()) {
    const field: unknown = Reflect.get(value, key)
    if (field !== undefined) text += canonicalText(key) + canonicalText(field)
  }
  return `${text}}`
}

/** Returns 48 bits from two multiplicative hashes with a final mix. It detects accidental differences, not crafted collisions. */
function hashText(text: string): number {
  let high = 0x811c_9dc5
  let low = 0x2545_f491
  for (let at = 0; at < text.length; at += 1) {
    const unit = text.charCodeAt(at)
    high = Math.imul(high ^ unit, 0x9e37_79b1)
    high ^= high >>> 15
    low = Math.imul(low ^ unit, 0x85eb_ca6b)
    low ^= low >>> 13
  }
  return (Math.imul(high, 0xc2b2_ae35) >>> 16) * 2 ** 32 + (Math.imul(low, 0x27d4_eb2f) >>> 0)
}
