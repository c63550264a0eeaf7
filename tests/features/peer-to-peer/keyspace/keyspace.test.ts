import { expect, it } from 'vitest'
import { cache, keyspace, lru, replicated, sessions } from '../../../../src/api/data.ts'
import { sleep } from '../../../../src/api/runtime.ts'
import { UnavailableError } from '../../../../src/core/errors/errors.ts'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import type { SqlEngine } from '../../../../src/core/runtime/sql.ts'
import type { HoldfastOptions } from '../../../../src/node/index.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

const members = ['a', 'b', 'c']
const three = { members, copies: 3, folder: '/data' }
const causal = { ...three, consistency: 'causal', timeoutMs: 1_000 } as const
const alone = { ...causal, members: ['a'], copies: 1 }
const merge = (one: number[], other: number[]) => [...new Set([...one, ...other])].sort()
const code = (work: Promise<unknown>) =>
  work.then(
    () => 'ok',
    (error) => error.code,
  )

type Named = (
  process: string,
  options?: Partial<HoldfastOptions>,
  wrap?: (sql: SqlEngine) => SqlEngine,
) => HoldfastNode

function withProcesses(body: (named: Named, pass: (ms: number) => Promise<void>) => Promise<void>) {
  return withNode(async ({ node: { runtime }, another }) => {
    const nodes: HoldfastNode[] = []
    const named: Named = (process, options, wrap = (sql) => sql) => {
      const identity = { ...runtime.identity, process, incarnation: runtime.random.id('test') }
      const node = another({
        runtime: { ...runtime, identity, sql: wrap(runtime.sql) },
        ...options,
      })
      nodes.push(node)
      return node
    }
    await body(named, (ms) => sleep(runtime.timers, ms))
    await Promise.all(nodes.map((node) => node.stop()))
  })
}

async function started<Feature>(node: HoldfastNode, define: (node: HoldfastNode) => Feature) {
  const feature = define(node)
  await node.start()
  return { ...feature, node }
}

const trio = <Feature>(named: Named, define: (node: HoldfastNode) => Feature) =>
  Promise.all([
    started(named('a'), define),
    started(named('b'), define),
    started(named('c'), define),
  ])

it(
  'VC-3: parallel updates all survive, and a position carries a session to another process',
  withProcesses(async (named, pass) => {
    const define = (node: HoldfastNode) => keyspace(node, 'carts', { ...causal, merge })
    const [a, b, c] = await trio(named, define)
    await Promise.all(
      [a, a, b, c].map((one, item) => one.update('\0', (all = []) => [...all, item])),
    )
    await pass(1_000)
    await Promise.all([b.node.stop(), c.node.stop()])
    // The registry lists one member now, and that makes no majority.
    expect(await code(a.set('\0', [], { consistency: 'linearizable' }))).toBe('unavailable')
    await a.delete('\0')
    await a.node.stop()
    expect(await code(a.get('\0'))).toBe('closed')

    const behind = await started(named('b'), define)
    const atLeast = a.position()
    expect(await behind.get('\0')).toEqual([0, 1, 2, 3])
    expect(await code(behind.get('\0', { atLeast }))).toBe('unavailable')
    const impatient = new AbortController()
    const waiting = behind.set('\0', [9], { atLeast, signal: impatient.signal })
    void pass(10).then(() => impatient.abort())
    expect(await code(waiting)).toBe('cancelled')
    await started(named('a'), define)
    expect(await behind.get('\0', { atLeast })).toBeUndefined()
  }),
)

it(
  'quorum.write refuses where too few copies are left, and other definitions do not count',
  withProcesses(async (named) => {
    const options = { ...causal, quorum: { read: 1, write: 3 } }
    const [a, , c] = await trio(named, (node) => keyspace(node, 'k', options))
    await a.set('x', 1)
    await c.node.stop()
    const other = { ...options, members: [...members, 'd'] }
    expect(await code(keyspace(named('c'), 'k', other).get('x'))).toBe('configuration')
    const stranger = keyspace(named('c'), 'k', { ...other, folder: '/new' })
    await expect(stranger.get('x')).rejects.toThrow('waiting to synchronize with a, b')
    expect(await code(a.set('x', 2))).toBe('unavailable')
    expect(await a.get('x')).toBe(1)
  }),
)

it(
  'quorum and merge are those of the caller, whatever the members have',
  withProcesses(async (named) => {
    const [, , c] = await trio(named, (node) => keyspace(node, 'k', causal))
    const merging = keyspace(named('merging'), 'k', { ...causal, merge })
    await merging.set('x', [0])
    await Promise.all([1, 2].map((item) => merging.update('x', (all = []) => [...all, item])))
    expect(await merging.get('x')).toEqual([0, 1, 2])
    await c.node.stop()
    const careful = keyspace(named('careful'), 'k', { ...causal, quorum: { read: 1, write: 3 } })
    expect(await code(careful.set('y', 1))).toBe('unavailable')
  }),
)

it(
  'a member that stops passes on its last writes, so no session waits for its return',
  withProcesses(async (named) => {
    const [a, b] = await trio(named, (node) => keyspace(node, 'k', causal))
    for (let value = 1; value <= 5; value += 1) await a.set('x', value)
    await a.node.stop()
    expect(await b.get('x', { atLeast: a.position() })).toBe(5)
  }),
)

it(
  'writes go around a member whose disk is full, and it catches up afterwards',
  withProcesses(async (named, pass) => {
    let isFull = false
    const fillable = (sql: SqlEngine): SqlEngine => ({
      async open(options) {
        const file = await sql.open(options)
        const refuse = () => Promise.reject(new UnavailableError('the disk is full'))
        return { ...file, run: (batch) => (isFull ? refuse() : file.run(batch)) }
      },
    })
    const [a] = await trio(
      (process) => named(process, {}, process === 'a' ? fillable : undefined),
      (node) => keyspace(node, 'k', causal),
    )
    await a.set('x', 1)
    await pass(2_000)
    isFull = true
    expect(await code(a.set('y', 2))).toBe('outcome-unknown')
    expect(await code(a.set('x', 3))).toBe('ok')
    isFull = false
    await pass(2_000)
    expect([await a.get('x'), await a.get('y')]).toEqual([3, 2])
  }),
)

it.each(members)('keys and sessions work while the disk of %s hangs, and it says so', (hung) =>
  withProcesses(async (named, pass) => {
    let isHanging = false
    const never = new Promise<never>(() => {})
    const hanging = (sql: SqlEngine): SqlEngine => ({
      async open(options) {
        const file = await sql.open(options)
        if (!options.path.startsWith('/data/')) return file
        return {
          ...file,
          run: (batch) => (isHanging ? never : file.run(batch)),
          close: () => (isHanging ? never : file.close()),
        }
      },
    })
    const reported = new Set<unknown>()
    const observe: HoldfastOptions['observe'] = [
      { event: (name, fields) => void (name === 'copyNotWritten' && reported.add(fields?.name)) },
    ]
    const all = await trio(
      (process) => (process === hung ? named(process, { observe }, hanging) : named(process)),
      (node) => ({
        keys: keyspace(node, 'k', { ...three, consistency: 'linearizable' }),
        logins: sessions<number>(node, 'logins', { idleMs: 600_000, store: replicated(three) }),
      }),
    )
    const healthy = all.filter((_, index) => members[index] !== hung)
    const { id } = await all[0].logins.create(0)
    await all[0].keys.set('x', 0)
    await pass(2_000)
    isHanging = true
    for (const [round, { keys, logins }] of [...healthy, ...healthy].entries()) {
      // A write that the member accepted as its disk stopped has an unknown outcome.
      await keys.set('x', round).catch(() => keys.set('x', round))
      await logins.update(id, () => round).catch(() => logins.update(id, () => round))
      expect([await keys.get('x'), (await logins.get(id))?.data]).toEqual([round, round])
    }
    await pass(7_000)
    expect([...reported].sort()).toEqual(['k', 'logins'])
    for (const { keys, logins } of all) {
      await keys.set('x', 9)
      await logins.update(id, () => 9)
    }
  })(),
)

it(
  'on a small heap, keyspaces and sessions refuse to grow, and a cache evicts',
  withProcesses(async (named) => {
    const runtime = { ...named('a').runtime, heapLimitBytes: async () => 500_000 }
    const node = named('a', { runtime })
    const placement = { members: ['a'], copies: 1 }
    const value = 'v'.repeat(9_000)
    const keys = keyspace(node, 'k', alone)
    const store = replicated({ ...placement, folder: '/data' })
    const logins = sessions<string>(node, 'logins', { idleMs: 600_000, store })
    const load = async () => value
    const prices = cache(node, 'prices', { ...placement, freshMs: 600_000, outbox: false, load })
    const outcomes = new Set<string>()
    for (let key = 0; key < 20; key++) {
      outcomes.add(`keys ${await code(keys.set(`k${key}`, value))}`)
      outcomes.add(`logins ${await code(logins.create(value))}`)
      expect(await prices.get(`k${key}`)).toBe(value)
    }
    expect([...outcomes].sort()).toEqual([
      'keys limit-exceeded',
      'keys ok',
      'logins limit-exceeded',
      'logins ok',
    ])
    const sections = await node.publications.read()
    const [{ size }] = sections['copies/cache/prices'] as [{ size: number }]
    expect(size).toBeLessThanOrEqual(100_000)
    await keys.delete('k0')
    await keys.set('k1', 'shorter')
  }),
)

it(
  'the file takes large writes, follows a rotation of secrets, and has one owner',
  withProcesses(async (named) => {
    // The file also fences its earlier owner.
    function open(...letters: string[]) {
      const { runtime } = named('a')
      const { lock: _, ...disk } = runtime.disk
      const secrets = letters.map((one) => one.repeat(32))
      return keyspace(named('a', { secrets, runtime: { ...runtime, disk } }), 'k', alone)
    }
    const first = open('x')
    const keys = Array.from({ length: 210 }, (_, key) => `k${key}`)
    await Promise.all(keys.map((key) => first.set(key, key.padEnd(1_200))))
    await open('y', 'x').get('k0')
    expect(await code(first.set('k0', 'late'))).toBe('outcome-unknown')
    expect(await code(first.get('k0'))).toBe('configuration')
    expect(await code(open('x').get('k0'))).toBe('unavailable')
    const last = open('y')
    for (const key of keys) expect(await last.get(key)).toBe(key.padEnd(1_200))
  }),
)

it(
  'a second process of one name is refused, and the first keeps its file',
  withProcesses(async (named) => {
    const first = await started(named('a'), (node) => keyspace(node, 'k', alone))
    const second = keyspace(named('a'), 'k', alone)
    await expect(second.get('x')).rejects.toThrow('/data/test+keyspace+k+a.lock is already in use')
    await first.set('x', 1)
    await first.node.stop()
    expect(await second.get('x')).toBe(1)
  }),
)

it(
  'SS-1, SS-4, SS-5: replicated sessions outlive their leader, and so do logouts',
  withProcesses(async (named, pass) => {
    const [a, b, c] = await trio(named, (node) =>
      sessions<number[]>(node, 'logins', {
        idleMs: 5_000,
        store: replicated(three),
        owner: () => 'ann',
      }),
    )
    const early = await a.create([])
    await b.deleteAll('ann')
    const [kept, ended] = [await a.create([]), await b.create([])]
    await Promise.all(
      [a, b, c].map((one, item) => one.update(kept.id, (all) => merge(all, [item]))),
    )
    await c.delete(ended.id)
    await a.node.stop()
    expect((await c.get(kept.id))?.data).toEqual([0, 1, 2])
    expect([await b.get(ended.id), await b.get(early.id)]).toEqual([undefined, undefined])
    await pass(6_000)
    expect(await b.get(kept.id)).toBeUndefined()
  }),
)

it(
  'CS-1, CI-1, CO-5: a cache on the nodes loads once, refuses a late fill, and outlives a member',
  withProcesses(async (named, pass) => {
    let [source, loads] = [1, 0]
    async function load() {
      const value = source
      loads += 1
      await pass(200)
      return value
    }
    const options = { members, copies: 2, freshMs: 60_000, outbox: false, load }
    const [a, b, c] = await trio(named, (node) => cache(node, 'prices', options))
    const near = cache(named('client'), 'prices', { ...options, near: lru({ entriesMax: 9 }) })
    expect([await Promise.all([a, b, c, near].map((one) => one.get('x'))), loads]).toEqual([
      [1, 1, 1, 1],
      1,
    ])
    await pass(1_000)
    await near.get('x')
    await near.get('x')
    expect(near.stats().nearHits).toBeGreaterThan(0)

    const late = a.get('y')
    await pass(100)
    source = 2
    await Promise.all([b.delete('x'), b.delete('y'), late, pass(500)])
    expect([await near.get('x'), await c.get('y')]).toEqual([2, 2])

    const keys = [...'stuvwxyz']
    await a.warm(keys)
    await a.node.stop()
    source = 3
    for (const key of keys) expect(await b.get(key)).toBe(2)
  }),
)
