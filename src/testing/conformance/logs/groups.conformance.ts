/**
 * Log cases for consumer groups. Each partition has one reader at a time, and its successor resumes from the last commit.
 */
import type { Partition } from '../../../core/ports/log-store.ts'
import { check, checkEqual } from '../assertions.ts'
import {
  entry,
  idsOf,
  type LogCase,
  type Member,
  onLog,
  partitions,
  shortTtlMs,
  spread,
} from './log-fixture.ts'

const sizes = (members: readonly Member[]): readonly number[] =>
  members.map(({ parts }) => parts.size).sort()
const untilRevoked = (part: Partition): Promise<void> =>
  new Promise((resolve) => {
    if (part.revoked.aborted) resolve()
    part.revoked.addEventListener('abort', () => resolve(), { once: true })
  })

export const groupCases: readonly LogCase[] = [
  {
    name: 'members share the partitions evenly, each is with one, and a leaver’s go to the rest',
    shows: ['KO-1', 'QU-7'],
    run: onLog(async ({ log, store, join, until }, { another }) => {
      const members = [join('g')]
      await until('one has all', () => members[0]?.parts.size === partitions)
      members.push(join('g', { store: await another() }))
      await until('two have two each', () => sizes(members).join() === '2,2')
      members.push(join('g', { store: await another() }))
      await until('three share as well as they can', () => sizes(members).join() === '1,1,2')
      const numbers = members.flatMap(({ parts }) => [...parts.keys()])
      checkEqual(new Set(numbers).size, partitions, 'different partitions')
      const got = () => members.flatMap((member) => idsOf(member.got))
      await Promise.all(spread(60).map((one) => store.append(log, one)))
      await until('all is read', () => got().length >= 60)
      const [first, ...others] = members
      await first?.leave()
      await until('the rest has them', () => sizes(others).join() === '2,2')
      await store.append(log, entry('last'))
      await until('the last is read', () => got().includes('last'))
      checkEqual(got().length, 61, 'entries: what was committed is not read again')
    }),
  },
  {
    name: 'each group gets every entry, and goes on where it was',
    shows: [],
    run: onLog(async ({ append, join, until }) => {
      await append(...spread(10))
      const one = join('one')
      const two = join('two')
      await until('both have read', () => one.got.length === 10 && two.got.length === 10)
      await one.leave()
      await append(entry('later'))
      const again = join('one')
      await until('it goes on', () => again.got.length > 0 && two.got.length === 11)
      checkEqual(idsOf(again.got), ['later'], 'what came since')
    }),
  },
  {
    name: 'a group can begin at the end or at a time, and what comes while no member reads is kept for it',
    shows: [],
    run: onLog(async ({ append, join, until }, { passMs }) => {
      await append(...spread(8, 'old'))
      await passMs(30)
      const news = join('news', { begin: 'newest', work: untilRevoked })
      await news.joined
      await until('it has all', () => news.parts.size === partitions)
      await news.leave()
      await append(...spread(8, 'new'))
      const again = join('news', { begin: 'newest' })
      await until('it reads what is new', () => again.got.length >= 8)
      const beganMs = Math.min(...again.got.map(({ appendedAtMs }) => appendedAtMs))
      const since = join('since', { begin: new Date(beganMs) })
      await until('the other one, too', () => since.got.length >= 8)
      const isNew = ({ id }: { readonly id: string }) => id.startsWith('new')
      check(again.got.every(isNew) && since.got.every(isNew), 'no group gets the old ones')
    }),
  },
  {
    name: 'a group that is created after its caller has stopped waiting begins where the end was',
    shows: [],
    run: onLog(async ({ append, join, until }, { passMs, runtime }) => {
      await append(...spread(8, 'old'))
      await passMs(1_000)
      const sinceMs = runtime.clock.monotonicMs()
      await append(...spread(8, 'new'))
      await passMs(30)
      const news = join('news', { begin: 'newest', waiting: { sinceMs, untilMs: sinceMs } })
      const fresh = () => news.got.filter(({ id }) => id.startsWith('new'))
      await until('it reads what is new', () => fresh().length >= 8)
      checkEqual(news.got.length, 8, 'entries')
    }),
  },
  {
    name: 'the checkpoint moves forward only, and what was not committed is read again',
    shows: ['G-6'],
    run: onLog(
      async ({ append, join, until }) => {
        await append(entry('a'), entry('b'), entry('c'))
        const results: boolean[] = []
        const first = join('g', {
          async work(part) {
            const [a, b] = (await part.read({ limit: 2, waitMs: 1_000 })).entries
            await part.read({ limit: 2, waitMs: 1_000 })
            for (const one of [b, b, a]) results.push(await part.commit(one?.position ?? ''))
            await untilRevoked(part)
          },
        })
        await until('it has committed', () => results.length === 3)
        checkEqual(results, [true, true, true], 'its commits')
        await first.leave()
        const second = join('g')
        await until('another goes on', () => second.got.length > 0)
        checkEqual(idsOf(second.got), ['c'], 'what it reads')
      },
      { partitions: 1 },
    ),
  },
  {
    name: 'a partition whose work fails is assigned again',
    shows: [],
    run: onLog(
      async ({ append, join, until }) => {
        await append(entry('a'))
        let failures = 0
        const member = join('g', {
          async work(part) {
            const { entries, next } = await part.read({ limit: 1, waitMs: 1_000 })
            failures += 1
            if (failures < 3) throw new Error(`cannot handle ${idsOf(entries)}`)
            await part.commit(next)
            await untilRevoked(part)
          },
        })
        await until('it was tried again', () => failures === 3)
        await member.leave()
      },
      { partitions: 1 },
    ),
  },
  {
    name: 'a group knows how far it is behind',
    shows: ['QU-9'],
    run: onLog(async ({ log, store, append, join, until }, { passMs }) => {
      await append(...spread(20))
      await passMs(100)
      const before = await store.stats(log, 'g')
      checkEqual(
        [before.waiting, before.members],
        [20, 0],
        'the figures of a group that has not begun',
      )
      check(before.oldestMs >= 50, 'the oldest has waited')
      join('g')
      await until('it has read all', async () => (await store.stats(log, 'g')).waiting === 0)
      const after = await store.stats(log, 'g')
      checkEqual(after, { waiting: 0, oldestMs: 0, members: 1 }, 'the figures afterwards')
    }),
  },
]

export const lossCases: readonly LogCase[] = [
  {
    name: 'who is cut off stops before others begin, and cannot commit afterwards',
    shows: ['KO-2', 'QU-2'],
    needsNetwork: true,
    run: onLog(
      async ({ append, join, store, until }, { another, network, runtime }) => {
        if (network === undefined) return
        const ttlMs = shortTtlMs(store)
        const last = await append(entry('a'), entry('b'))
        let old: Partition | undefined
        const interrupted = join('g', {
          ttlMs,
          async work(part) {
            old = part
            await untilRevoked(part)
          },
        })
        // After a slow heartbeat, a partition is already lost when its work begins.
        await until('it has the partition', () => old?.lost.aborted === false)
        network.cut()
        const beganMs = runtime.clock.monotonicMs()
        let wasStopped: boolean | undefined
        const successor = join('g', {
          store: await another(),
          ttlMs,
          async work(part) {
            wasStopped ??= old?.lost.aborted
            await untilRevoked(part)
          },
        })
        await until('another has it', () => wasStopped !== undefined)
        checkEqual(wasStopped, true, 'the first one had stopped')
        check(runtime.clock.monotonicMs() - beganMs < 5 * ttlMs, 'it did not take long')
        network.heal()
        check(old !== undefined, 'there was a partition')
        const late = old
        let result: boolean | undefined
        await until('the late commit is answered', async () => {
          result = await late.commit(last).catch(() => undefined)
          return result !== undefined
        })
        checkEqual(result, false, 'the late commit')
        await Promise.all([interrupted.leave(), successor.leave()])
        const next = join('g')
        await until('nothing was skipped', () => next.got.length === 2)
      },
      { partitions: 1 },
    ),
  },
  {
    name: 'after the engine was killed all entries are there, what comes later lies behind them, and a group goes on',
    shows: ['QU-1', 'G-4'],
    run: onLog(async ({ log, store, append, join, readAll, until }, { restart }) => {
      if (restart === undefined) return
      const member = join('g', { ttlMs: shortTtlMs(store) })
      await append(...spread(20, 'old'))
      await until('all are read', () => member.got.length >= 20)
      const before = await readAll()
      await restart()
      // A retry after a lost response may append twice, so the checks count distinct ids.
      for (const one of spread(20, 'new')) {
        await until('it is appended', () =>
          store.append(log, one).then(
            () => true,
            () => false,
          ),
        )
      }
      const after = await readAll()
      checkEqual(new Set(idsOf(after)).size, 40, 'different entries')
      const positions = new Set(before.map(({ position }) => position))
      const kept = after.filter(({ position }) => positions.has(position))
      checkEqual(idsOf(kept), idsOf(before), 'the old ones, where they were')
      await until('the group goes on', () => new Set(idsOf(member.got)).size === 40)
    }),
  },
  {
    name: 'a commit whose answer was lost is safe to repeat',
    shows: ['G-1'],
    needsNetwork: true,
    run: onLog(
      async ({ append, join, until }, { network, passMs }) => {
        if (network === undefined) return
        const last = await append(entry('a'), entry('b'))
        let part: Partition | undefined
        join('g', {
          async work(assigned) {
            part = assigned
            await untilRevoked(assigned)
          },
        })
        await until('it has the partition', () => part !== undefined)
        network.hold('replies')
        const lost = part?.commit(last).then(
          () => 'answered',
          () => 'lost',
        )
        await passMs(100)
        network.reset()
        network.heal()
        await lost
        let result: boolean | undefined
        await until('it is answered', async () => {
          result = await part?.commit(last).catch(() => undefined)
          return result !== undefined
        })
        checkEqual(result, true, 'the repeated commit')
      },
      { partitions: 1 },
    ),
  },
]
