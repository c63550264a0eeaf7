/**
 * Reads both sides and compares their counts and digests, name by name. A digest is a sum of hashes, so order does not matter.
 *
 * Items expire while they are read. So they are summed by the second of their expiry, and only the seconds that neither clock has
 * reached at the end are compared.
 */
import type { TransferItem } from '../ports/transfer/collection.ts'
import type { CollectionKind } from '../ports/transfer/transfer.ts'
import type { Stores } from './checks.ts'
import { collectionOf, isAdditionSpace, namesOf, pagesOf, type Store } from './store.ts'

export interface KindSummary {
  readonly kind: CollectionKind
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

/** Items that expire later share one sum, which bounds the memory. No name takes so long to read. */
const horizonMs = 86_400_000
/** Small enough that two digests add up without rounding. */
const modulus = 2 ** 48

export async function compareAll(
  { source, target, kinds }: Stores,
  compared: (kind: CollectionKind, name: string, count: number) => void,
): Promise<Comparison> {
  const summaries: KindSummary[] = []
  const latestMs = async (): Promise<number> =>
    Math.max(...(await Promise.all([source.nowMs(), target.nowMs()])))
  for (const kind of kinds) {
    const all = new Set([...(await namesOf(source, kind)), ...(await namesOf(target, kind))])
    const names = [...all].filter((name) => !isAdditionSpace(kind, name))
    const counts: Record<string, number> = {}
    for (const name of names) {
      const lastMs = (await latestMs()) + horizonMs
      const [ofSource, ofTarget] = await Promise.all([
        sumsOf(source, kind, name, lastMs, () => {}),
        sumsOf(target, kind, name, lastMs, (items) => {
          for (const { type } of items) counts[type] = (counts[type] ?? 0) + 1
          compared(kind, name, items.length)
        }),
      ])
      const endMs = await latestMs()
      const [one, other] = [totalAfter(ofSource, endMs), totalAfter(ofTarget, endMs)]
      if (one.count === other.count && one.digest === other.digest) continue
      const how =
        one.count === other.count ? 'with other contents' : `and the target ${other.count}`
      return {
        summaries,
        difference: `of ${kind} "${name}", the source has ${one.count} items ${how}`,
      }
    }
    summaries.push({ kind, names: names.length, counts })
  }
  return { summaries }
}

async function sumsOf(
  store: Store,
  kind: CollectionKind,
  name: string,
  lastMs: number,
  seen: (items: readonly TransferItem[]) => void,
): Promise<ReadonlyMap<number, Sum>> {
  const sums = new Map<number, Sum>()
  for await (const { items } of pagesOf((after) => collectionOf(store, kind).read(name, after))) {
    for (const { local: _, ...item } of items) {
      const secondMs = Math.floor(Math.min(item.expiresAtMs ?? lastMs, lastMs) / 1_000) * 1_000
      const sum = sums.get(secondMs) ?? { count: 0, digest: 0 }
      sums.set(secondMs, sum)
      add(sum, 1, hashOf(canonical(item)))
    }
    seen(items)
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
function canonical(value: unknown): string {
  if (typeof value === 'string') return `"${value.length}:${value}`
  if (typeof value !== 'object' || value === null) return `${value};`
  let text = '{'
  for (const key of Object.keys(value).sort()) {
    const field: unknown = Reflect.get(value, key)
    if (field !== undefined) text += canonical(key) + canonical(field)
  }
  return `${text}}`
}

/** 48 bits, from two multiplicative hashes with a final mix. It finds accidents; nobody chooses the data to collide. */
function hashOf(text: string): number {
  let [high, low] = [0x811c_9dc5, 0x2545_f491]
  for (let at = 0; at < text.length; at += 1) {
    const unit = text.charCodeAt(at)
    high = Math.imul(high ^ unit, 0x9e37_79b1)
    high ^= high >>> 15
    low = Math.imul(low ^ unit, 0x85eb_ca6b)
    low ^= low >>> 13
  }
  return (Math.imul(high, 0xc2b2_ae35) >>> 16) * 2 ** 32 + (Math.imul(low, 0x27d4_eb2f) >>> 0)
}
