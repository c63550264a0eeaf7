import { allJobs, job } from '../../../../src/api/jobs.ts'
import { limiter, tokenBucket } from '../../../../src/api/resilience.ts'
import { check, names } from '../../harness/checks.ts'
import { probe } from '../../probe.ts'
import {
  costOfWaiting,
  finishesAtStop,
  first,
  idOf,
  inOrder,
  jobReads,
  jobWaits,
  pauseThenResume,
  payloadOf,
  perTenant,
  versioned,
} from './shared.ts'

const options = { concurrency: 8, ttlMs: 60_000 }
const delayMs = 3_600_000
const beginLater = (jobs, id) => jobs.begin('first', { id, delayMs })

export const probes = [
  probe({
    name: 'jobs',
    covers: ['job', 'allJobs'],
    isSimulated: true,
    excess: 'stored',
    takesPadding: true,
    callback: 'worker',
    hasBackgroundWork: true,
    define({ node, scene, version, callback, observe }) {
      const jobs = job(node, 'export', versioned(version))
      jobs.consume((input, { signal }) => callback(idOf(version, input), signal), {
        ...options,
        backoff: ({ id }) => observe(id) ?? 200,
        ...scene.tuning.retries,
      })
      for (const event of ['started', 'completed', 'attemptFailed'])
        jobs.on(event, ({ id }) => observe(id))
      return { ...jobs, all: allJobs(node), reminders: job(node, 'remind') }
    },
    run: (jobs, { id, padding }, { version }) =>
      jobs.begin(payloadOf(version, id, padding), { id }),
    waits: {
      ...jobWaits,
      'watchAll: signal': (jobs, _, limit) => first(jobs.watchAll(limit)),
      'rescheduleAll: signal': (jobs, _, limit) => jobs.rescheduleAll(limit, { delayMs }),
      'allJobs.find: signal': ({ all }, key, limit) => all.find(key, limit),
      'allJobs.list: signal': ({ all }, _, limit) => first(all.list(limit)),
      'allJobs.count: signal': ({ all }, _, limit) => all.count(limit),
    },
    reads: { ...jobReads, 'allJobs.names': ({ all }) => all.names() },
    register: {
      write: ({ reminders }, key, value) =>
        reminders.begin(value, { debounce: { key, delayMs }, tags: { key } }),
      read: async ({ reminders }, key) => (await first(reminders.list({ tags: { key } }))).input,
    },
    writes: {
      methods: {
        begin: async (jobs, id, priority) =>
          (await jobs.begin('', { id, priority, delayMs })).isNew,
        beginAll: async (jobs, id, priority) =>
          (await jobs.beginAll([{ input: '', id, priority, delayMs }]))[0].isNew,
        reschedule: (jobs, id, priority) => jobs.reschedule(id, { priority }),
        cancel: (jobs, id) => jobs.cancel(id),
        retry: (jobs, id) => jobs.retry(id),
        discard: (jobs, id) => jobs.discard(id),
      },
      state: (jobs, id) => jobs.find(id).then((found) => [found?.status, found?.priority]),
    },
    simulatedCases: costOfWaiting((jobs, id) => jobs.run(id, { id })),
    exempt: {
      'cost/waiters':
        'A process polls the jobs that its callers await, in shared reads, so `run` and `wait` cost more the longer the backlog is.',
    },
    cases: {
      'shutdown/batches': finishesAtStop((jobs) =>
        Promise.all(names('repeat', 12).map(() => beginLater(jobs, 'later'))),
      ),
      async 'isolation/backlog'(scene) {
        const own = await scene.define()
        await own.feature.beginAll(names('large', 100).map((input) => ({ input, group: 'large' })))
        await own.feature.begin('small', { group: 'small' })
        await own.node.start()
        const position = scene.calls.indexOf(await scene.entered('small'))
        check(position < 50, `a small tenant waited behind ${position} jobs of a large one`)
      },
      'order/commands': inOrder(
        [beginLater, (jobs, id) => jobs.cancel(id), (jobs, id) => jobs.discard(id), beginLater],
        async (jobs, id, results) => results[3].isNew && (await jobs.find(id)).status === 'delayed',
      ),
      'order/reschedule': inOrder(
        [
          beginLater,
          (jobs, id) => jobs.reschedule(id, { input: 'second', priority: 1 }),
          (jobs, id) => jobs.reschedule(id, { priority: 2 }),
        ],
        async (jobs, id) => (await jobs.find(id)).priority === 2,
      ),
      'order/pause': pauseThenResume,
    },
  }),
  probe({
    name: 'jobs',
    variant: 'listener',
    covers: [],
    engines: ['redis'],
    callback: 'worker',
    define({ node, callback }) {
      const jobs = job(node, 'export')
      jobs.consume(() => {}, options)
      jobs.on('completed', ({ id }) => callback(id))
      return jobs
    },
    run: (jobs, { id }) => jobs.begin(id, { id }),
  }),
  probe({
    name: 'jobs',
    variant: 'quotas',
    covers: [],
    engines: ['redis'],
    isSimulated: true,
    excess: 'stored',
    takesPadding: true,
    callback: 'worker',
    hasBackgroundWork: true,
    define({ node, scene, version, callback, observe }) {
      const rate = tokenBucket({ count: 100_000, everyMs: 1_000 })
      const api = limiter(node, 'api', { rate, outage: 'refuse' })
      const jobs = job(node, 'export', {
        ...versioned(version),
        quotas: (_, { id }) => observe(id) ?? [[api, 'key', { cost: version }]],
      })
      jobs.consume((input, { signal }) => callback(idOf(version, input), signal), {
        ...options,
        ...scene.tuning.retries,
      })
      return jobs
    },
    run: (jobs, { id, padding }, { version }) =>
      jobs.begin(payloadOf(version, id, padding), { id }),
    waits: jobWaits,
    reads: jobReads,
  }),
  probe({
    name: 'jobs',
    variant: 'names',
    covers: [],
    engines: [],
    isSimulated: true,
    excess: 'stored',
    callback: 'worker',
    hasTenants: true,
    define: ({ node, scene, callback }) =>
      perTenant((name) => {
        const jobs = job(node, name)
        jobs.consume((id, { signal }) => callback(id, signal), {
          ...options,
          ...scene.tuning.retries,
        })
        return jobs
      }),
    run: (jobsOf, { key, id }) => jobsOf(key).begin(id, { id }),
  }),
]
