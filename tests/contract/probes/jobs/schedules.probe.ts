import { cronCoordinator, schedule } from '../../../../src/api/compute.ts'
import { job, schedules } from '../../../../src/api/jobs.ts'
import { check, eventually } from '../../harness/checks.ts'
import { probe } from '../../probe.ts'
import { finishesAtStop, first, idOf, payloadOf, versioned } from './shared.ts'

const ttlMs = 60_000
const everyMs = 86_400_000
const nameOf = (id) => (id === 'bad' ? 'cleanup' : 'report')
const requested = (scene, name) => scene.once(name, () => [])

export const probes = [
  probe({
    name: 'schedules',
    covers: ['schedules'],
    isSimulated: true,
    excess: 'stored',
    callback: 'worker',
    hasBackgroundWork: true,
    define({ node, scene, version, callback }) {
      const to = job(node, 'digest', versioned(version))
      to.consume((input, { signal }) => callback(idOf(version, input), signal), {
        concurrency: 8,
        ttlMs,
        ...scene.tuning.retries,
      })
      return { ...schedules(node, 'digest', { to }), version }
    },
    async run(digests, { id }, { version }) {
      await digests.set(id, { everyMs, input: payloadOf(version, id) })
      await digests.trigger(id)
    },
    waits: { 'list: signal': (digests, _, limit) => first(digests.list(limit)) },
    reads: { find: (digests, key) => digests.find(key), list: (digests) => first(digests.list()) },
    register: {
      write: (digests, key, priority) =>
        digests.set(key, { everyMs, priority, input: payloadOf(digests.version, key) }),
      remove: (digests, key) => digests.delete(key),
      read: async (digests, key) => (await digests.find(key))?.priority,
    },
    writes: {
      methods: {
        set: (digests, key, priority) => digests.set(key, { everyMs, priority, input: key }),
        pause: (digests, key) => digests.pause(key),
        resume: (digests, key) => digests.resume(key),
        trigger: (digests, key) => digests.trigger(key),
        delete: (digests, key) => digests.delete(key),
      },
      state: (digests, key) =>
        digests.find(key).then((found) => [found?.priority, found?.isPaused]),
    },
    cases: {
      'shutdown/changes': finishesAtStop((digests) =>
        Promise.all([1, 2, 3].map((priority) => digests.set('later', { everyMs, priority }))),
      ),
    },
  }),
  probe({
    name: 'schedules',
    variant: 'function',
    covers: ['schedule'],
    engines: ['redis'],
    callback: 'worker',
    callers: 1,
    hasBackgroundWork: true,
    define({ node, version, scene, callback }) {
      const define = (name) =>
        schedule(node, name, {
          cron: `0 ${version} 29 2 *`,
          timeZone: 'UTC',
          ttlMs,
          run: ({ signal }) =>
            Promise.all(
              requested(scene, name)
                .splice(0)
                .map((id) => callback(id, signal)),
            ),
        })
      // The others are rarely due, and so rarely use the server.
      schedule(node, 'tick', { cron: '*/5 * * * * *', timeZone: 'UTC', run() {} })
      return { report: define('report'), cleanup: define('cleanup') }
    },
    run(defined, { id }, { scene }) {
      requested(scene, nameOf(id)).push(id)
      return defined[nameOf(id)].trigger()
    },
    cases: {
      async 'order/pause'(scene) {
        const { node } = await scene.start()
        let runs = 0
        const ticking = schedule(node, 'often', {
          cron: '* * * * * *',
          timeZone: 'UTC',
          run: () => void runs++,
        })
        await eventually(() => runs > 0, 'it never ran')
        await Promise.all([ticking.pause(), ticking.resume()])
        runs = 0
        await eventually(() => runs > 1, 'resume() overtook pause()')
      },
    },
  }),
  probe({
    name: 'schedules',
    variant: 'node-cron',
    covers: ['cronCoordinator'],
    engines: ['redis'],
    define: ({ node }) => cronCoordinator(node),
    run: async (coordinator, { id }) =>
      check(await coordinator.shouldRun(id, ttlMs), 'nobody runs a due time'),
    reads: { shouldRun: (coordinator, key) => coordinator.shouldRun(key, ttlMs) },
  }),
]
