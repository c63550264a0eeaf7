/**
 * A Merkle tree over entries, with which two replicas find their differences without sending what they share.
 * The hash of a key picks its leaf. The hash of a node is the sum of the 48-bit hashes of the entries below it, so a
 * write changes five numbers. The hashes are a wire format. They guard against chance, not against an attacker.
 */
import type { Entry } from './entry.ts'

/** The child to take at each level, from the root. */
export type Path = readonly number[]
export const branches = 16
export const depth = 4
const modulus = 2 ** 48

export class HashTree {
  hash = 0
  count = 0
  private children: (HashTree | undefined)[] | undefined
  private entries: Entry[] | undefined

  /** @param before The same object that the tree holds for this key. */
  replace(key: string, before: Entry | undefined, after: Entry | undefined): void {
    const difference = entryHash(after) - entryHash(before)
    const added = Number(after !== undefined) - Number(before !== undefined)
    let digits = mixText(1, key)
    let node: HashTree = this
    for (let level = 0; ; level++, digits >>>= 4) {
      const sum = node.hash + difference
      node.hash = sum - Math.floor(sum / modulus) * modulus
      node.count += added
      if (level === depth) break
      node.children ??= new Array(branches)
      node = node.children[digits & 15] ??= new HashTree()
    }
    const kept = node.entries?.filter((entry) => entry !== before) ?? []
    // `concat` allocates no spare room, which would be most of a leaf.
    node.entries = after === undefined ? kept : kept.concat([after])
  }

  at(path: Path): HashTree | undefined {
    return path.reduce<HashTree | undefined>((node, digit) => node?.children?.[digit], this)
  }

  childHashes(): number[] {
    return Array.from({ length: branches }, (_, digit) => this.children?.[digit]?.hash ?? 0)
  }

  /** Visits the entries below this node until `visit` returns `false`. */
  every(visit: (entry: Entry) => boolean): boolean {
    return (
      this.entries?.every(visit) ?? this.children?.every((child) => child?.every(visit)) ?? true
    )
  }
}

function entryHash(entry: Entry | undefined): number {
  return entry === undefined
    ? 0
    : (mixEntry(2, entry) >>> 16) * 2 ** 32 + (mixEntry(3, entry) >>> 0)
}

function mixEntry(seed: number, [key, cells]: Entry): number {
  let hash = mixText(mix(seed, 0), key)
  for (const [tag, version, value] of cells) {
    hash = mixNumber(mixText(hash, tag), version)
    hash = typeof value === 'string' ? mixText(hash, value) : mixNumber(~hash, value)
  }
  return hash
}

function mixText(seed: number, text: string): number {
  let hash = seed
  for (let index = 0; index < text.length; index++) hash = mix(hash, text.charCodeAt(index))
  return mix(mix(hash, text.length), -1)
}

function mixNumber(seed: number, value: number): number {
  return mix(mix(mix(seed, value >>> 0), Math.floor(value / 2 ** 32)), -1)
}

function mix(hash: number, word: number): number {
  const product = Math.imul(hash ^ word, 0x9e3779b1)
  return product ^ (product >>> 15)
}
