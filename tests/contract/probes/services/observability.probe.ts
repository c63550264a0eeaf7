import assert from 'node:assert/strict'
import { dashboard, inspectable } from '../../../../src/api/console.ts'
import { lock } from '../../../../src/api/coordination.ts'
import { alert, burnRate, profile } from '../../../../src/api/observability.ts'
import { saga } from '../../../../src/api/transactions.ts'
import { holdfast } from '../../../../src/index.ts'
import { check, eventually, pause, succeeds, watch } from '../../harness/checks.ts'
import { request } from '../../harness/scene.ts'
import { drivers } from '../../harness/servers.ts'
import { probe } from '../../probe.ts'

export const unprobed = {
  metric: 'It only passes numbers to the observers, synchronously.',
  eventCount: 'It counts in memory, and takes no callback.',
  span: 'It calls its function directly, and holds nothing for it.',
  allowInspector: 'It only adds commands for operators, which the probe of the console covers.',
}

const open = (handle, query: string, id = 'reader') =>
  handle(new Request(`http://localhost/?api=${query}`, { headers: { id } }))

async function readJson(handle, query: string, id?: string) {
  const body = await (await open(handle, query, id)).json()
  if (body.error) throw Object.assign(new Error(), body.error)
  return body
}

/** The other process of the console, which only answers. */
async function startPeer(scene) {
  const node = holdfast({
    namespace: scene.namespace,
    process: 'peer',
    otherwise: drivers[scene.engine](scene.url),
    singleton: false,
    observe: [],
  })
  scene.defer(() => node.stop({ drainMs: 0 }))
  inspectable(node)
  node.observer.command('echo', { access: 'view' }, (input) => input)
  await node.start()
  return node
}

export const probes = [
  probe({
    name: 'alerts',
    covers: ['alert', 'burnRate'],
    engines: ['redis'],
    callback: 'worker',
    callers: 1,
    define: (setup) => ({ good: defineAlert(setup, 'good'), bad: defineAlert(setup, 'bad') }),
    run: async (_, { id }, { scene }) =>
      void scene.once(id === 'bad' ? 'bad' : 'good', () => []).push(id),
    cases: {
      async 'shutdown/own stop'(scene) {
        const own = await scene.start()
        const proceed = scene.block('first')
        await own.run('first')
        await scene.entered('first')
        const stop = watch(own.feature.good.stop({ drainMs: 120_000 }))
        await pause(200)
        check(!stop.isSettled, 'stop() did not wait for a reading')
        proceed()
        await eventually(() => stop.isSettled, 'stop() went on waiting')
      },
      async 'visibility/unstored state'(scene) {
        const { node, link, events } = await scene.warm()
        link.hold()
        alert(node, 'raised', { when: () => 2, above: 1, forMs: 0, everyMs: 100 })
        const isReported = () =>
          events.some(({ isProblem, fields }) => isProblem && fields.task?.includes('raised'))
        await eventually(isReported, 'no warning names the stalled task')
        await eventually(
          () => events.some(({ name }) => name === 'alertRaised'),
          'the alert waited for the store',
        )
      },
    },
  }),
  probe({
    name: 'the console',
    covers: ['dashboard', 'inspectable'],
    engines: ['redis'],
    callback: 'caller',
    hasBackgroundWork: true,
    define: ({ node, callback, version }) =>
      dashboard(node, {
        allow: ({ headers }) => callback(headers.get('id')).then(() => version === 1 || 'view'),
      }),
    run: async (handle, { id }) => assert((await readJson(handle, 'session', id)).readsStore),
    reads: { names: (handle) => readJson(handle, 'work/names&kind=job') },
    cases: {
      async 'context/open pages'(scene) {
        const { feature } = await scene.start()
        for (const id of ['ann', 'bob']) await request.run(id, () => open(feature, 'stream', id))
        await eventually(
          () => scene.callsOf('bob').length > 1,
          'an open page was not authorized again',
        )
        const foreign = scene.contexts.find(({ id, seen }) => seen !== id)
        check(!foreign, `allow saw another context: ${JSON.stringify(foreign)}`)
      },
      async 'shutdown/command'(scene) {
        const peer = await startPeer(scene)
        const { node, callback } = await scene.start()
        peer.observer.command('repair', { access: 'act' }, (id) => callback(id))
        const proceed = scene.block('first')
        const call = watch(node.ask('peer', 'repair', 'first', { timeoutMs: 120_000 }))
        await scene.entered('first')
        const stop = peer.stop({ drainMs: 120_000 })
        await pause(400)
        proceed()
        await succeeds(stop, 'stop()')
        await eventually(() => call.isSettled, 'the command did not end')
        check(!call.hasFailed, 'stop() cut off a command', call.error)
      },
      async 'visibility/stored locks'(scene) {
        const peer = await startPeer(scene)
        await inspectable(peer).stop()
        await lock(peer, 'invoice', { ttlMs: 60_000 }).acquire('held')
        const { feature } = await scene.start()
        const known = JSON.stringify(await readJson(feature, 'work/locks'))
        check(/invoice.*held.*peer/.test(known), `the console reads only ${known} from the store`)
      },
      async 'visibility/stored transactions'(scene) {
        const peer = await startPeer(scene)
        await inspectable(peer).stop()
        function run() {
          throw new Error('billing is down')
        }
        const step = { run, attemptsMax: 1_000, retry: { baseMs: 50, capMs: 50 } }
        await saga(peer, 'checkout', { version: 1 }).step('pay', step).begin({})
        const { feature } = await scene.start()
        const read = async () => JSON.stringify(await readJson(feature, 'work/names&kind=saga'))
        await eventually(
          async () => /"failing":1.*billing is down/.test(await read()),
          'the overview does not get the failing transaction',
        )
      },
    },
  }),
  probe({
    name: 'profiling',
    covers: ['profile'],
    engines: ['redis'],
    async define({ node, scene }) {
      await scene.once('peer', () => startPeer(scene))
      inspectable(node)
      return node
    },
    // All cases share one V8, which records one profile at a time. So most of them test the transport with another command.
    run: async (node, { id }) =>
      assert.equal(await node.ask('peer', 'echo', id, { timeoutMs: 60_000 }), id),
    waits: {
      'profile: signal': (node, _, limit) => profile(node, 'peer', { kind: 'heap', ...limit }),
      'ask: timeoutMs': (node, key, limit) => node.ask('peer', 'echo', key, limit),
    },
    cases: {
      async 'shutdown/recording'(scene) {
        const { node } = await scene.warm()
        const call = watch(profile(node, 'peer', { kind: 'cpu', forMs: 300_000 }))
        await pause(200)
        check(!call.isSettled, 'the recording did not begin', call.error)
        await succeeds(
          (await scene.once('peer')).stop({ drainMs: 120_000 }),
          'stop() during a recording',
        )
        await eventually(() => call.hasFailed, 'the caller went on waiting')
      },
    },
  }),
]

/** Its next reading takes an id that `run` has left under its name. */
function defineAlert({ node, scene, version, callback }, name: string) {
  async function read() {
    const id = scene.once(name, () => []).shift()
    if (id !== undefined) await callback(id)
    return { total: 1, failed: 0 }
  }
  const when = burnRate(node, { read, failureShareMax: 0.1, windowMs: 60_000 })
  return alert(node, name, { when, above: version, forMs: 60_000, everyMs: 20 })
}
