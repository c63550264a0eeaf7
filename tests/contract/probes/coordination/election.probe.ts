import { once } from 'node:events'
import { election } from '../../../../src/api/coordination.ts'
import { check, eventually, pause, succeeds, watch, within } from '../../harness/checks.ts'
import { request } from '../../harness/scene.ts'
import { probe } from '../../probe.ts'
import { checkContexts, firstState, watchWaits } from './shared.ts'

const lead = (own, id, name = 'billing') =>
  election(own.node, name, { ttlMs: 60_000 }).lead(({ signal }) => own.callback(id, signal))

export const probes = [
  probe({
    name: 'leader election',
    covers: ['election'],
    engines: ['redis', 'postgres', 'mysql'],
    hasBackgroundWork: true,
    define({ node, version }) {
      const reports = election(node, 'reports', { ttlMs: 60_000 * version })
      reports.lead(({ signal }) => signal.aborted || once(signal, 'abort'))
      return reports
    },
    run: (reports) => firstState(reports, Boolean),
    waits: watchWaits,
    cases: {
      async 'context/terms'(scene) {
        const own = await scene.start()
        scene.behave = () => request.enterWith('an earlier term')
        request.run('a request', () => lead(own, 'term'))
        await eventually(() => scene.calls.length > 1, 'no second term began')
        checkContexts(scene)
      },
      async 'shutdown/handover'(scene) {
        const [leaving, staying] = [await scene.start(), await scene.start()]
        const proceed = scene.block('first')
        lead(leaving, 'first')
        const { signal } = await scene.entered('first')
        lead(staying, 'second')
        const stop = watch(leaving.node.stop({ drainMs: 120_000 }))
        await pause(400)
        check(signal.aborted, 'the leader was not asked to end')
        check(!stop.isSettled && scene.calls.length === 1, 'the term ended under running code')
        proceed()
        await scene.entered('second')
        await eventually(() => stop.isSettled, 'stop() went on waiting')
      },
      async 'shutdown/stuck leader'(scene) {
        const own = await scene.start()
        scene.block('first')
        lead(own, 'first')
        await scene.entered('first')
        await succeeds(own.node.stop({ drainMs: 200 }), 'stop()')
        lead(await scene.start(), 'second')
        await scene.entered('second')
      },
      async 'isolation/failing leader'(scene) {
        const [broken, standby] = [await scene.start(), await scene.start()]
        const fail = scene.block('broken', () => Promise.reject(new Error('no route')))
        lead(broken, 'broken')
        await scene.entered('broken')
        lead(standby, 'standby')
        const leases = await standby.node.port('leases')
        const isQueued = async () =>
          (await leases.inspection.waiters('election/billing')).length > 0
        await eventually(isQueued, 'the standby did not join the queue')
        // After a shorter term, a candidate backs off.
        await pause(1_100)
        standby.link.hold('requests')
        await pause(100)
        fail()
        await within(500, () => scene.calls.length > 1)
        standby.link.heal()
        await eventually(() => scene.calls.length > 1, 'nobody was elected')
        check(scene.calls[1].id === 'standby', 'the failed leader was elected again')
      },
      async 'visibility/failing leader'(scene) {
        const own = await scene.start()
        scene.behave = () => Promise.reject(new Error('no route'))
        lead(own, 'broken')
        await eventually(
          () =>
            own.events.some(({ isProblem, fields }) => isProblem && /no route/.test(fields.error)),
          'no warning names the cause',
        )
      },
    },
  }),
]
