/**
 * Log cases for reads: a reader gets every entry in order, from any starting position.
 */
import type { Position, StoredEntry } from '../../../core/ports/log-store.ts'
import { check, checkEqual } from '../assertions.ts'
import { entry, idsOf, type LogCase, onLog, partitions, spread } from './log-fixture.ts'

/** The partition of this entry, and where it lies there. */
async function find(
  { log, store }: Parameters<Parameters<typeof onLog>[0]>[0],
  id: string,
): Promise<{ partition: number; found: StoredEntry }> {
  for (let partition = 0; partition < partitions; partition += 1) {
    const page = await store.read(log, partition, 'oldest', { limit: 1_000, waitMs: 100 })
    const found = page.entries.find((one) => one.id === id)
    if (found !== undefined) return { partition, found }
  }
  throw new Error(`no partition has "${id}"`)
}

export const readingCases: readonly LogCase[] = [
  {
    name: 'an entry is read as it was appended, where the writer was told',
    shows: [],
    run: onLog(async ({ append, readAll }, { runtime }) => {
      const sent = {
        id: 'ä/1',
        key: '__proto__',
        body: JSON.stringify({ text: 'line\n\u2028 "quoted" \\ 🦊', nul: '\0' }),
        headers: { 'trace-parent': 'a\nb', 'kopf "ä"': '' },
      }
      const beganMs = runtime.clock.wallMs()
      const appended = await append(sent)
      const [found, ...others] = await readAll()
      check(found !== undefined && others.length === 0, 'there is one entry')
      const { position, appendedAtMs, ...read } = found
      checkEqual(read, sent, 'the entry')
      checkEqual(position, appended, 'its position')
      check(Math.abs(appendedAtMs - beganMs) < 60_000, 'it has the time of the store')
    }),
  },
  {
    name: 'a page ends with the entry that reaches its size, and the next one follows without a wait',
    shows: [],
    run: onLog(
      async ({ log, store, append }) => {
        const sizes = [10, 10, 10, 10, 10, 10, 60_000, 60_000, 60_000, 150_000, 10, 60_000, 10]
        await append(
          ...sizes.map((size, index) => ({ id: `${index}`, body: `"${'x'.repeat(size)}"` })),
        )
        const read: StoredEntry[] = []
        for (let after = 'oldest'; read.length < sizes.length;) {
          const page = await store.read(log, 0, after, {
            limit: 100,
            sizeMax: 100_000,
            waitMs: 30_000,
          })
          const size = page.entries.slice(0, -1).reduce((sum, { body }) => sum + body.length, 0)
          check(
            page.entries.length > 0 && size < 100_000,
            `a page has ${size} before its last entry`,
          )
          read.push(...page.entries)
          after = page.next
        }
        checkEqual(idsOf(read), Object.keys(sizes), 'the entries')
      },
      { partitions: 1 },
    ),
  },
  {
    name: 'entries of one key lie in one partition, in the order of the calls, and none comes twice',
    shows: ['KO-3'],
    run: onLog(async ({ log, store, readAll }, { another }) => {
      const other = await another()
      const calls = Array.from({ length: 300 }, (_, index) => {
        const writer = index % 2 === 0 ? store : other
        const key = `${index % 2}-${index % 7}`
        return writer.append(log, entry(String(index).padStart(3, '0'), key))
      })
      await Promise.all(calls)
      const all = await readAll(other)
      checkEqual(new Set(idsOf(all)).size, 300, 'different entries')
      checkEqual(all.length, 300, 'entries')
      for (const key of new Set(all.map((one) => one.key))) {
        const ids = idsOf(all.filter((one) => one.key === key))
        checkEqual(ids, [...ids].sort(), `the order of key ${key}`)
      }
    }),
  },
  {
    name: 'a reader beside many writers passes none over',
    shows: ['OB-2'],
    run: onLog(
      async ({ log, store }, { another, runtime }) => {
        const writers = [store, await another(), await another()]
        const count = 600
        const writing = Promise.all(
          writers.map(async (writer, lane) => {
            for (let index = lane; index < count; index += writers.length * 4) {
              const batch = [0, 1, 2, 3].map((step) => index + step * writers.length)
              const those = batch.filter((one) => one < count)
              await Promise.all(those.map((one) => writer.append(log, entry(`${one}`))))
            }
          }),
        )
        const seen: string[] = []
        let after: Position | 'oldest' = 'oldest'
        const read = async (waitMs: number): Promise<void> => {
          const page = await store.read(log, 0, after, { limit: 50, waitMs })
          seen.push(...idsOf(page.entries))
          after = page.next
        }
        // A skipped entry would never arrive, so the loop has a deadline.
        const endMs = runtime.clock.monotonicMs() + 30_000
        while (seen.length < count && runtime.clock.monotonicMs() < endMs) await read(5)
        await writing
        await read(100)
        checkEqual(new Set(seen).size, count, 'different entries')
        checkEqual(seen.length, count, 'entries')
      },
      { partitions: 1 },
    ),
  },
  {
    name: 'who waits gets the entry when it comes, and an empty page when the time is over or the wait is ended',
    shows: [],
    run: onLog(async (fixture, { runtime, passMs, another }) => {
      const { log, store, append } = fixture
      await append(entry('first', 'k'))
      const { partition } = await find(fixture, 'first')
      const other = await another()
      const { next } = await other.read(log, partition, 'newest', { limit: 1 })
      const beganMs = runtime.clock.monotonicMs()
      const waiting = other.read(log, partition, next, { limit: 10, waitMs: 30_000 })
      await passMs(200)
      await append(entry('second', 'k'))
      checkEqual(idsOf((await waiting).entries), ['second'], 'what came')
      check(runtime.clock.monotonicMs() - beganMs < 3_000, 'it came at once')
      const end = await store.read(log, partition, 'newest', { limit: 1, waitMs: 100 })
      checkEqual(end.entries, [], 'a page after its time')
      const abort = new AbortController()
      const { signal } = abort
      const ended = store.read(log, partition, end.next, { limit: 1, waitMs: 30_000, signal })
      await passMs(20)
      abort.abort()
      checkEqual((await ended).entries, [], 'a page that was aborted')
    }),
  },
  {
    name: 'a reader begins again from a position, from a time, and from the end',
    shows: [],
    run: onLog(
      async ({ log, store, append }, { passMs }) => {
        const from = async (after: Position | 'newest') =>
          idsOf((await store.read(log, 0, after, { limit: 100, waitMs: 100 })).entries)
        await append(entry('a'))
        await passMs(50)
        const { entries } = await store.read(log, 0, 'oldest', { limit: 1, waitMs: 1_000 })
        const time = new Date((entries[0]?.appendedAtMs ?? 0) + 25)
        const b = await append(entry('b'))
        await append(entry('c'))
        checkEqual(await from(b), ['c'], 'after a position')
        checkEqual(await from(await store.at(log, 0, time)), ['b', 'c'], 'from a time')
        checkEqual(
          await from(await store.at(log, 0, new Date(0))),
          ['a', 'b', 'c'],
          'from long ago',
        )
        await passMs(10)
        const end = await store.at(log, 0, new Date(time.getTime() + 86_400_000))
        checkEqual(await from(end), [], 'from a time to come')
        await append(entry('d'))
        checkEqual(await from(end), ['d'], 'what came since')
        checkEqual(await from('newest'), [], 'from the end')
      },
      { partitions: 1 },
    ),
  },
  {
    name: 'what is appended while a reader looks for a time is not lost to it',
    shows: ['OB-2'],
    run: onLog(
      async ({ log, store, append }, { another, passMs }) => {
        const other = await another()
        for (let round = 0; round < 20; round += 1) {
          await append(entry(`before-${round}`))
          const { entries } = await store.read(log, 0, 'oldest', { limit: 1_000, waitMs: 1_000 })
          const time = new Date((entries.at(-1)?.appendedAtMs ?? 0) + 1)
          await passMs(3)
          const finding = store.at(log, 0, time)
          await Promise.all([finding, other.append(log, entry(`new-${round}`))])
          const page = await store.read(log, 0, await finding, { limit: 10, waitMs: 1_000 })
          check(idsOf(page.entries).includes(`new-${round}`), 'the entry is found')
        }
      },
      { partitions: 1 },
    ),
  },
  {
    name: 'what has outlived its time is removed, and a late reader learns that it missed something',
    shows: ['QU-9'],
    run: onLog(
      async ({ log, store, append, until }, { passMs }) => {
        const first = await append(entry('a'), entry('b'))
        const known = await store.read(log, 0, 'oldest', { limit: 1, waitMs: 1_000 })
        await passMs(1_500)
        await until('the old entries are gone', async () => {
          await append(entry('c'))
          const { entries } = await store.read(log, 0, 'oldest', { limit: 1, waitMs: 1_000 })
          await passMs(500)
          return entries[0]?.id === 'c'
        })
        const late = await store.read(log, 0, known.next, { limit: 1, waitMs: 1_000 })
        checkEqual([late.entries[0]?.id, late.missed], ['c', true], 'after the first one')
        const punctual = await store.read(log, 0, first, { limit: 1, waitMs: 1_000 })
        check(punctual.entries.length === 1, 'who had read them all goes on')
        const fresh = await store.read(log, 0, 'oldest', { limit: 1 })
        checkEqual(fresh.missed, false, 'who asks for what there is misses nothing')
      },
      { partitions: 1, retainMs: 1_000 },
    ),
  },
  {
    name: 'what a group with keepUnread has not read outlives retainMs, until the group is deleted',
    shows: ['G-11'],
    skip: (store) => (store.onBacklog ? undefined : 'a broker applies the retention'),
    run: onLog(
      async ({ log, store, append, join, until }, { passMs }) => {
        const firstId = async () =>
          (await store.read(log, 0, 'oldest', { limit: 1 })).entries[0]?.id
        const sweepUntil = (claim: string, holds: () => Promise<boolean>) =>
          until(claim, async () => {
            await passMs(300)
            await append(entry('later'))
            return holds()
          })
        const behind = new Set<string>()
        store.onBacklog?.(log, ({ group }) => behind.add(group))
        const passing = join('passing')
        await passing.joined
        await passing.leave()
        const member = join('slow', { keepUnread: true })
        await member.joined
        await append(entry('read'))
        await until(
          'it is read',
          async () => member.got.length === 1 && (await store.stats(log, 'slow')).waiting === 0,
        )
        await member.leave()
        await append(entry('unread'))
        await passMs(1_100)
        await sweepUntil(
          'what was read is gone',
          async () => (await firstId()) !== 'read' && behind.size > 0,
        )
        checkEqual(await firstId(), 'unread', 'the oldest entry')
        checkEqual([...behind], ['slow'], 'the groups that are behind')
        await store.deleteGroup?.(log, 'slow')
        await sweepUntil('the rest is gone', async () => (await firstId()) !== 'unread')
      },
      { partitions: 1, retainMs: 1_000 },
    ),
  },
  {
    name: 'a group that has never had an entry notices a loss, and a deleted group starts again',
    shows: ['G-11'],
    skip: (store) => (store.onBacklog ? undefined : 'a broker applies the retention'),
    run: onLog(
      async ({ log, store, append, join, until }, { passMs }) => {
        async function missesEntries(): Promise<boolean> {
          let missed: boolean | undefined
          const member = join('slow', {
            keepUnread: true,
            async work(part) {
              missed = (await part.read({ limit: 1 })).missed
            },
          })
          await until('it has read', () => missed !== undefined)
          await member.leave()
          return missed === true
        }
        checkEqual(await missesEntries(), false, 'an empty log')
        let isReported = false
        store.onBacklog?.(log, ({ missed }) => {
          isReported ||= missed
        })
        await until('the loss is reported', async () => {
          await append(entry('a'), entry('b'))
          await passMs(300)
          return isReported
        })
        checkEqual(await missesEntries(), true, 'beyond lengthMax')
        await store.deleteGroup?.(log, 'slow')
        checkEqual(await missesEntries(), false, 'a new group')
      },
      { partitions: 1, lengthMax: 2, retainMs: 10_000 },
    ),
  },
  {
    name: 'a partition keeps the newest entries only, if there are too many',
    shows: ['G-11'],
    skip: ({ capabilities }) => capabilities.lengthMax && 'the driver refuses lengthMax',
    run: onLog(
      async ({ log, store, append, until }, { passMs }) => {
        await append(...spread(30))
        await until('there are about ten', async () => {
          await passMs(1_100)
          await append(entry('last'))
          const { entries } = await store.read(log, 0, 'oldest', { limit: 100, waitMs: 1_000 })
          return entries.length >= 10 && entries.length < 15 && entries.at(-1)?.id === 'last'
        })
      },
      { partitions: 1, lengthMax: 10, retainMs: 10_000 },
    ),
  },
  {
    name: 'a full partition keeps lengthMax entries, and a reader at the last removed one missed nothing',
    shows: ['G-11'],
    skip: ({ capabilities }) => capabilities.lengthMax && 'the driver refuses lengthMax',
    run: onLog(
      async ({ log, store, append, until }, { passMs }) => {
        const read = (after: Position) => store.read(log, 0, after, { limit: 1_000, waitMs: 1_000 })
        const positions: Position[] = []
        await until('an entry is removed', async () => {
          positions.push(await append(entry('e')))
          await passMs(200)
          return (await read('oldest')).entries[0]?.position !== positions[0]
        })
        const kept = await read(positions.at(-4) ?? 'oldest')
        checkEqual([kept.entries.length, kept.missed], [3, false], 'the newest three')
      },
      { partitions: 1, lengthMax: 3, retainMs: 10_000 },
    ),
  },
  {
    name: 'a log keeps its number of partitions, and takes new settings',
    shows: ['KO-4'],
    run: onLog(async ({ log, store }, { another }) => {
      const other = await another()
      const changed = await other.declare(log, { partitions: 8, retainMs: 5_000 })
      checkEqual([changed.partitions, changed.retainMs], [partitions, 5_000], 'the shape')
      checkEqual(await store.declare(log, {}), changed, 'the shape for others')
    }),
  },
]
