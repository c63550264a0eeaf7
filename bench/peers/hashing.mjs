// Consistent hashing: which of N nodes owns this key. Instance: get(key) => node name.
// open({ nodes }) builds it. `balance` is the fullest node over the mean (1.00 is perfect), `moved`
// the share of keys that change owner when one node is added, over the ideal 1 / (N + 1).
// Holdfast's look-up is bound by its keyed hash (HalfSipHash), where the floors have FNV.
import HashRing from 'hashring'
import { hashRing } from 'holdfast/services'
import { bench, check, now, version } from './lib.mjs'

const KEYS = Array.from({ length: 100_000 }, (_, i) => `user:${i}`)
const names = (n) => Array.from({ length: n }, (_, i) => `10.0.${i >> 8}.${i & 255}:11211`)

// FNV-1a, then the finalizer of murmur3 (FNV alone leaves the high bits of short keys alike)
const hash = (key) => {
  let h = 0x811c9dc5
  for (let i = 0; i < key.length; i++) h = Math.imul(h ^ key.charCodeAt(i), 0x01000193)
  h = Math.imul(h ^ (h >>> 16), 0x85ebca6b)
  h = Math.imul(h ^ (h >>> 13), 0xc2b2ae35)
  return (h ^ (h >>> 16)) >>> 0
}

// Lamping & Veach: the 64-bit generator kept as two 32-bit halves
const jump = ({ nodes }) => {
  const n = nodes.length
  const get = (key) => {
    let lo = hash(key)
    let hi = lo ^ 0x9e3779b9
    let [bucket, next] = [-1, 0]
    while (next < n) {
      bucket = next
      // state = state * 2862933555777941757 + 1 (multiplier 0x27bb2ee6_87b0b0fd)
      const a = (lo & 0xffff) * 0x87b0b0fd
      const b = (lo >>> 16) * 0x87b0b0fd
      const low = a + (b % 0x10000) * 0x10000 + 1
      const carry = Math.floor(low / 0x100000000) + Math.floor(b / 0x10000)
      hi = (carry + Math.imul(hi, 0x87b0b0fd) + Math.imul(lo, 0x27bb2ee6)) >>> 0
      lo = low >>> 0
      next = Math.floor((bucket + 1) * (0x80000000 / ((hi >>> 1) + 1)))
    }
    return nodes[bucket]
  }
  return { get }
}

// A sorted ring of 160 points a node and a binary search: what hashring does, without md5 or cache
const ring = ({ nodes }) => {
  const points = []
  for (const node of nodes) for (let i = 0; i < 160; i++) points.push([hash(`${node}#${i}`), node])
  points.sort((a, b) => a[0] - b[0])
  const at = Uint32Array.from(points, ([point]) => point)
  const owner = points.map(([, node]) => node)
  const get = (key) => {
    const h = hash(key)
    let [low, high] = [0, at.length]
    while (low < high) {
      const mid = (low + high) >>> 1
      if (at[mid] < h) low = mid + 1
      else high = mid
    }
    return owner[low === at.length ? 0 : low]
  }
  return { get }
}

const rendezvous = ({ nodes }) => {
  const seeds = Uint32Array.from(nodes, hash)
  const get = (key) => {
    const h = hash(key)
    let [best, winner] = [-1, 0]
    for (let i = 0; i < seeds.length; i++) {
      let x = Math.imul(h ^ seeds[i], 0x85ebca6b)
      x = Math.imul(x ^ (x >>> 13), 0xc2b2ae35)
      x = (x ^ (x >>> 16)) >>> 0
      if (x > best) ((best = x), (winner = i))
    }
    return nodes[winner]
  }
  return { get }
}

const hashring = ({ nodes }) => new HashRing(nodes)
const hashringNoCache = ({ nodes }) => new HashRing(nodes, 'md5', { 'max cache size': 1 })

const lookups = (n, keys) => {
  const built = new Map()
  return async (_, ms, contestant) => {
    if (!built.has(contestant)) {
      const owners = (count) => {
        const instance = contestant.build({ nodes: names(count) })
        return { instance, owner: KEYS.map((key) => instance.get(key)) }
      }
      const [before, after] = [owners(n), owners(n + 1)]
      const load = new Map()
      for (const node of before.owner) load.set(node, (load.get(node) ?? 0) + 1)
      const moved = before.owner.filter((node, i) => node !== after.owner[i]).length
      check(
        [...load.keys()].every((node) => names(n).includes(node)),
        'an owner is a node',
      )
      const balance = (Math.max(...load.values()) * n) / KEYS.length
      built.set(contestant, {
        instance: before.instance,
        balance,
        moved: (moved / KEYS.length) * (n + 1),
      })
    }
    const { instance, balance, moved } = built.get(contestant)
    let [calls, found] = [0, 0]
    const start = now()
    while (now() - start < ms)
      for (let i = 0; i < 500; i++, calls++) found += instance.get(KEYS[calls % keys]) ? 1 : 0
    check(found === calls, 'every key has an owner')
    return { value: (calls / (now() - start)) * 1000, balance, moved }
  }
}

const contestant = (name, version, build, rest) => ({
  name,
  version,
  build,
  open: async () => ({}),
  ...rest,
})
const rate = { unit: 'lookups/s', better: 'higher' }
await bench({
  subject: 'hashing',
  seconds: 0.2,
  rounds: 5,
  contestants: [
    contestant('jump hash, plain JS', process.version, jump, { floor: true }),
    contestant('ring 160 + binary search in plain JS', process.version, ring, { floor: true }),
    contestant('rendezvous, plain JS', process.version, rendezvous, { floor: true }),
    contestant('holdfast hashRing', version('holdfast'), (nodes) => ({
      get: hashRing(nodes).pick,
    })),
    contestant('hashring (default, cache 5,000)', version('hashring'), hashring),
    contestant('hashring (cache 1)', version('hashring'), hashringNoCache),
  ],
  measures: [
    ...[10, 100, 999].map((n) => ({
      metric: `${n}-nodes-100k-keys`,
      ...rate,
      run: lookups(n, 100_000),
    })),
    { metric: '100-nodes-1k-hot-keys', ...rate, run: lookups(100, 1000) },
  ],
})
