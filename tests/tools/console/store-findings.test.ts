/**
 * What the overview concludes from the store.
 */
import { expect, it } from 'vitest'
import { assessHealth } from '../../../src/tools/console/page/overview/health.ts'
import { storeFindings } from '../../../src/tools/console/page/overview/store-findings.ts'
import { trackRecentEvents } from '../../../src/tools/console/publishing/publish-activity.ts'
import { workStatuses } from '../../../src/tools/console/work/jobs/actions.ts'
import { statuses as scheduleStatuses } from '../../../src/tools/console/work/schedules/schedule-group.ts'

const none = { completed: 0, failed: 0, failedAttempts: 0 }
const well = {
  ready: 0,
  oldestMs: 0,
  expired: 0,
  backlog: [],
  recent: none,
  earlier: none,
  workers: { count: 1, concurrency: 10 },
}
const nobody = { count: 0, concurrency: 0 }
const statuses = { ...workStatuses, schedule: scheduleStatuses, message: [] }

const respond = (kind, more) => ({
  [kind]: {
    output: {
      kind,
      statuses: statuses[kind],
      names: [{ name: 'mail', counts: {}, actions: [], ...more }],
    },
  },
})
const titles = (health, more = {}, kind = 'job') =>
  storeFindings(respond(kind, { health: { ...well, ...health }, ...more })).map(
    ({ title }) => title,
  )
const backlog = (...counts) => counts.map((ready, at) => ({ ready, agoMs: 40_000 - at * 15_000 }))
const attempts = (failedAttempts, completed) => ({ ...none, failedAttempts, completed })
const waits = { ready: 500, oldestMs: 20_000 }
const old = { ready: 5, oldestMs: 61_000 }
const limited = ['mail is held back by a limit']

it.each([
  ['a name without work needs no worker', { workers: nobody }, []],
  ['a restart is no outage', { ready: 5, oldestMs: 4_000, workers: nobody }, []],
  ['nobody works', { ...waits, workers: nobody }, ['mail has no worker']],
  ['the store lists no workers', { ...waits, workers: undefined }, []],
  [
    'the workers are resized to 0',
    { ...waits, workers: { count: 2, concurrency: 0 } },
    ['The workers of mail have a concurrency of 0'],
  ],
  ['it grows', { ...waits, backlog: backlog(100, 300, 400) }, ['The backlog of mail is growing']],
  ['it has all its permits', { ...old, leased: 2, limits: { permits: 2 } }, limited],
  ['a rate leaves workers idle', { ...old, leased: 0, limits: { hasOthers: true } }, limited],
  [
    'workers are full below the limits',
    { ...old, leased: 10, limits: { permits: 50, hasOthers: true } },
    ['mail has an old backlog'],
  ],
  [
    'a version is missing',
    { stranded: { id: 'a', version: 2 } },
    ['No worker of mail has version 2'],
  ],
  ['a secret is missing', { stranded: { id: 'a' } }, ['A worker of mail cannot read its jobs']],
  ['a burst is worked off', { ...waits, backlog: backlog(10, 900, 700) }, []],
  ['it varies a little', { ...waits, backlog: backlog(480, 490, 495) }, []],
  ['a lease has expired', { ready: 1, oldestMs: 6_000, expired: 1 }, ['1 expired lease in mail']],
  ['a lease is about to be taken over', { ready: 1, oldestMs: 300, expired: 1 }, []],
  [
    'failures rise',
    { recent: attempts(20, 80), earlier: attempts(10, 990) },
    ['Failures of mail are rising'],
  ],
  ['failures are as usual', { recent: attempts(20, 80), earlier: attempts(150, 850) }, []],
  ['a few attempts fail', { recent: attempts(2, 1) }, []],
  [
    'all has failed for an hour',
    { recent: attempts(20, 0), earlier: attempts(100, 0) },
    ['Many attempts of mail fail'],
  ],
  [
    'a failure was not retained',
    { recent: { completed: 900, failed: 1, failedAttempts: 1 }, forgetsFailures: true },
    ['1 job of mail failed in the last 10 minutes'],
  ],
  ['all failures were retried', { recent: { completed: 6, failed: 6, failedAttempts: 18 } }, []],
])('%s', (_, health, expected) => expect(titles(health)).toEqual(expected))

it('says that a name is paused instead of blaming its workers', () => {
  expect(titles({ ...waits, workers: nobody }, { isPaused: true })).toEqual(['mail is paused'])
})

it('reports parked runs, failed work, and late and failing schedules, each with a link and a remedy', () => {
  const found = storeFindings({
    ...respond('workflow', { counts: { parked: 2, failed: 1, running: 9 }, health: well }),
    ...respond('schedule', { counts: { late: 4, failing: 3, paused: 1 } }),
  })
  expect(found.map(({ title, work }) => [title, work.status])).toEqual([
    ['4 late schedules in mail', 'late'],
    ['3 failing schedules in mail', 'failing'],
    ['2 parked runs in mail', 'parked'],
    ['1 failed run in mail', 'failed'],
  ])
  expect(found.filter(({ remedy }) => !remedy)).toEqual([])
})

const view = { nowMs: 0, processes: [], snapshots: {}, silentSnapshots: {}, events: [] }
const results = respond('job', { health: well })
const read = { view, isLive: true, readsStore: true, kinds: ['job'], answers: results, stale: [] }

it('is calm once all of the store has been read', () => {
  expect(assessHealth(read)).toEqual({ findings: [], verdict: 'Nothing needs you now.' })
})

it.each([
  ['the session is unknown', { readsStore: undefined, kinds: [], answers: {} }],
  ['it has no store', { readsStore: false, kinds: [], answers: {} }],
  ['a kind has not answered', { kinds: ['job', 'schedule'] }],
  ['an answer is old', { stale: ['job'] }],
  ['the server is lost', { isLive: false }],
  ['the store fails', { answers: { job: { ...results.job, error: 'connection refused' } } }],
  [
    'schedules are being counted',
    { answers: { ...results, ...respond('schedule', { isPartial: true }) } },
  ],
  [
    'messages wait while no process runs',
    {
      answers: {
        ...results,
        ...respond('message', { facts: [{ label: 'Oldest', durationMs: 99_000 }] }),
      },
    },
  ],
])('is not calm while %s', (_, change) => {
  const { findings, verdict } = assessHealth({ ...read, ...change })
  expect(verdict ?? findings[0].title).not.toBe('Nothing needs you now.')
})

it('counts different errors apart, and lets a storm of them displace no other event', () => {
  let nowMs = 0
  const { event, events } = trackRecentEvents(() => nowMs++)
  const fail = (id, error) => event('jobAttemptFailed', { name: 'mail', id, error })
  event('jobHistoryLost', { error: 'timeout' })
  for (let id = 0; id < 100; id += 1) fail(id, `no such user ${id}`)
  for (let id = 0; id < 30; id += 1) fail(id, id % 3 === 0 ? 'bounced' : 'refused')
  expect(events().map(({ sentence, count }) => [sentence.split(': ').at(-1), count])).toEqual([
    ['refused', 20],
    ['bounced', 10],
    ['no such user 99', 1],
    [expect.stringContaining('timeout'), 1],
  ])
})
