import * as fc from 'fast-check'
import { expect, it } from 'vitest'
import {
  dottedVersion,
  hybridClock,
  lamportClock,
  vectorClock,
} from '../../../../src/api/coordination.ts'
import { inVirtualTime } from '../../../../src/api/testing.ts'

const runs = { seed: 17, numRuns: 100 }
const steps = fc.array(fc.tuple(fc.nat(3), fc.nat(30)), { minLength: 10, maxLength: 25 })

it('VC-1, VC-5: vector and Lamport clocks agree with the happens-before graph', async () => {
  const property = fc.property(steps, (taken) => {
    const lamport = [0, 1, 2, 3].map((tiebreak) => lamportClock({ tiebreak }))
    const origin = { replica: -1, past: new Set<number>(), clock: vectorClock(), time: 0n }
    const events: (typeof origin)[] = []
    for (const [replica, source] of taken) {
      const own = events.findLast((event) => event.replica === replica) ?? origin
      const heard = events[source] ?? origin
      const merged = own.clock.merge(vectorClock(String(heard.clock)))
      expect(String(merged)).toBe(String(heard.clock.merge(own.clock).merge(own.clock)))
      const past = new Set([...own.past, ...heard.past, events.length])
      const time = lamport[replica]?.receive(heard.time) ?? 0n
      events.push({ replica, past, time, clock: merged.tick(`r${replica}`) })
    }
    expect(new Set(events.map(({ time }) => time)).size).toBe(events.length)
    return events.every((one, first) =>
      events.every((other, second) => {
        const order = one.clock.compare(other.clock)
        if (first === second) return order === 'equal'
        if (other.past.has(first)) return order === 'before' && one.time < other.time
        return order === (one.past.has(second) ? 'after' : 'concurrent')
      }),
    )
  })
  await fc.assert(property, runs)
})

it('VC-2, VC-3: dotted versions keep exactly the writes that nobody has seen, in one entry', async () => {
  const property = fc.property(steps, (taken) => {
    let siblings: { id: number; version: ReturnType<typeof dottedVersion> }[] = []
    let expected: number[] = []
    let stored = vectorClock()
    const reads = new Map<number, { seen: typeof stored; ids: number[] }>()
    taken.forEach(([client, choice], id) => {
      if (choice % 2 === 0) reads.set(client, { seen: stored, ids: expected })
      const { seen, ids } = reads.get(client) ?? { seen: vectorClock(), ids: [-1] }
      const version = dottedVersion('server', seen, stored)
      siblings = siblings.filter((one) => !['before', 'equal'].includes(one.version.compare(seen)))
      siblings.push({ id, version })
      stored = stored.merge(version.clock)
      expected = [...expected.filter((one) => !ids.includes(one)), id]
      expect(siblings.map((one) => one.id)).toEqual(expected)
    })
    expect(String(stored)).toBe(`server:${taken.length}`)
  })
  await fc.assert(property, runs)
  const first = vectorClock('server:1')
  expect(dottedVersion('server', vectorClock(), first).compare(first)).toBe('concurrent')
})

it('VC-4: the text is canonical, counters are exact, and a full clock refuses instead of pruning', () => {
  const clock = vectorClock('b:9007199254740992,c:0,a:1:2').tick('b')
  expect(JSON.stringify(clock)).toBe('"a:1:2,b:9007199254740993"')
  expect(() => vectorClock('a:1,a:2')).toThrow('each replica once')
  const full = vectorClock(Array.from({ length: 1_000 }, (_, index) => `r${index}:1`).join())
  expect(() => full.tick('another')).toThrow('at most 1000')
})

it('VC-5: hybrid times grow over receipts, overflows, and restarts with a clock that went back', () =>
  inVirtualTime(async (world, runtime) => {
    const at = (aheadMs: number) =>
      `${new Date(runtime.clock.wallMs() + aheadMs).toISOString()}-9998`
    const behind = (byMs: number) =>
      world.node({
        ...runtime,
        clock: { ...runtime.clock, wallMs: () => runtime.clock.wallMs() - byMs },
      })
    const [first, second, third] = [behind(0), behind(1_000), behind(60_000)] as const
    const clock = hybridClock(first, 'orders')
    const times = [await clock.now(), await clock.now(), at(400)]
    clock.receive(at(400))
    expect(() => clock.receive(at(600))).toThrow('at most 500 ms ahead')
    times.push(await clock.now(), await clock.now(), at(450))
    await first.stop()
    times.push(await hybridClock(second, 'orders').now(), at(-1_000 + 500))
    expect(times).toEqual([...new Set(times)].sort())
    await expect(hybridClock(third, 'orders').now()).rejects.toMatchObject({ code: 'unavailable' })
    await Promise.all([second.stop(), third.stop()])
  }))

it('VC-2: dotted versions compare as the sets of writes that they include', async () => {
  const property = fc.property(steps, (taken) => {
    const reads = [vectorClock()]
    const writes = taken.map(([server, choice]) => {
      const [read, stored = vectorClock()] = [choice % reads.length, reads.at(-1)]
      const version = dottedVersion(`s${server}`, reads[read] ?? stored, stored)
      reads.push(stored.merge(version.clock))
      return { version, read }
    })
    for (const [first, one] of writes.entries()) {
      for (const [second, other] of writes.entries()) {
        const unseen = first === second ? 'equal' : 'concurrent'
        const order = first < other.read ? 'before' : second < one.read ? 'after' : unseen
        expect(one.version.compare(other.version)).toBe(order)
      }
    }
  })
  await fc.assert(property, runs)
})

it('VC-5: restarts do not put a hybrid clock ahead of its machine, whatever skewMaxMs is', () =>
  inVirtualTime(async (world, runtime) => {
    let last = ''
    for (const skewMaxMs of [500, 500, 60_000, 60_000, 60_000, 1]) {
      await using node = world.node(runtime)
      const time = await hybridClock(node, 'orders', { skewMaxMs }).now()
      expect(Date.parse(time.slice(0, 24))).toBeLessThanOrEqual(runtime.clock.wallMs())
      expect(time > last).toBe(true)
      last = time
    }
  }))

it('VC-2: the JSON of a dotted version identifies and restores it', () => {
  const clocks = ['', 'a:1', 'a:2', 'b:1', 'a:2,b:1'].map((text) => vectorClock(text))
  const versions = clocks.flatMap((seen) =>
    clocks.flatMap((stored) => ['a', 'b'].map((replica) => dottedVersion(replica, seen, stored))),
  )
  for (const one of versions) {
    const json = JSON.stringify(one)
    const restored = dottedVersion(JSON.parse(json))
    const orders = versions.map((other) => one.compare(other))
    expect(versions.map((other) => restored.compare(other))).toEqual(orders)
    expect(versions.map((other) => JSON.stringify(other) === json)).toEqual(
      orders.map((order) => order === 'equal'),
    )
  }
  for (const json of [null, {}, { clock: 'a:1', seen: 'a:2' }, { clock: 'a:3,b:3', seen: '' }])
    expect(() => dottedVersion(json as never)).toThrow('expected the parsed JSON')
})

it.each([300, 1_000])(
  'VC-5: a peer within the skew accepts hybrid times after a step back of %i ms, also across a restart',
  (stepMs) =>
    inVirtualTime(async (world, runtime) => {
      let aheadMs = 0
      const nodeAt = (offsetMs: () => number) =>
        world.node({
          ...runtime,
          clock: { ...runtime.clock, wallMs: () => runtime.clock.wallMs() + offsetMs() },
        })
      const [first, second, other] = [
        nodeAt(() => aheadMs),
        nodeAt(() => aheadMs),
        nodeAt(() => -400),
      ]
      const peer = hybridClock(other, 'orders')
      for (const next of [first, second]) {
        aheadMs = stepMs
        const before = await hybridClock(first, 'orders').now()
        aheadMs = 0
        if (next !== first) await first.stop()
        const after = await hybridClock(next, 'orders').now()
        expect(after > before).toBe(true)
        expect(() => peer.receive(after)).not.toThrow()
      }
      await Promise.all([second.stop(), other.stop()])
    }),
)
