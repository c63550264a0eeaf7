// It calls `Math.random` when it loads, which the simulator forbids.
import '@nestjs/common'
import { equal } from 'node:assert/strict'
import { cache } from '../../../../src/api/data.ts'
import { Cached, CacheEvict, Guarded, HOLDFAST_NODE, Locked } from '../../../../src/api/nestjs.ts'
import { bulkhead, timeout } from '../../../../src/api/resilience.ts'
import { check, eventually, pause, succeeds, watch } from '../../harness/checks.ts'
import { request } from '../../harness/scene.ts'
import { probe, type Setup } from '../../probe.ts'

const lasting = { freshMs: 3_600_000, timeoutMs: 60_000 }
const key = (text: string) => text

/** A provider as NestJS makes it. An application around it would start and stop the node, which the rules do. */
export function provider({ node }: Pick<Setup, 'node'>, decorators, method) {
  class Provider {}
  const descriptor = Reflect.decorate(decorators, Provider.prototype, 'run', { value: method })
  Object.defineProperty(Provider.prototype, 'run', descriptor)
  return Object.assign(new Provider(), { [HOLDFAST_NODE]: node })
}

const calling = (setup: Setup, decorator) =>
  provider(setup, [decorator], (_, id) => setup.callback(id).then(() => id))

const shared = {
  name: 'method decorators',
  engines: ['redis'],
  callback: 'caller',
  isSimulated: true,
  run: async (service, { key, id }) => equal(await service.run(key, id), id),
} as const

export const probes = [
  probe({
    ...shared,
    variant: 'Cached',
    covers: ['Cached'],
    excess: 'refused',
    define(setup) {
      const { scene, version } = setup
      return calling(setup, Cached('pages', { key, ...lasting, ...scene.tuning, version }))
    },
    cases: {
      async 'context/refresh'(scene) {
        const stale = Cached('stale', { key, ...lasting, freshMs: 1, staleMs: 3_600_000 })
        const pages = calling(await scene.start(), stale)
        await request.run('first', () => pages.run('home', 'first'))
        await pause(40)
        await request.run('second', () => pages.run('home', 'second'))
        await scene.entered('second')
        check(
          scene.contexts.every(({ id, seen }) => id === seen),
          'a refresh mixed two requests',
        )
      },
    },
  }),
  probe({
    ...shared,
    variant: 'CacheEvict',
    covers: ['CacheEvict'],
    define(setup) {
      cache(setup.node, 'pages', { ...lasting, outbox: false })
      return calling(setup, CacheEvict('pages', { key }))
    },
    cases: {
      async 'shutdown/removal'(scene) {
        const leaving = await scene.start()
        const pages = (await scene.start()).node.findPart('cache', 'pages')
        await pages.set('home', 'old')
        const proceed = scene.block('home')
        watch(leaving.run('home'))
        await scene.entered('home')
        const stop = leaving.node.stop({ drainMs: 120_000 })
        await pause(100)
        proceed()
        await succeeds(stop, 'stop()')
        check((await pages.get('home')) === undefined, 'a change during stop() left its entry')
      },
      async 'visibility/failed removal'(scene) {
        const own = await scene.warm()
        scene.behave = () => own.link.cut()
        const call = watch(own.run('home'))
        await eventually(() => call.isSettled, 'the call never ended', 45_000)
        check(call.error?.details.saved === true, 'the caller was not told of the old entry')
      },
    },
  }),
  probe({
    ...shared,
    variant: 'Locked',
    covers: ['Locked'],
    excess: 'refused',
    keys: 'exclusive',
    define(setup) {
      const { scene, version } = setup
      const options = { key, ttlMs: 90_000 * version, waitMs: scene.tuning.timeoutMs }
      return calling(setup, Locked('account', options))
    },
  }),
  probe({
    ...shared,
    variant: 'Guarded',
    covers: ['Guarded'],
    excess: 'refused',
    keys: 'repeatable',
    define(setup) {
      const rules = [
        timeout({ timeoutMs: 120_000 * setup.version, ...setup.scene.tuning }),
        bulkhead({ concurrency: 16, waitMs: 120_000 }),
      ]
      return calling(setup, Guarded('bank', { key, rules }))
    },
  }),
]
