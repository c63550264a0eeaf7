/**
 * Record cases for version conflicts, expiry and re-creation, paging, and watches.
 */
import { check, checkEqual } from '../assertions.ts'
import { eventually } from '../network-fixture.ts'
import { creation, mustPut, type RecordCase, shortMs } from './record-fixture.ts'

const conflictCases: readonly RecordCase[] = [
  {
    name: 'a record reads back as written, and an absent one as undefined',
    shows: [],
    async run({ store, unique }) {
      const space = unique('records')
      const value = JSON.stringify({ text: 'zoë 🐙 \u2028 \\ \' "', zero: '\0', big: 2 ** 53 })
      const version = await mustPut(store, creation(space, 'a', { value }))
      checkEqual(await store.get(space, 'a'), { key: 'a', value, version }, 'the record')
      checkEqual(await store.get(space, 'b'), undefined, 'an absent record')
      checkEqual(await store.get(unique('other'), 'a'), undefined, 'the key in another space')
    },
  },
  {
    name: 'of 16 writers who saw the same version one wins, and what it wrote is there',
    shows: ['IK-1'],
    async run({ store, another, unique }) {
      const space = unique('records')
      const other = await another()
      const expected = await mustPut(store, creation(space, 'k'))
      const write = (index: number) => {
        const value = String(index)
        return (index % 2 === 0 ? store : other).put({ space, key: 'k', value, expected })
      }
      const versions = await Promise.all(Array.from({ length: 16 }, (_, index) => write(index)))
      const winners = versions.flatMap((version, index) => (version ? [{ version, index }] : []))
      checkEqual(winners.length, 1, 'winners')
      const now = await other.get(space, 'k')
      checkEqual(now?.value, String(winners[0]?.index), 'the value')
      checkEqual(now?.version, winners[0]?.version, 'the version')
      check(now !== undefined && now.version > expected, 'the version grew')
    },
  },
  {
    name: 'absent creates once, also when four clients try at once',
    shows: ['IK-1', 'IB-1'],
    async run({ store, another, unique }) {
      const space = unique('records')
      const other = await another()
      const clients = [store, other, store, other]
      const versions = await Promise.all(clients.map((one) => one.put(creation(space, 'a'))))
      checkEqual(versions.filter((version) => version !== undefined).length, 1, 'creations')
    },
  },
  {
    name: 'long and short values replace each other',
    shows: [],
    async run({ store, unique }) {
      const space = unique('records')
      let expected: bigint | 'absent' = 'absent'
      for (const length of [20_000, 20_001, 1, 20_002]) {
        const value = JSON.stringify('v'.repeat(length))
        expected = await mustPut(store, { space, key: 'a', value, expected })
        checkEqual((await store.get(space, 'a'))?.value.length, value.length, 'the length')
      }
    },
  },
  {
    name: 'a refused write changes nothing',
    shows: [],
    async run({ store, unique }) {
      const space = unique('records')
      const first = await mustPut(store, creation(space, 'a', { value: '1' }))
      const version = await mustPut(store, { space, key: 'a', value: '2', expected: first })
      const late = { space, value: '3', expected: first }
      checkEqual(await store.put({ ...late, key: 'a' }), undefined, 'by an old version')
      checkEqual(await store.put({ ...late, key: 'a', expiresInMs: 0 }), undefined, 'a deletion')
      checkEqual(await store.put({ ...late, key: 'b' }), undefined, 'without a record')
      checkEqual(await store.put(creation(space, 'a')), undefined, 'a second creation')
      const there = await store.list(space, { limit: 10 })
      checkEqual(there, [{ key: 'a', value: '2', version }], 'what is there')
    },
  },
]

const expiryCases: readonly RecordCase[] = [
  {
    name: 'expiresInMs 0 deletes at once; versions grow over deletion and re-creation',
    shows: ['G-4'],
    async run({ store, another, unique }) {
      const space = unique('records')
      const other = await another()
      const seen: bigint[] = []
      for (let round = 0; round < 4; round += 1) {
        const born = await mustPut(round % 2 === 0 ? store : other, creation(space, 'a'))
        const died = await mustPut(store, { space, key: 'a', expected: born, expiresInMs: 0 })
        checkEqual(await other.get(space, 'a'), undefined, 'a deleted record')
        checkEqual(await store.list(space, { limit: 10 }), [], 'the list without it')
        for (const expected of [...seen, born, died]) {
          const late = await store.put({ space, key: 'a', value: 'late', expected })
          checkEqual(late, undefined, 'a write by a version of an earlier incarnation')
        }
        check(born > (seen.at(-1) ?? 0n) && died > born, `${born}, ${died} after ${seen.join()}`)
        seen.push(born, died)
      }
    },
  },
  {
    name: 'an expired record is absent for every call and can be created again',
    shows: ['IK-5'],
    async run({ store, passMs, unique }) {
      const space = unique('records')
      const due = store.capabilities.due ? { dueInMs: 0 } : {}
      const expiresInMs = shortMs(store)
      const old = await mustPut(store, creation(space, 'a', { expiresInMs, ...due }))
      await mustPut(store, creation(space, 'b', { expiresInMs: 600_000 }))
      checkEqual((await store.get(space, 'a'))?.version, old, 'before its end')
      await passMs(expiresInMs + 100)
      checkEqual(await store.get(space, 'a'), undefined, 'get')
      const keys = (await store.list(space, { limit: 1 })).map(({ key }) => key)
      checkEqual(keys, ['b'], 'a page is not shorter for it')
      if (store.capabilities.due) {
        const { records } = await store.take(space, { limit: 10, holdMs: 60_000 })
        checkEqual(records, [], 'take')
      }
      const late = await store.put({ space, key: 'a', value: '1', expected: old })
      checkEqual(late, undefined, 'put by its version')
      const anew = await mustPut(store, creation(space, 'a'))
      check(anew > old, 'the new version is larger')
      await passMs(expiresInMs + 100)
      check(await store.get(space, 'a'), 'the new record has no end')
    },
  },
  {
    name: 'a write without expiresInMs leaves the end where it was, another moves it',
    shows: [],
    async run({ store, passMs, unique }) {
      const space = unique('records')
      const expiresInMs = shortMs(store)
      const a = creation(space, 'a', { expiresInMs })
      const b = creation(space, 'b', { expiresInMs })
      await mustPut(store, {
        ...a,
        value: '2',
        expected: await mustPut(store, a),
        expiresInMs: 60_000,
      })
      await mustPut(store, { space, key: 'b', value: '2', expected: await mustPut(store, b) })
      await passMs(expiresInMs + 100)
      checkEqual((await store.get(space, 'a'))?.value, '2', 'the one with a later end')
      checkEqual(await store.get(space, 'b'), undefined, 'the one with its first end')
    },
  },
]

const listAndWatchCases: readonly RecordCase[] = [
  {
    name: 'list gives pages in order of key by UTF-8 bytes',
    shows: ['G-11'],
    async run({ store, unique }) {
      const space = unique('records')
      // By UTF-16 units the octopus would come before the full-width letter.
      const keys = ['B', 'a', 'a/1', 'a/10', 'a/2', 'b', 'ä', '漢', 'ａ', '🐙']
      await Promise.all(keys.toReversed().map((key) => mustPut(store, creation(space, key))))
      const seen: string[] = []
      for (let page = await store.list(space, { limit: 3 }); page.length > 0;) {
        check(page.length <= 3, `${page.length} with a limit of 3`)
        seen.push(...page.map(({ key }) => key))
        page = await store.list(space, { limit: 3, after: seen.at(-1) ?? '' })
      }
      checkEqual(seen, keys, 'all keys, each once')
    },
  },
  {
    name: 'watch wakes after a write that asks for it, not after others nor when it is stopped',
    shows: ['G-13', 'G-8'],
    async run(fixture) {
      const { store, another, passMs, unique } = fixture
      const space = unique('records')
      const other = await another()
      let wakes = 0
      const stop = other.watch(space, () => {
        wakes += 1
      })
      let writes = 0
      const write = (more: { wakes?: boolean }) => {
        writes += 1
        return mustPut(store, creation(space, `k${writes}`, more))
      }
      // The first writes may happen before the watch is established.
      await eventually(fixture, 5_000, 'a wake', async () => {
        await write({ wakes: true })
        await passMs(50)
        return wakes > 0
      })
      await passMs(200)
      const before = wakes
      await write({})
      await store.put({ ...creation(space, 'k1'), wakes: true }) // refused: nothing happened
      await passMs(200)
      checkEqual(wakes, before, 'wakes without a reason')
      stop()
      stop()
      await write({ wakes: true })
      await passMs(200)
      checkEqual(wakes, before, 'wakes after the end of the watch')
    },
  },
]

export const writeCases: readonly RecordCase[] = [
  ...conflictCases,
  ...expiryCases,
  ...listAndWatchCases,
]
