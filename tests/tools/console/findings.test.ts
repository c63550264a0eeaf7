/**
 * What the overview says needs somebody: from views as the server sends them.
 */
import { expect, it } from 'vitest'
import { computeFigures, selectCaches } from '../../../src/tools/console/page/caches/cache-list.ts'
import type { ConsoleView, ProcessView } from '../../../src/tools/console/page/data/view.ts'
import { selectCluster } from '../../../src/tools/console/page/locks/lock-list.ts'
import { collectFindings } from '../../../src/tools/console/page/overview/findings.ts'
import { matches } from '../../../src/tools/console/page/parts/rows.tsx'
import { selectQueues } from '../../../src/tools/console/page/queues/queue-list.ts'
import {
  selectIndexes,
  selectProjections,
} from '../../../src/tools/console/page/read-models/read-model-list.ts'
import { selectServices } from '../../../src/tools/console/page/services/service-list.ts'
import { trackActivity } from '../../../src/tools/console/publishing/activity.ts'
import { trackRecentEvents } from '../../../src/tools/console/publishing/publish-activity.ts'

const nowMs = 1_000_000

const running = (instance: string, more: Partial<ProcessView> = {}): ProcessView => ({
  instance,
  service: instance.replace(/-\d+$/, ''),
  pid: 1,
  state: 'ready',
  restarts: 0,
  startedAtMs: 0,
  lastExit: undefined,
  paused: false,
  answeredAtMs: nowMs,
  ...more,
})

function view(
  snapshots: ConsoleView['snapshots'],
  processes: readonly ProcessView[] = Object.keys(snapshots).map((name) => running(name)),
): ConsoleView {
  const silent = processes
    .filter(({ pid, answeredAtMs }) => pid === null || answeredAtMs !== nowMs)
    .map(({ instance }) => instance)
  const [fresh, old] = [false, true].map((wanted) =>
    Object.fromEntries(
      Object.entries(snapshots).filter(([name]) => silent.includes(name) === wanted),
    ),
  )
  return {
    name: 'shop',
    nowMs,
    sinceMs: 0,
    processes,
    snapshots: fresh ?? {},
    silentSnapshots: old ?? {},
    events: [],
  }
}

const empty = { ready: 0, delayed: 0, inFlight: 0, blocked: 0, dead: 0, oldestMs: 0 }
const queue = (name: string, more: object): object => ({ name, ...empty, ...more })

it('a healthy system needs nobody, however much is in its queues', () => {
  const busy = queue('orders', { ready: 5_000, oldestMs: 900 })
  expect(collectFindings(view({ 'order-1': { 'queues/orders': busy } }))).toEqual([])
})

it('queues that cannot be read are one finding, not a healthy system', () => {
  const down = { error: 'connection refused' }
  const sections = { 'queues/receipts': down, 'queues/orders': down }
  expect(collectFindings(view({ 'order-2': sections, 'order-1': sections }))).toMatchObject([
    {
      title: 'queues/orders and 1 more cannot be read',
      why: expect.stringContaining('order-1 says: connection refused'),
    },
  ])
})

it('what is broken comes before what is slow, and a cause before its effects', () => {
  const found = collectFindings(
    view(
      {
        'order-1': {
          'queues/orders': queue('orders', { ready: 81, oldestMs: 6_400 }),
          'queues/receipts': queue('receipts', { dead: 7 }),
        },
        'gateway-1': {
          invariants: { checks: [{ name: 'money-conserved', ok: false, detail: '1 ≠ 2' }] },
        },
      },
      [running('order-1'), running('gateway-1'), running('payment-1', { paused: true })],
    ),
  )
  expect(found.map(({ title }) => title)).toEqual([
    '“Money conserved” does not hold',
    'payment-1 is paused',
    'The oldest message of orders waits 6.4 s',
    '7 dead letters in receipts',
  ])
})

it('of two processes that see one queue, the one that looked last is right', () => {
  const [queues] = [
    selectQueues(
      view(
        {
          'a-1': { 'queues/q': queue('q', { ready: 9 }) },
          'b-1': { 'queues/q': queue('q', { ready: 2 }) },
        },
        [running('a-1', { answeredAtMs: nowMs - 60_000 }), running('b-1')],
      ),
    ),
  ]
  expect(queues.map(({ ready, old }) => [ready, old])).toEqual([[2, false]])
})

it('several consumers of one process are listed apart, so that each can be paused', () => {
  const consumer = (inFlight: number) => ({ queue: 'q', inHand: inFlight, concurrency: 4 })
  const parts = {
    'queues/q': queue('q', {}),
    'consumers/q': consumer(1),
    'consumers/q 2': consumer(2),
  }
  const [found] = selectQueues(view({ 'a-1': parts }, [running('a-1')]))
  expect(found?.consumers).toMatchObject([
    { label: 'q', inHand: 1 },
    { label: 'q 2', inHand: 2 },
  ])
})

it('a cluster without a majority says so; its dead leader no longer leads', () => {
  const member = (id: string, role: string) => ({
    [`raft/${id}`]: {
      id,
      role,
      term: 4,
      commit: 10,
      applied: 10,
      logBytes: 1,
      followers: [],
      configuration: { voters: ['a', 'b', 'c'], outgoing: [], learners: [] },
    },
  })
  const snapshots = {
    a: member('a', 'leader'),
    b: member('b', 'follower'),
    c: member('c', 'follower'),
  }
  expect(selectCluster(view(snapshots))).toMatchObject({ leader: 'a', spare: 1 })
  const dead = { pid: null, state: 'resting' }
  const halved = view(snapshots, [running('a', dead), running('b', dead), running('c')])
  expect(selectCluster(halved)).toMatchObject({ leader: undefined, spare: -1 })
  expect(collectFindings(halved)[0]).toMatchObject({
    tone: 'bad',
    title: 'The cluster has no leader: locks are refused',
    why: 'a and b do not answer, and the others are no majority.',
  })
})

it('a search wants every word, in any case and order', () => {
  expect(matches('1 ORDER', 'order-1')).toBe(true)
  expect(matches('order 2', 'order-1')).toBe(false)
  expect(matches('', 'order-1')).toBe(true)
})

it('a caller that is refused often is an alert', () => {
  const alert = { caller: 'search', service: 'bank', procedure: 'pay', atMs: nowMs }
  expect(collectFindings(view({ 'bank-1': { 'refused-callers': [alert] } }))).toMatchObject([
    { tone: 'bad', title: 'search is refused again and again', at: ['processes', 'bank-1'] },
  ])
})

/** Ten calls of each duration, by service. */
function measured(
  served: Record<string, number>,
  made: Record<string, number> = {},
  readAtMs = 1_000,
) {
  let atMs = 0
  const { measure, read } = trackActivity(() => atMs)
  for (const [name, calls] of Object.entries({ rpcServedMs: served, rpcCallMs: made })) {
    for (const [service, ms] of Object.entries(calls)) {
      for (let call = 0; call < 10; call++) measure(name, ms, { service, outcome: 'ok' })
    }
  }
  atMs = readAtMs
  return { activity: read() }
}
const findingTitles = (snapshots: ConsoleView['snapshots']) =>
  collectFindings(view(snapshots)).map(({ title }) => title)

it.each([
  [5, 5, 5, []],
  [900, 5, 5, ['order is slow']],
  [5, 900, 5, ['payment is slow']],
  [5, 5, 900, ['bank is slow']],
  [2_000, 5, 900, ['order is slow', 'bank is slow']],
])(
  'in a chain that takes %i, %i and %i ms, only the cause is a finding',
  (order, payment, bank, titles) => {
    const snapshots = {
      'web-1': measured({}, { order: order + payment + bank }),
      'order-1': measured({ order: order + payment + bank }, { payment: payment + bank }),
      'payment-1': measured({ payment: payment + bank }, { bank }),
    }
    expect(findingTitles(snapshots)).toEqual(titles)
  },
)

it('a release is named only if it alone is slow, and old calls are forgotten', () => {
  const at = (release: string, payment: number) => ({ ...measured({ payment }), node: { release } })
  expect(findingTitles({ a: at('1', 5), b: at('2', 900) })).toEqual([
    'payment is slow in release 2',
  ])
  expect(findingTitles({ a: at('2', 5), b: at('2', 900) })).toEqual(['payment is slow'])
  expect(findingTitles({ a: measured({ payment: 900 }, {}, 21_000) })).toEqual([])
})

it('a raised alert is one finding, and so is a breaker until it closes', () => {
  const alert = (state: string) => ({ 'alerts/wait': { name: 'wait', state, error: 'no reading' } })
  expect(findingTitles({ a: alert('pending'), b: alert('raised'), c: alert('raised') })).toEqual([
    'The alert wait is raised',
  ])
  const { event, breakers } = trackRecentEvents(() => nowMs)
  const after = (name: string) => {
    event(name, { policy: 'bank' })
    return findingTitles({
      a: { 'policies/bank': { name: 'bank', rules: [] }, breakers: breakers() },
    })
  }
  expect([after('circuitOpened'), after('circuitClosed')]).toEqual([
    ['The breaker of bank is open'],
    [],
  ])
})

it('the calls of a process with two services are drawn once, under its own name', () => {
  const figures = (service: string) => ({
    service,
    calls: 10,
    errors: 0,
    perSecond: 1,
    totalMs: 50,
    p50Ms: 5,
    p99Ms: 9,
  })
  const serving = (...names: string[]) => ({
    activity: { served: names.map(figures), made: [figures('payment')], sent: [], handled: [] },
  })
  const services = selectServices(
    view({
      'office-1': serving('office', 'gift-cards'),
      'app-1': serving('a', 'b'),
      'web-1': serving('shop'),
    }),
  )
  const { incoming = [], calls } = services.find(({ service }) => service === 'payment') ?? {}
  expect(incoming.map(({ from }) => from).sort()).toEqual(['app', 'office', 'shop'])
  expect(calls).toBe(30)
})

it('reports a failing cache server, and adds up the counts of all processes', () => {
  const counts = { nearHits: 5, sharedHits: 3, staleHits: 0, misses: 2, loads: 2 }
  const recent = { spanMs: 1_000, counts, loadTimes: { count: 2, totalMs: 30, longestMs: 20 } }
  const servers = [
    { server: 'a', state: 'closed' },
    { server: 'b', state: 'open' },
  ]
  const now = view({
    'web-1': { 'caches/prices': { ...counts, recent, servers } },
    'web-2': { 'caches/prices': { ...counts, misses: 14 } },
  })
  expect(collectFindings(now)).toMatchObject([
    { title: 'The cache prices cannot use 1 of its 2 servers', at: ['caches', 'prices'] },
  ])
  expect(computeFigures(selectCaches(now)[0].reports)).toMatchObject({
    hitRatio: 0.8,
    nearRatio: 0.5,
    sharedRatio: 0.3,
    loadMeanMs: 15,
    lifetimeHitRatio: 0.5,
  })
})

const following = { version: 1, lagMs: 0, sources: [], parkedCount: 0, parked: [] }

it('a projection is unknown if it cannot be read, or its processes are silent', () => {
  const snapshots = {
    'web-1': { 'projections/a': { error: 'no route' } },
    'web-2': { 'projections/a': following, 'projections/c': following },
  }
  const processes = [running('web-1'), running('web-2', { answeredAtMs: 0 })]
  expect(selectProjections(view(snapshots, processes))).toMatchObject([
    { name: 'a', state: 'unknown', unknownBecause: 'web-1 cannot read it: no route' },
    { name: 'c', state: 'unknown', unknownBecause: 'No process that defines it answers.' },
  ])
})

it('reports the failures of a projection that only one of its processes knows', () => {
  const key = { aggregate: 'order', key: '订单-7' }
  const parked = (error?: string) => ({ ...following, parkedCount: 1, parked: [{ ...key, error }] })
  const blocked = { ...key, revision: 3, error: 'no tax rate', isRebuild: false }
  const now = view({
    'web-1': { 'projections/a': { checkpoint: 7 }, 'projections/b': parked() },
    'web-2': { 'projections/a': following, 'projections/c': { ...following, lagMs: 61_000 } },
    'web-3': { 'projections/a': { ...following, blocked }, 'projections/b': parked('too long') },
  })
  expect(collectFindings(now)).toMatchObject([
    { title: 'The projection a is blocked', why: 'Revision 3 of order 订单-7 fails: no tax rate' },
    { title: '1 parked key in the projection b' },
    { title: 'The projection c is behind' },
  ])
  expect(selectProjections(now)[1]?.report?.part.parked).toEqual([{ ...key, error: 'too long' }])
})

it('during a deploy, an index has the fill of its newest generation and the worst lag', () => {
  const source = { lagMs: 0, waitingChanges: 0, failedRows: 0 }
  const next = { generation: 2, serving: 1, fill: { done: 5 }, source }
  const deploy = (figures: object) =>
    view({
      'web-1': {
        'searchIndexes/a': { generation: 1, serving: 1, source: { ...source, ...figures } },
      },
      'web-2': { 'searchIndexes/a': next },
    })
  expect(selectIndexes(deploy({ lagMs: 900 }))).toMatchObject([
    { state: 'rebuilding', report: { part: { fill: { done: 5 }, source: { lagMs: 900 } } } },
  ])
  const titles = (figures: object) => collectFindings(deploy(figures)).map(({ title }) => title)
  expect(titles({ lagMs: 900 })).toEqual([])
  expect(titles({ lagMs: 61_000 })).toEqual(['The search index a is behind'])
  expect(titles({ failedRows: 2 })).toEqual(['The search index a cannot load 2 rows'])
})
