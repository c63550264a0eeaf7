/**
 * Seeded streams with skewed, lagging, idle and added partitions, and DuckDB's answer for them. DuckDB derives the watermark,
 * the late events and the results from the steps alone.
 */
import {
  aggregation,
  count,
  fold,
  max,
  min,
  sessionWindow,
  sliding,
  sum,
  tumbling,
  type Window,
} from '../../../src/api/compute.ts'
import type { Topic } from '../../../src/api/messaging.ts'
import type { HoldfastNode } from '../../../src/core/ports/node.ts'
import { createDraws } from '../../../src/testing/simulator/seeded-random.ts'
import { entriesOf } from '../../scenarios/windows/windows.sim.ts'
import { duckdbInstance } from '../batch/sql-engines/install.mjs'

export interface Bid {
  readonly id: string
  readonly key: string
  readonly at: number
  readonly price: number
}

/** A burst of events to one partition. The aggregation reads it before the next is sent. */
export interface Step {
  /** How many partitions the topic has from now on. */
  readonly partitions: number
  readonly isRestart: boolean
  readonly partition: number
  readonly bids: readonly Bid[]
}

export interface Answer {
  readonly results: string[]
  readonly late: string[]
}

export const partitionsMax = 4
const lateMaxMs = 30
const endMs = 1e6

export const windows: readonly Window[] = [
  tumbling({ sizeMs: 100, offsetMs: 7 }),
  sliding({ sizeMs: 250, everyMs: 60 }),
  sessionWindow({ gapMs: 40 }),
]

export function randomSteps(seed: number, length: number): Step[] {
  const draws = createDraws(seed)
  const lagsMs = [0, 400, 150, 300]
  let partition = 0
  const steps = Array.from({ length }, (_, step): Step => {
    const partitions = step < length / 3 ? 2 : step < (2 * length) / 3 ? 3 : partitionsMax
    if (draws.happens(0.6)) partition = draws.below(partitions)
    const bids = Array.from({ length: 1 + draws.below(partition === 0 ? 12 : 4) }, (_, index) => {
      const delayMs = draws.below(draws.happens(0.25) ? 600 : lateMaxMs)
      return {
        id: `${step}-${index}`,
        key: draws.pick(['热门', '热门', '热门', 'b', 'c']),
        at: 2_000 + 25 * step - (lagsMs[partition] as number) - delayMs,
        price: draws.below(100) - 10,
      }
    })
    return { partitions, isRestart: step > 0 && draws.happens(0.08), partition, bids }
  })
  for (let last = 0; last < partitionsMax; last++) {
    const bids = [{ id: `end-${last}`, key: 'end', at: endMs, price: 1 }]
    steps.push({ partitions: partitionsMax, isRestart: false, partition: last, bids })
  }
  return steps
}

export function auctions(
  node: HoldfastNode,
  name: string,
  from: Topic<Bid>,
  window: Window,
  quietMs: number,
): void {
  const squares = fold({
    name: 'squares',
    empty: () => ({ sum: 0 }),
    add: (state, price: number) => ({ sum: state.sum + price * price }),
    merge: (state, other) => Object.assign(other, { sum: state.sum + other.sum }),
    result: (state) => state.sum,
  })
  aggregation(node, name, {
    from,
    where: ({ price }) => price > 0,
    at: ({ at }) => at,
    key: ({ key }) => key,
    value: ({ price }) => price,
    summary: { bids: count(), total: sum(), low: min(), high: max(), squares },
    window,
    lateMaxMs,
    quietMs,
  })
}

export async function holdfastAnswer(node: HoldfastNode, name: string): Promise<Answer> {
  const logs = await node.port('logs')
  const results = (await entriesOf(logs, name)).map(({ body }) => {
    const { key, start, end, value } = JSON.parse(body)
    return [key, Date.parse(start), Date.parse(end), ...Object.values(value)].join(' ')
  })
  const late = (await entriesOf(logs, `${name}.late`)).map(({ body }) => JSON.parse(body).id)
  return { results: results.sort(), late: late.sort() }
}

/** The watermark before each step. A partition holds it for `activeSteps` after its last event or its creation. */
const watermarks = (activeSteps: number): string => `
  progress AS (
    SELECT s.step, p.part,
      (SELECT coalesce(max(t), -1e12) FROM events e WHERE e.part = p.part AND e.step <= s.step) AS t,
      EXISTS (FROM steps o WHERE o.step BETWEEN s.step - ${activeSteps - 1} AND s.step
        AND (o.part = p.part OR o.step = (SELECT min(step) FROM steps WHERE parts > p.part))) AS active
    FROM steps s JOIN range(${partitionsMax}) p(part) ON p.part < s.parts),
  marks AS (
    SELECT step + 1 AS step, max(min(t) FILTER (active)) OVER (ORDER BY step) - ${lateMaxMs} AS mark
    FROM progress GROUP BY progress.step),
  bids AS (
    SELECT e.*, coalesce(mark, -1e12) AS mark FROM events e LEFT JOIN marks USING (step) WHERE price > 0)`

const fixedWindows = ({ sizeMs, everyMs, offsetMs }: Exclude<Window, { gapMs: number }>) => `
  counted AS (
    SELECT id, key, price, lo, lo + ${sizeMs} AS hi
    FROM bids JOIN range(${offsetMs}, 100000, ${everyMs}) w(lo) ON t >= lo AND t < lo + ${sizeMs}
    WHERE lo + ${sizeMs} > mark)`

/** Sessions of the events that are not in the table `late`. */
const sessions = (gapMs: number): string => `
  gaps AS (
    SELECT *, coalesce(t - lag(t) OVER (PARTITION BY key ORDER BY t, n) >= ${gapMs}, true) AS starts
    FROM bids WHERE key <> 'end' AND id NOT IN (FROM late)),
  numbered AS (SELECT *, sum(starts::INT) OVER (PARTITION BY key ORDER BY t, n) AS nth FROM gaps),
  counted AS (
    SELECT id, key, price, min(t) OVER one AS lo, max(t) OVER one + ${gapMs} AS hi
    FROM numbered WINDOW one AS (PARTITION BY key, nth))`

/** Whether the event `e` is late for the sessions that the events before it have formed. */
const isLateForSessions = (gapMs: number, n: unknown): string => `
  WITH bids AS (FROM arrived WHERE n < ${n}), ${sessions(gapMs)}
  INSERT INTO late SELECT id FROM arrived e WHERE n = ${n} AND (
    EXISTS (FROM counted c WHERE c.key = e.key AND hi > t AND hi <= mark)
    OR t + ${gapMs} <= mark AND NOT EXISTS (FROM counted c WHERE c.key = e.key AND t >= lo AND t < hi))`

export async function duckdbAnswer(
  steps: readonly Step[],
  window: Window,
  activeSteps: number,
): Promise<Answer> {
  const instance = await duckdbInstance(':memory:', { threads: '1' })
  const connection = await instance.connect()
  const lines = async (sql: string): Promise<string[]> =>
    (await connection.runAndReadAll(sql)).getRows().map((row: unknown[]) => row.join(' '))
  const stepRows = steps.map((one, n) => `(${n}, ${one.partition}, ${one.partitions})`)
  const eventRows = steps
    .flatMap(({ bids, partition }, step) => bids.map((bid) => ({ ...bid, step, partition })))
    .map((e, n) => `(${n}, ${e.step}, ${e.partition}, '${e.id}', '${e.key}', ${e.at}, ${e.price})`)
  try {
    await connection.run(`
      CREATE TABLE steps AS FROM (VALUES ${stepRows}) v(step, part, parts);
      CREATE TABLE events AS FROM (VALUES ${eventRows}) v(n, step, part, id, key, t, price);
      CREATE TABLE arrived AS WITH ${watermarks(activeSteps)} FROM bids WHERE key <> 'end';
      CREATE TABLE late (id TEXT)`)
    if (window.window === 'session') {
      for (const n of await lines('SELECT n FROM arrived WHERE t < mark ORDER BY n'))
        await connection.run(isLateForSessions(window.gapMs, n))
    }
    const counted = window.window === 'session' ? sessions(window.gapMs) : fixedWindows(window)
    const tables = `WITH bids AS (FROM arrived), ${counted}`
    const results = await lines(`${tables}
      SELECT key, lo, hi, count(*), sum(price), min(price), max(price), sum(price * price)
      FROM counted GROUP BY key, lo, hi`)
    const late = await lines(`${tables} SELECT id FROM bids EXCEPT SELECT id FROM counted`)
    return { results: results.sort(), late: late.sort() }
  } finally {
    connection.closeSync()
    instance.closeSync()
  }
}
