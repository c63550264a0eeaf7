import { describe, expect, it } from 'vitest'
import { FetchPlanner } from '../../../../../src/features/jobs/core/worker/fetch-planner.ts'

const rate = { rule: { algorithm: 'bucket', count: 10, everyMs: 1_000 } }
const jobsOf = (groups) => [...groups].map((group) => ({ group }))

/** A planner whose first fetch, at 1_000 ms, has found nothing. The store is polled every 5 s. */
function setUp(options = {}, workerOptions = {}) {
  const time = { ms: 1_000 }
  const clock = { monotonicMs: () => time.ms }
  const runtime = { clock, random: { fraction: () => 0.5 }, identity: { process: 'p' } }
  const planner = new FetchPlanner(
    { kind: 'job', node: { runtime }, ...options },
    { ttlMs: 30_000, ...workerOptions },
    { pollMs: 5_000 },
    'w',
    { limits: { current: options ?? {} }, listJobsUsingPermits: () => [] },
  )
  function trip(atMs, response = {}, { slots = 4, releases = false, during = () => {} } = {}) {
    time.ms = atMs
    const request = planner.nextRequest(slots, releases, atMs)
    during()
    planner.onResponse(request, { taken: [], ...response })
    return request
  }
  return { planner, time, trip, first: trip(1_000) }
}

describe('a take', () => {
  it.each([
    ['job', 3, { pins: false, countedAttemptsMax: 2 }],
    ['workflow', undefined, { pins: true }],
  ])('of a %s has a new lease, and goes on after the last group', (kind, attemptsMax, terms) => {
    const { first, trip } = setUp({ kind }, { attemptsMax })
    const take = { limit: 4, after: '', lease: 'w.0@p', ttlMs: 30_000, ...terms }
    expect(first).toEqual({ tends: true, take })
    trip(5_000, { taken: jobsOf('abc') })
    trip(5_001)
    expect(trip(5_002, {}, { releases: true })).toEqual({
      tends: false,
      take: { ...take, after: 'c', lease: 'w.3@p' },
    })
    expect(trip(5_003)).toEqual({})
  })

  it.each([
    [{ taken: jobsOf('aaa') }, 10_000],
    [{ taken: jobsOf('aaaa') }, 5_000],
    [{ taken: jobsOf('ab') }, 5_000],
    [{ taken: jobsOf('a'), isTruncated: true }, 0],
    [{ nextInMs: 300 }, 5_300],
    [{ nextInMs: 1 }, 5_020],
    [{ nextInMs: 9_000 }, 10_000],
    [{ hasMoreDue: true }, 0],
  ])('with the response %j is followed at %i ms', (response, dueAtMs) => {
    const { planner, trip } = setUp()
    trip(5_000, response)
    expect(planner.dueAtMs(1)).toBe(dueAtMs)
  })

  it('shrinks after large inputs, and doubles while it finds jobs', () => {
    const { trip } = setUp()
    const found = { taken: jobsOf('aaa') }
    const responses = [
      found,
      { ...found, isTruncated: true },
      {},
      found,
      found,
      { isTruncated: true },
      {},
    ]
    const limits = responses.map(
      (one) => trip(1_001, one, { slots: 900, releases: true }).take.limit,
    )
    expect(limits).toEqual([500, 500, 7, 7, 14, 28, 1])
  })

  it('is repeated if a job was added while it was in flight', () => {
    const { planner, trip } = setUp()
    trip(5_000, {}, { during: () => planner.onLocalAdd() })
    expect(planner.dueAtMs(1)).toBe(0)
    expect(trip(5_100)).toMatchObject({ tends: false, take: {} })
    expect(planner.dueAtMs(1)).toBe(10_000)
  })

  it.each([
    [1_001, false, false, 5_000],
    [1_001, true, false, 0],
    [5_000, false, true, 0],
  ])('needs a free slot (at %i ms, releases: %s)', (atMs, releases, runsMaintenance, dueAtMs) => {
    const { planner, trip } = setUp()
    expect(trip(atMs, {}, { slots: 0, releases })).toEqual({ tends: runsMaintenance })
    expect(planner.dueAtMs(1)).toBe(dueAtMs)
  })

  it('is sent once a second while a backlog is promoted', () => {
    const { trip } = setUp()
    const requests = [5_000, 5_001, 5_999, 6_000, 6_001].map((atMs) =>
      trip(atMs, { hasMoreDue: true }),
    )
    expect(requests.every(({ tends: runsMaintenance }) => runsMaintenance)).toBe(true)
    expect(requests.map((request) => 'take' in request)).toEqual([true, false, false, true, false])
  })

  it.each([
    ['no limit', 5_000, {}],
    ['a rate', 5_000, { rate }],
    ['permits', 0, { permits: 1 }],
  ])('after a freed slot with %s is due at %i ms', (_title, dueAtMs, limits) => {
    const { planner } = setUp(limits)
    planner.onPermitFreed()
    expect(planner.dueAtMs(1)).toBe(dueAtMs)
  })

  it.each([
    [{ rate }, 1, 999, true],
    [{ rate }, 1, 1_000, false],
    [{ rate }, 0, 0, false],
    [{ permits: 1 }, 1, 0, false],
    [{}, 1, 0, false],
  ])(
    'with %j and %i starting jobs waits after %i ms: %s',
    (limits, starting, afterMs, mustWait) => {
      const { planner, trip, time } = setUp(limits)
      const groups = [{ group: '', waiting: 1, running: 0 }]
      trip(5_000, { surveyed: { gate: 0, nowMs: 0, running: 0, groups } })
      expect(planner.mustWaitForStarts(starting)).toBe(false)
      trip(5_000)
      time.ms += afterMs
      expect(planner.mustWaitForStarts(starting)).toBe(mustWait)
    },
  )
})

describe('maintenance', () => {
  it('runs at each poll, or after ttlMs if that is shorter', () => {
    expect([30_000, 600].map((ttlMs) => setUp({}, { ttlMs }).planner.dueAtMs(1))).toEqual([
      5_000, 1_200,
    ])
  })

  it('runs at most every 20 ms, and once a second without a free slot', () => {
    const { planner, trip } = setUp()
    planner.markJobsAvailable()
    expect([planner.dueAtMs(1), planner.dueAtMs(0)]).toEqual([0, 2_000])
    expect([1_019, 1_020].map((atMs) => trip(atMs).tends)).toEqual([false, true])
  })

  it.each([
    [90_999, 350],
    [91_000, 100],
  ])('at %i ms after a skipped job is due in %i ms', (atMs, inMs) => {
    const { planner, trip } = setUp()
    planner.onNotStarted({})
    trip(atMs, { nextInMs: 100 })
    expect(planner.dueAtMs(1)).toBe(atMs + inMs)
  })

  it.each([
    [14_999, true, 0],
    [15_000, false, 27_500],
  ])('after a failure of %i ms runs: %s', (forMs, runsMaintenance, dueAtMs) => {
    const { planner, trip, time } = setUp()
    trip(5_000, { hasMoreDue: true })
    time.ms += forMs
    planner.onFailure()
    expect(planner.dueAtMs(0)).toBe(0)
    expect(trip(20_000, { hasMoreDue: true }).tends ?? false).toBe(runsMaintenance)
    expect(planner.dueAtMs(1)).toBe(dueAtMs)
    expect(trip(27_500).tends).toBe(true)
  })
})

describe('a notification', () => {
  /** Fetches because of a notification, 300 ms after the last fetch. @returns how long the next one would wait. */
  function notify({ planner, time, trip }, response = {}, options = {}) {
    planner.onNotification()
    trip(time.ms + 300, response, options)
    planner.onNotification()
    return Math.max(0, planner.dueAtMs(1) - time.ms)
  }
  const repeat = (length, call) => Array.from({ length }, call)

  it('is delayed after three misses, up to a limit, until a fetch finds a job', () => {
    const fixture = setUp()
    const waitsMs = repeat(30, () => notify(fixture))
    expect([...waitsMs.slice(0, 6), waitsMs[29]]).toEqual([0, 0, 0, 7.5, 15, 22.5, 187.5])
    expect([notify(fixture, { taken: jobsOf('a') }), notify(fixture)]).toEqual([0, 0])
  })

  it('is no miss if a take was due anyway', () => {
    const fixture = setUp()
    expect(repeat(5, () => notify(fixture, {}, { releases: true }))).toEqual([0, 0, 0, 0, 0])
  })

  it('is no miss if a survey finds a group', () => {
    const fixture = setUp({ permits: 1 })
    const groupCounts = {
      gate: 0,
      nowMs: 0,
      running: 1,
      groups: [{ group: '', waiting: 1, running: 1 }],
    }
    expect(repeat(5, () => notify(fixture, { surveyed: groupCounts }))).toEqual([0, 0, 0, 0, 0])
  })

  it('of a job that this process has added waits 10 ms, and maintenance 100 ms', () => {
    const { planner, trip } = setUp()
    planner.onLocalAdd()
    trip(1_000)
    planner.onNotification()
    expect([planner.dueAtMs(1), trip(1_009)]).toEqual([1_010, {}])
    expect(trip(1_010)).toMatchObject({ tends: false, take: {} })
    expect(planner.dueAtMs(1)).toBe(1_100)
    planner.onNotification()
    expect(trip(1_020).tends).toBe(true)
  })

  it('that is waiting joins a take that is sent anyway', () => {
    const { planner, trip } = setUp()
    planner.onLocalAdd()
    planner.onNotification()
    trip(1_001)
    expect(planner.dueAtMs(1)).toBe(1_100)
  })
})
