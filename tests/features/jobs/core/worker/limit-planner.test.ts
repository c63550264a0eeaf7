import { describe, expect, it } from 'vitest'
import { LimitPlanner } from '../../../../../src/features/jobs/core/worker/limit-planner.ts'

const rate = { rule: { algorithm: 'bucket', count: 10, everyMs: 1_000 } }
const groupOf = (group, waiting, more = {}) => ({ group, waiting, running: 0, ...more })

function setUp(limits, handlers = []) {
  const time = { ms: 1_000 }
  const runtime = { clock: { monotonicMs: () => time.ms }, random: { fraction: () => 0.5 } }
  const planner = new LimitPlanner(
    runtime,
    { limits: { current: limits }, listJobsUsingPermits: () => handlers },
    () => ({ lease: 'L' }),
  )
  /** One round trip for three slots. `taken` has one letter for each job, which is its group. */
  function trip(groups, { taken = '', ...more } = {}) {
    const request = planner.nextRequest('start', 3)
    const groupCounts = groups && { gate: 7, nowMs: 0, running: 0, groups, ...more }
    const pauseMs = planner.onResponse(request, {
      surveyed: groupCounts,
      taken: [...taken].map((group) => ({ group })),
    })
    return { ...request, pauseMs }
  }
  return { planner, time, trip }
}

it.each([
  [{ permits: 1 }, false, true],
  [{ groups: { permits: 1 } }, false, true],
  [{ rate }, true, false],
  [{ groups: { rate } }, true, false],
])('knows the kinds of limit in %j', (limits, hasRate, hasPermits) => {
  expect(setUp(limits).planner).toMatchObject({ hasRate, hasPermits })
})

it('surveys, and then takes the shares however late', () => {
  const { trip, time } = setUp({ permits: 9 })
  const groupCounts = { after: 'start', groupsMax: 3, waitingMax: 3 }
  expect(trip([groupOf('a', 5), groupOf('b', 5)])).toEqual({ survey: groupCounts, pauseMs: 0 })
  time.ms += 5_000
  const shares = [
    { group: 'a', count: 2 },
    { group: 'b', count: 1 },
  ]
  expect(trip([], { taken: 'aab' })).toEqual({
    take: { lease: 'L', gate: 7, shares, rateMs: 0 },
    survey: { ...groupCounts, after: 'a' },
    pauseMs: Infinity,
  })
  expect(trip(undefined)).toEqual({ survey: groupCounts, pauseMs: Infinity })
})

it.each([
  [100, true],
  [101, false],
])('after %i ms, the survey of a take is used: %s', (ageMs, isUsed) => {
  const { trip, time } = setUp({ permits: 9 })
  trip([groupOf('a', 9)])
  trip([groupOf('a', 6)], { taken: 'aaa', gate: 8 })
  time.ms += ageMs
  expect(trip([]).take?.gate).toBe(isUsed ? 8 : undefined)
})

it('backs off while other workers win the takes', () => {
  const { trip } = setUp({ permits: 9 })
  const takes = ['', '', '', '', '', '', '', 'a', '']
  const pausesMs = takes.map((taken) => trip([groupOf('a', 9)], { taken }).pauseMs)
  expect(pausesMs).toEqual([0, 0, 2, 4, 8, 16, 25, 0, 0])
})

it('counts a local handler that has outlived its lease against the permits', () => {
  const { trip } = setUp({ permits: 1 }, [{ job: { group: 'a' }, hasLeaseEnded: true }])
  expect(trip([groupOf('a', 1)]).pauseMs).toBe(1_000)
})

it('refills a rate for the time since the survey', () => {
  const { trip, time } = setUp({ rate })
  expect(trip([groupOf('a', 9)], { rate: 'bucket 0 0.25 9.75' }).pauseMs).toBe(75)
  time.ms += 75
  expect(trip([]).take).toMatchObject({ shares: [{ count: 1 }], rate: 'bucket 75 0 10' })
})

describe('a scan of blocked groups', () => {
  const blocked = (prefix, length, tokens = 0) =>
    Array.from({ length }, (_, at) => groupOf(prefix + at, 1, { rate: `bucket 0 ${tokens} 10` }))
  const first = { after: 'start', groupsMax: 3, waitingMax: 3 }

  it.each([
    ['a short page', blocked('c', 199), 50],
    ['a group that it has seen', [...blocked('c', 199), ...blocked('a', 1)], 50],
    ['an empty page', [], Infinity],
    ['no survey', undefined, Infinity],
  ])('ends at %s', (_title, lastPage, pauseMs) => {
    const { trip } = setUp({ groups: { rate } })
    expect(
      [blocked('a', 3), blocked('b', 200, 0.5), lastPage, []].map((page) => trip(page)),
    ).toEqual([
      { survey: first, pauseMs: 0 },
      { survey: { ...first, after: 'a2', groupsMax: 200 }, pauseMs: 0 },
      { survey: { ...first, after: 'b199', groupsMax: 200 }, pauseMs },
      { survey: first, pauseMs: Infinity },
    ])
  })

  it('ends at a group that can start', () => {
    const { trip } = setUp({ groups: { rate } })
    trip(blocked('a', 3))
    trip([groupOf('free', 1)])
    expect(trip([groupOf('next', 1)], { taken: 'f' }).survey).toEqual({ ...first, after: 'free' })
    expect(trip([]).survey.groupsMax).toBe(3)
  })

  it('does not begin if the whole name is at its limit', () => {
    const { trip } = setUp({ permits: 1 })
    expect(trip(blocked('a', 3), { running: 1 }).pauseMs).toBe(1_000)
  })
})

describe('a refund', () => {
  const stateOf = (spent) => `bucket 0 ${10 - spent} ${spent}`

  /** Has admitted two jobs of group "a" and one of "b". */
  function afterTake(groups, response) {
    const fixture = setUp({ rate, groups: { rate } })
    fixture.trip([groupOf('a', 2), groupOf('b', 1)])
    return { ...fixture, ...fixture.trip(groups, { gate: 8, rate: stateOf(3), ...response }) }
  }

  it('follows a take that got fewer jobs than its shares', () => {
    const { trip, pauseMs } = afterTake([], { taken: 'ab' })
    const shares = [...'ab'].map((group) => ({ group, count: 0, rate: stateOf(1) }))
    const { take, survey: groupCounts } = trip([])
    expect([pauseMs, groupCounts.after]).toEqual([0, 'start'])
    expect(take).toEqual({ lease: 'L', gate: 8, shares, rate: stateOf(2), rateMs: 3_000 })
    expect(trip([]).take).toBeUndefined()
  })

  it('for a job that has not started is merged into the next take', () => {
    const groups = [groupOf('a', 1, { rate: stateOf(2) }), groupOf('c', 1, { rate: stateOf(5) })]
    const { planner, trip } = afterTake(groups, { taken: 'aab' })
    planner.onNotStarted({ lease: 'L', group: 'a' })
    expect(trip([]).take).toMatchObject({
      rate: stateOf(4),
      shares: [
        { group: 'a', count: 1, rate: stateOf(2) },
        { group: 'c', count: 1, rate: stateOf(6) },
        { group: 'b', count: 0, rate: stateOf(1) },
      ],
    })
  })

  it.each([
    ['for a job of the last take', { taken: 'aab' }, 'L', true],
    ['for a job of an earlier take', { taken: 'aab' }, 'K', false],
    ['after the take of another worker', { taken: 'a', gate: 9 }, 'L', false],
    ['after a take that got nothing', { taken: '' }, 'L', false],
  ])('%s', (_title, response, lease, isSent) => {
    const { planner, trip, time, pauseMs } = afterTake([], response)
    planner.onNotStarted({ lease, group: 'a' })
    time.ms += 500
    expect([pauseMs, 'take' in trip([])]).toEqual([Infinity, isSent])
  })
})
