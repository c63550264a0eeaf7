import { expect, it } from 'vitest'
import { inVirtualTime } from '../../../../../src/api/testing.ts'
import { sleep } from '../../../../../src/core/runtime/sleep.ts'
import { registerWorker } from '../../../../../src/features/jobs/core/worker/dispatcher.ts'

const named = (length, worker = {}) =>
  Array.from({ length }, (_, at) => ({ name: `${at}`, ...worker }))

/** Runs workers that each send `count` requests. @returns the start and the names of each round trip. */
const dispatch = (workers, { isSerial = false, tripMs = 5, result = {} } = {}) =>
  inVirtualTime(async (_world, runtime) => {
    const beganMs = runtime.clock.monotonicMs()
    const trips = []
    async function exchange(requests) {
      trips.push([
        Math.round(runtime.clock.monotonicMs() - beganMs),
        requests.map(({ name }) => name),
      ])
      await sleep(runtime.timers, tripMs)
      return requests.map(() => ({ taken: [], ...result }))
    }
    const client = { batch: { isSerial, exchange } }
    const registrations = workers.map(({ name, count = 1, isFailing = false, request }) =>
      registerWorker(runtime, client, {
        name,
        isFailing: () => isFailing,
        dueAtMs: () => (count > 0 ? 0 : Infinity),
        nextRequest: () => ({ writes: [], ...request }),
        reportIfUnresponsive() {},
        onResponse: () => void count--,
      }),
    )
    await sleep(runtime.timers, 200)
    for (const { leave } of registrations) leave()
    return trips
  })

const writes = (length, write = {}) => ({ request: { writes: Array(length).fill(write) } })

it.each([
  [
    '200 names',
    named(401),
    {},
    [
      [0, 200],
      [0, 200],
      [5, 1],
    ],
  ],
  [
    '200 names, one at a time',
    named(201),
    { isSerial: true },
    [
      [0, 200],
      [5, 1],
    ],
  ],
  [
    '500 writes',
    named(3, writes(250)),
    {},
    [
      [0, 2],
      [0, 1],
    ],
  ],
  [
    '2 MB',
    named(3, writes(1, { progress: 'x'.repeat(1_000_000) })),
    {},
    [
      [0, 2],
      [0, 1],
    ],
  ],
  [
    'one worker of a name',
    named(2, { name: 'a' }),
    {},
    [
      [0, 1],
      [0, 1],
    ],
  ],
])('a round trip has at most %s', async (_title, workers, options, expected) => {
  const trips = await dispatch(workers, options)
  expect(trips.map(([atMs, names]) => [atMs, names.length])).toEqual(expected)
})

it('sends failing workers alone, and one at a time', async () => {
  const workers = [...'aXYb'].map((name) => ({ name, isFailing: name < 'a' }))
  expect(await dispatch(workers)).toEqual([
    [0, ['a', 'b']],
    [0, ['X']],
    [5, ['Y']],
  ])
  expect(await dispatch(workers.slice(1))).toEqual([
    [0, ['X']],
    [0, ['b']],
    [5, ['Y']],
  ])
})

it('rotates the names', async () => {
  const trips = await dispatch(named(3, { count: 3 }))
  expect(trips.map(([, names]) => names.join(''))).toEqual(['012', '120', '201'])
})

const taking = { count: 2, request: { take: { limit: 1 } } }

it.each([
  ['8 short takes', named(8, taking), {}, 10],
  ['8 short takes in 30 ms', named(8, taking), { tripMs: 30 }, 40],
  ['7 short takes', named(7, taking), {}, 5],
  ['8 full takes', named(8, taking), { result: { taken: [{}] } }, 5],
  ['8 truncated takes', named(8, taking), { result: { isTruncated: true } }, 5],
  [
    '8 short takes and a full one',
    [...named(8, { count: 2, request: { take: { limit: 2 } } }), { ...taking, name: 'backlog' }],
    { result: { taken: [{}] } },
    5,
  ],
  ['8 short takes among 16 names', [...named(8, taking), ...named(16).slice(8)], {}, 10],
  ['8 short takes among 17 names', [...named(8, taking), ...named(17).slice(8)], {}, 5],
])('paces the round trip after %s', async (_title, workers, options, nextMs) => {
  expect((await dispatch(workers, options)).map(([atMs]) => atMs)).toEqual([0, nextMs])
})
