/**
 * Record cases for counters: concurrent additions, bounds under load, and idempotency by id.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import type { RecordStore } from '../../../core/ports/record-store.ts'
import { check, checkEqual, checkRejects } from '../assertions.ts'
import { creation, mustPut, type RecordCase, shortMs } from './record-fixture.ts'

const max63 = 2n ** 63n - 1n

export const additionCases: readonly RecordCase[] = [
  {
    name: 'additions of many callers all count, and each gets the number that it made',
    shows: ['G-9'],
    async run({ store, another, unique }) {
      const space = unique('records')
      const clients = [store, await another(), await another(), await another()]
      const sums: bigint[] = []
      // Each client adds sequentially, so that the clients contend repeatedly.
      const addMany = async (client: RecordStore) => {
        for (let count = 0; count < 50; count += 1) {
          sums.push((await client.add(space, 'n', { by: 1 })) ?? 0n)
        }
      }
      await Promise.all(clients.map(addMany))
      checkEqual((await store.get(space, 'n'))?.value, '200', 'the record')
      checkEqual(new Set(sums).size, 200, 'different numbers')
      checkEqual(await store.add(space, 'n', { by: -210 }), -10n, 'a subtraction')
    },
  },
  {
    name: 'a number is a record: written by put, with a new version for each addition',
    shows: [],
    async run({ store, unique }) {
      const space = unique('records')
      const first = await mustPut(store, creation(space, 'n', { value: '7' }))
      checkEqual(await store.add(space, 'n', { by: 3 }), 10n, 'the sum')
      const record = await store.get(space, 'n')
      check(record !== undefined && record.version > first, 'the version grew')
      checkEqual(
        await store.put({ space, key: 'n', value: '0', expected: first }),
        undefined,
        'put',
      )
      await mustPut(store, { space, key: 'n', expected: record.version, expiresInMs: 0 })
      checkEqual(await store.add(space, 'n', { by: 5 }), 5n, 'the first addition after a deletion')
      const anew = await store.get(space, 'n')
      check(anew !== undefined && anew.version > record.version, 'versions grow over it')
      const keys = (await store.list(space, { limit: 10 })).map(({ key }) => key)
      checkEqual(keys, ['n'], 'the list')
    },
  },
  {
    name: 'an addition leaves the end of its record where it was',
    shows: [],
    async run({ store, passMs, unique }) {
      const space = unique('records')
      const expiresInMs = shortMs(store)
      await mustPut(store, creation(space, 'n', { value: '7', expiresInMs }))
      checkEqual(await store.add(space, 'n', { by: 1 }), 8n, 'before its end')
      await passMs(expiresInMs + 100)
      checkEqual(await store.add(space, 'n', { by: 1 }), 1n, 'after it')
      await passMs(expiresInMs + 100)
      checkEqual(await store.add(space, 'n', { by: 1 }), 2n, 'the new record has no end')
    },
  },
  {
    name: 'bounds hold while 30 callers take from a stock of 20',
    shows: ['G-9'],
    async run({ store, another, unique }) {
      const space = unique('records')
      const other = await another()
      await mustPut(store, creation(space, 'stock', { value: '20' }))
      const takes = Array.from({ length: 30 }, (_, index) =>
        (index % 2 === 0 ? store : other).add(space, 'stock', { by: -1, min: 0 }),
      )
      const left = (await Promise.all(takes)).filter((sum) => sum !== undefined)
      checkEqual(left.length, 20, 'taken')
      const before = await store.get(space, 'stock')
      checkEqual(before?.value, '0', 'the stock')
      checkEqual(await store.add(space, 'stock', { by: 6, max: 5 }), undefined, 'above the maximum')
      checkEqual(await store.get(space, 'stock'), before, 'after a refusal')
      checkEqual(await store.add(space, 'stock', { by: 5, min: 5, max: 5 }), 5n, 'on both bounds')
      checkEqual(await store.add(space, 'new', { by: 1, min: 2 }), undefined, 'without a record')
      checkEqual(await store.get(space, 'new'), undefined, 'a refused record')
    },
  },
  {
    name: 'numbers are exact up to 2^63, and are refused past it',
    shows: ['G-9'],
    async run({ store, unique }) {
      const space = unique('records')
      const value = String(max63 - 2n)
      await mustPut(store, creation(space, 'n', { value }))
      checkEqual(await store.add(space, 'n', { by: 2 }), max63, 'the largest')
      checkEqual(await store.add(space, 'n', { by: 1 }), undefined, 'one more')
      checkEqual(
        await store.add(space, 'n', { by: -1, max: 5 }),
        undefined,
        'far above the maximum',
      )
      checkEqual((await store.get(space, 'n'))?.value, String(max63), 'after the refusals')
      await mustPut(store, creation(space, 'low', { value: String(-max63) }))
      checkEqual(await store.add(space, 'low', { by: -1 }), undefined, 'one less than the least')
      // A double cannot hold 2^53 + 3 and makes it larger.
      await mustPut(store, creation(space, 'odd', { value: String(2n ** 53n + 3n) }))
      const max = Number.MAX_SAFE_INTEGER - 3
      checkEqual(await store.add(space, 'odd', { by: -6, max }), undefined, 'one above the maximum')
      checkEqual(await store.add(space, 'odd', { by: -7, max }), BigInt(max), 'on the maximum')
    },
  },
  {
    name: 'an addition with an id takes effect once, also when its repeats come at once',
    shows: ['IK-1'],
    async run({ store, another, unique }) {
      const space = unique('records')
      const other = await another()
      const addition = { by: 5, id: 'payment-1' }
      const callers = [store, other, store, other, store, other]
      const results = await Promise.all(callers.map((one) => one.add(space, 'n', addition)))
      checkEqual(results, [5n, 5n, 5n, 5n, 5n, 5n], 'the answers')
      checkEqual(await store.add(space, 'n', { by: 1, id: 'payment-2' }), 6n, 'another id')
      checkEqual(await other.add(space, 'n', { ...addition, by: 7 }), 5n, 'a late repeat')
      checkEqual(await store.add(space, 'm', addition), 5n, 'the id on another key')
      checkEqual((await store.get(space, 'n'))?.value, '6', 'the number')
    },
  },
  {
    name: 'an id counts for each key by itself',
    shows: [],
    async run({ store, unique }) {
      const space = unique('records')
      checkEqual(await store.add(space, 'from', { by: -5, id: 'transfer' }), -5n, 'one key')
      checkEqual(await store.add(space, 'to', { by: 5, id: 'transfer' }), 5n, 'the other')
    },
  },
  {
    name: 'a refused addition does not use up its id; after retainMs an id counts again',
    shows: [],
    async run({ store, passMs, unique }) {
      const space = unique('records')
      const sale = { by: -1, min: 0, id: 'sale' }
      checkEqual(await store.add(space, 'n', sale), undefined, 'sold out')
      checkEqual(await store.add(space, 'n', { by: 1 }), 1n, 'one more')
      checkEqual(await store.add(space, 'n', sale), 0n, 'the same sale again')
      checkEqual(await store.add(space, 'n', sale), 0n, 'its repeat, though nothing is left')
      const short = { by: 1, id: 'short', retainMs: shortMs(store) }
      checkEqual(await store.add(space, 'm', short), 1n, 'the first')
      checkEqual(await store.add(space, 'm', short), 1n, 'its repeat')
      await passMs(short.retainMs + 100)
      checkEqual(await store.add(space, 'm', short), 2n, 'after retainMs')
    },
  },
  {
    name: 'a value that is not a number is refused and stays as it is',
    shows: [],
    async run({ store, unique }) {
      const space = unique('records')
      for (const value of ['{}', '"1"', '1.5', '1e3', '007', '-0', '9223372036854775808']) {
        await mustPut(store, creation(space, value, { value }))
        const addition = store.add(space, value, { by: 1, id: 'once' })
        await checkRejects(addition, InvalidArgumentError, `adding to ${value}`)
        checkEqual((await store.get(space, value))?.value, value, 'the record')
      }
    },
  },
]
