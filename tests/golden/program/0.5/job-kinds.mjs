/** Pauses and schedules. See `../store-kinds.mjs` for the form. */
import { schedule } from 'holdfast/compute'
import { job, schedules } from 'holdfast/jobs'
import { decadesMs } from '../0.3/shared.mjs'
import { all, until, yearMs } from '../waiting.mjs'
import { onSqlServer } from './shared.mjs'

const kept = { retainMs: decadesMs }

export const kinds = {
  'pauses with an end': {
    needs: ['jobs'],
    expected: { isPaused: true, isEndAsBefore: true, results: ['read', 'read'] },
    define({ node, mode }, facts) {
      const [long, short] = [job(node, 'paused-long', kept), job(node, 'paused-short', kept)]
      return {
        async write() {
          await long.pause({ forMs: decadesMs })
          await short.pause({ forMs: 2_000 })
          for (const one of [long, short]) await one.begin(null, { id: 'waiting' })
          return { untilMs: (await long.stats()).pausedUntilMs }
        },
        async read() {
          const { isPaused, pausedUntilMs } = await long.stats()
          await long.resume()
          const results = []
          for (const one of [long, short]) {
            one.consume(() => mode)
            results.push((await one.wait('waiting')).result)
          }
          return {
            isPaused,
            isEndAsBefore: Math.abs(pausedUntilMs - facts.untilMs) < 60_000,
            results,
          }
        },
      }
    },
  },
  'a job of a sender with two drivers for one database': {
    ...onSqlServer,
    expected: { status: 'completed', result: 'read' },
    define({ newNode, mode, reopen }) {
      const namespace = 'two-drivers'
      const mail = mode === 'read' ? job(newNode({ namespace }), 'mail', kept) : undefined
      mail?.consume(() => mode)
      return {
        // Its node is not started, so the job stays in the outbox.
        async write() {
          const { database } = (await reopen()).own
          const sending = job(newNode({ namespace, database }), 'mail', kept)
          await database.transaction((tx) => sending.beginIn(tx, null, { id: 'left' }))
        },
        async read() {
          await until(() => mail.find('left'))
          return mail.wait('left')
        },
      }
    },
  },
  'schedules with bounds, a pause and a trigger': {
    needs: ['jobs', 'records'],
    expected: { isBoundedAsBefore: true, isPaused: true, inputs: ['triggered'] },
    define({ newNode }, facts) {
      function define() {
        const node = newNode({ namespace: 'campaigns' })
        const sending = job(node, 'send', kept)
        return { sending, campaigns: schedules(node, 'send', { to: sending }) }
      }
      const started = facts && define()
      return {
        // Its node is not started, so the trigger stays.
        async write() {
          const { campaigns } = define()
          const startAtMs = Date.now() + decadesMs
          const bounds = { startAtMs, endAtMs: startAtMs + yearMs }
          await campaigns.set('bounded', { everyMs: 1_000, input: 'bounded', ...bounds })
          await campaigns.set('paused', { everyMs: 1_000, input: 'triggered' })
          await campaigns.pause('paused')
          await campaigns.trigger('paused')
          return bounds
        },
        async read() {
          const { sending, campaigns } = started
          const inputs = async () => (await all(sending.list())).map(({ input }) => input)
          await until(async () => (await inputs()).length > 0)
          const { startAtMs, endAtMs, next } = await campaigns.find('bounded')
          return {
            isBoundedAsBefore:
              startAtMs === facts.startAtMs &&
              endAtMs === facts.endAtMs &&
              Number(next) === startAtMs,
            isPaused: (await campaigns.find('paused')).isPaused,
            inputs: await inputs(),
          }
        },
      }
    },
  },
  'schedules in code with bounds, a pause and a trigger': {
    needs: ['records'],
    not: ['etcd', 'zookeeper'],
    expected: { runs: 1 },
    define({ newNode, mode }, facts) {
      let runs = 0
      const endAtMs = facts?.endAtMs ?? Date.now() + decadesMs
      const define = () =>
        schedule(newNode({ namespace: 'newsletters' }), 'digest', {
          cron: '* * * * * *',
          timeZone: 'UTC',
          endAtMs,
          run: () => void runs++,
        })
      if (mode === 'read') define()
      return {
        // Its node is not started, so the trigger stays.
        async write() {
          const digest = define()
          await digest.pause()
          await digest.trigger()
          return { endAtMs }
        },
        read: () => until(() => runs > 0).then(() => ({ runs })),
      }
    },
  },
}
