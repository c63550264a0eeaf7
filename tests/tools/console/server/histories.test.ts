import { expect, it } from 'vitest'
import {
  createHistories,
  type Histories,
  pointsKept,
} from '../../../../src/tools/console/server/histories.ts'

const startMs = 1_800_000_000_000
const waiting = 'queues/orders/ready'

function kept(points: readonly (readonly [atMs: number, ready: number])[]): Histories {
  const all = createHistories()
  for (const [atMs, ready] of points) {
    const snapshots = { 'order-1': { 'queues/orders': { ready }, process: { cpuPercent: 7 } } }
    all.add({ nowMs: startMs + atMs, snapshots })
  }
  return all
}

it('keeps 60 points that end now, the highest of each interval, and gaps', () => {
  const all = kept([
    [0, 5],
    [500, 9],
    [1_000, 2],
    [15_000, 3],
  ])
  const points = all.read(waiting, 5_000, startMs + 20_000)
  expect(points).toHaveLength(pointsKept)
  expect(points.slice(-6)).toEqual([null, 9, null, null, 3, null])
  expect(all.read(waiting, 30_000, startMs + 20_000).at(-1)).toBe(9)
})

it('forgets what is older than 60 intervals, though its place is used again', () => {
  const all = kept([
    [0, 5],
    [10 * 60_000, 1],
  ])
  const points = all.read(waiting, 5_000, startMs + 10 * 60_000)
  expect(points.filter((point) => point !== null)).toEqual([1])
  expect(all.read(waiting, 5_000, startMs + 60 * 60_000).every((point) => point === null)).toBe(
    true,
  )
})

it('tells the processes apart, where each has a number of its own', () => {
  const all = kept([[0, 5]])
  expect(all.read('process/order-1/cpuPercent', 5_000, startMs).at(-1)).toBe(7)
  expect(all.read('process/order-2/cpuPercent', 5_000, startMs).at(-1)).toBe(null)
})

it('knows nothing of a name that nobody published', () => {
  expect(
    createHistories()
      .read('queues/none/ready', 5_000, startMs)
      .every((each) => each === null),
  ).toBe(true)
})
