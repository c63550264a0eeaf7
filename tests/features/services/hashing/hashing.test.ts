import { describe, expect, it } from 'vitest'
import { halfSipHash, textHash } from '../../../../src/features/services/hashing/half-sip-hash.ts'
import type {
  HashNodes,
  HashPlacement,
} from '../../../../src/features/services/hashing/hash-nodes.ts'
import { hashRing } from '../../../../src/features/services/hashing/hash-ring.ts'
import { jumpBucket, jumpHash } from '../../../../src/features/services/hashing/jump-hash.ts'
import { maglev, maglevTable } from '../../../../src/features/services/hashing/maglev.ts'
import { rendezvous } from '../../../../src/features/services/hashing/rendezvous.ts'

/**
 * `vectors_hsip64` of the authors' reference code (veorq/SipHash, vectors.h): the bytes 0, 1, … of each length from 0 to 63,
 * under the key 0, 1, … 7.
 */
const halfSipVectors = `
  218d1f59b9b83cc8 be552412f8387315 064f39ef7c50eb57 ce0f1a45f7060679 d5e78a175be52ea1
  cb9d7c3f2f3db580 ce3e91358aa2bc25 ff202728b07bc684 edfee820bce4858c 5b51cccc13888307
  95b0469f06a6f2ee ae26333994ddcd48 7bc71f9faef5c799 5a2352d75a0c3744 3bb1a870eae8e658
  217d0bcb4e81c902 7336aad25f7bf3b5 37adc0641c4c4f6a c9b2db2b9a3e42f9 f910e48020ab363c
  1bf52b0a6feea7db 00741dc269e8b3ef e20103fa1ba776ef 4c2210e54b681d73 70741045ae3fa6f1
  0c86403739714038 0d899ed8112923f0 226bf5fab81ee1b8 2d925ffb1e0016b5 361958d52cee10f1
  291aaf864898179d 863c7f155c34117c 28709d46d811626c 248477681d28f89c 8324e4d7528f9830
  f9efd4e13aea6bd8 86d67a40ec4276dc 3f6292eccca97e35 cbd92ee724d42109 368df6808d403d79
  5b38c81c67c8ae4c 95ab7189d439acb3 a91a52c025327024 5b0087c69528acea 1e30f3ad27dcb15a
  697f5c9a90324ed4 495c0f995557dc38 9427202a3c29f94d a9eaa8c04ba93e3e eea4c1737d011218
  912d568fd8f65a49 56919596b0ff5c97 02445a7998f550e1 86ec466ce71d1fb2 359569e7d289e3bc
  871b05ca62bb7c96 a1a492f942f15f1d 12ec267ff6095b6e 5d1b5ea1b231d89d d8cfb4453f92ee54
  d6762890bf26e460 313563a4b7ed5cf3 f90b3ab572d46693 2ea63c71bf326087`

const bytesOf = ({ high, low }: { high: number; low: number }): string =>
  [low, high]
    .flatMap((word) => [0, 8, 16, 24].map((shift) => (word >>> shift) & 255))
    .map((byte) => byte.toString(16).padStart(2, '0'))
    .join('')

const keys = Array.from({ length: 20_000 }, (_, index) => `key-${index}`)
const names = (count: number): string[] =>
  Array.from({ length: count }, (_, index) => `cache-${index + 1}`)

const algorithms: Readonly<Record<string, (options: HashNodes) => HashPlacement>> = {
  hashRing,
  'hashRing, bounded': (options) => hashRing({ ...options, loadMax: 1.25 }),
  rendezvous,
  maglev,
  jumpHash,
}

function loads(placement: HashPlacement): ReadonlyMap<string, number> {
  const counts = new Map<string, number>()
  for (const key of keys) {
    const owner = placement.pick(key)
    counts.set(owner, (counts.get(owner) ?? 0) + 1)
  }
  return counts
}

/** The share of keys that another placement puts elsewhere, and of these how many go to `newcomer`. */
function moved(before: HashPlacement, after: HashPlacement, newcomer: string) {
  const gone = keys.filter((key) => before.pick(key) !== after.pick(key))
  const there = gone.filter((key) => after.pick(key) === newcomer).length
  return { share: gone.length / keys.length, toNewcomer: there / gone.length }
}

describe('hash functions', () => {
  it('HalfSipHash-2-4 gives what the reference code gives', () => {
    const vectors = halfSipVectors.trim().split(/\s+/)
    const bytes = Uint8Array.from({ length: 64 }, (_, index) => index)
    const key = { high: 0x07060504, low: 0x03020100 }
    const own = vectors.map((_, length) => bytesOf(halfSipHash(bytes, length, key)))
    expect(own).toEqual(vectors)
  })

  it('text is hashed as its UTF-8, however long', () => {
    const hash = textHash()
    for (const text of ['', 'a', 'äöü€😀', 'x'.repeat(512), 'x'.repeat(513), '€'.repeat(3_000)]) {
      const bytes = new TextEncoder().encode(text)
      const key = { high: 0x74736166, low: 0x646c6f68 }
      expect(hash(text)).toEqual(halfSipHash(bytes, bytes.length, key))
    }
  })

  it('jump hash gives what the reference code gives', () => {
    const split = (key: bigint) => ({
      high: Number(key >> 32n),
      low: Number(key & 0xffffffffn),
    })
    // From dgryski/go-jump, jump_test.go: made with the C++ of the paper.
    const byCount: [bigint, number[]][] = [
      [0n, [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0]],
      [1n, [0, 0, 0, 0, 0, 0, 6, 6, 6, 6, 6, 6, 6, 6, 6, 6, 6, 17, 17]],
      [0xdeadbeefn, [0, 1, 2, 3, 3, 5, 5, 5, 5, 5, 5, 5, 5, 5, 5, 5, 16, 16, 16]],
      [0x0ddc0ffeebadf00dn, [0, 1, 2, 2, 2, 2, 2, 2, 2, 2, 2, 2, 2, 2, 2, 15, 15, 15, 15]],
    ]
    for (const [key, expected] of byCount) {
      expect(expected.map((_, index) => jumpBucket(split(key), index + 1))).toEqual(expected)
    }
    // From Guava's HashingTest.
    const golden = [0, 55, 62, 8, 45, 59, 86, 97, 82, 59, 73, 37, 17, 56, 86, 21, 90, 37, 38, 83]
    expect(golden.map((_, key) => jumpBucket(split(BigInt(key)), 100))).toEqual(golden)
    expect(jumpBucket(split(10863919174838991n), 11)).toBe(6)
    expect(jumpBucket(split(2016238256797177309n), 11)).toBe(3)
    expect(jumpBucket(split(2202n), 100_001)).toBe(15_018)
  })

  it('the Maglev table is that of the paper, with three nodes and without the second', () => {
    const first = { offset: 3, skip: 4, weight: 1 }
    const second = { offset: 0, skip: 2, weight: 1 }
    const third = { offset: 3, skip: 1, weight: 1 }
    expect([...maglevTable([first, second, third], 7)]).toEqual([1, 0, 1, 0, 2, 2, 0])
    expect([...maglevTable([first, third], 7)]).toEqual([0, 0, 0, 0, 1, 1, 1])
  })
})

describe.each(Object.entries(algorithms))('%s', (name, place) => {
  const limit = { hashRing: 1.3, 'hashRing, bounded': 1.35, maglev: 1.1 }[name] ?? 1.1

  it('CH-3: keys are spread evenly', () => {
    const counts = [...loads(place({ nodes: names(10) })).values()]
    expect(counts).toHaveLength(10)
    expect(Math.max(...counts) / (keys.length / 10)).toBeLessThan(limit)
    expect(Math.min(...counts) / (keys.length / 10)).toBeGreaterThan(0.7)
  })

  it('CH-2: the eleventh node takes its share, and little else moves', () => {
    const [before, after] = [place({ nodes: names(10) }), place({ nodes: names(11) })]
    const { share, toNewcomer } = moved(before, after, 'cache-11')
    const disturbance = { 'hashRing, bounded': 2.2, maglev: 1.6 }[name] ?? 1.2
    expect(share * 11).toBeLessThan(disturbance)
    expect(share * 11).toBeGreaterThan(0.7)
    if (disturbance < 1.5) expect(toNewcomer).toBe(1)
  })

  it('CH-5: a node of twice the weight gets twice the keys', () => {
    const counts = loads(place({ nodes: { a: 1, b: 2, c: 1, d: 4 } }))
    const of = (node: string): number => (counts.get(node) ?? 0) / (keys.length / 8)
    for (const [node, weight] of [
      ['a', 1],
      ['b', 2],
      ['c', 1],
      ['d', 4],
    ] as const) {
      expect(of(node) / weight, node).toBeGreaterThan(0.75)
      expect(of(node) / weight, node).toBeLessThan(1.3)
    }
  })

  it('the owner is first in line, and everybody stands there once', () => {
    const placement = place({ nodes: names(5) })
    for (const key of keys.slice(0, 500)) {
      const line = placement.pickAll(key, 9)
      expect(line[0]).toBe(placement.pick(key))
      expect(line.toSorted()).toEqual(names(5))
      expect(placement.pickAll(key, 2)).toEqual(line.slice(0, 2))
    }
  })

  it('CH-8: another seed places keys differently, so that keys chosen for one node are spread', () => {
    const plain = place({ nodes: names(4) })
    const aimed = keys.filter((key) => plain.pick(key) === 'cache-1')
    const secret = place({ nodes: names(4), seed: 'only we know' })
    const hit = aimed.filter((key) => secret.pick(key) === 'cache-1').length
    expect(hit / aimed.length).toBeLessThan(0.35)
  })

  it('wrong options say what was expected', () => {
    for (const nodes of [
      [],
      ['a', 'a'],
      [''],
      { a: 0 },
      { a: 101 },
      { a: Number.NaN },
      'a',
      null,
    ]) {
      expect(() => place({ nodes: nodes as string[] })).toThrow(/expected/)
    }
    expect(() => place({ nodes: ['a'] }).pick('')).toThrow('key is ""')
    expect(() => place({ nodes: ['a'] }).pickAll('a', 0)).toThrow('count is 0')
  })
})

it('CH-1: placements are fixed for ever, whatever the order of the list', () => {
  const some = ['a', 'b', 'order-7', 'äöü', 'x'.repeat(2_000)]
  const placed = Object.entries(algorithms).map(([name, place]) => {
    const placement = place({ nodes: names(20) })
    if (name !== 'jumpHash') {
      const backwards = place({ nodes: names(20).reverse() })
      for (const key of keys.slice(0, 300)) expect(backwards.pick(key)).toBe(placement.pick(key))
    }
    return `${name}: ${some.map((key) => placement.pick(key).slice(6)).join(' ')}`
  })
  expect(placed).toMatchInlineSnapshot(`
    [
      "hashRing: 10 18 14 13 2",
      "hashRing, bounded: 10 18 14 18 2",
      "rendezvous: 7 6 6 14 8",
      "maglev: 4 6 8 18 9",
      "jumpHash: 9 3 2 14 13",
    ]
  `)
})

it('CH-4: with a bound no node gets more than that', () => {
  for (const loadMax of [1.05, 1.25, 2]) {
    const counts = loads(hashRing({ nodes: names(50), loadMax }))
    // Slots are whole, and 20,000 keys fall on them by chance.
    expect(Math.max(...counts.values()) / (keys.length / 50)).toBeLessThan(loadMax + 0.17)
  }
})
