import { counter, hybridClock, sequence, snowflake } from '../../../../src/api/coordination.ts'
import { check, succeeds } from '../../harness/checks.ts'
import { probe } from '../../probe.ts'

function checkUnique(scene, value) {
  const issued = scene.once('issued', () => new Set())
  check(!issued.has(value), `${value} was issued twice`)
  issued.add(value)
}
const name = 'ids and counters'
const next = async (ids, _, { scene }) => checkUnique(scene, await ids.next())

export const probes = [
  probe({
    name,
    covers: ['counter'],
    isSimulated: true,
    keys: 'repeatable',
    define: ({ node, version }) => counter(node, 'stock', { retainMs: 600_000 * version }),
    run: async (stock, { key, id }, { scene }) =>
      checkUnique(scene, `${key} ${await stock.add(key, 1, { id })}`),
    reads: { get: (stock, key) => stock.get(key) },
    writes: {
      methods: {
        add: (stock, key, by) => stock.add(key, by),
        'add with an id': (stock, key, by) => stock.add(key, by, { id: `delivery-${by}` }),
        tryAdd: (stock, key, by) => stock.tryAdd(key, -by, { min: 0 }),
      },
      state: async (stock, key) => Number(await stock.get(key)),
    },
    cases: {
      async 'shutdown/sent change'(scene) {
        const own = await scene.warm()
        own.link.delay(100)
        await succeeds(
          Promise.all([own.run('late'), own.node.stop({ drainMs: 120_000 })]),
          'a change before stop()',
        )
      },
    },
  }),
  probe({
    name,
    variant: 'sequence',
    covers: ['sequence'],
    isSimulated: true,
    engines: ['postgres'],
    define: ({ node, version }) => sequence(node, 'customer', { step: version === 1 ? 1 : 10 }),
    run: next,
  }),
  probe({
    name,
    variant: 'snowflake',
    covers: ['snowflake'],
    isSimulated: true,
    engines: ['postgres'],
    define: ({ node }) => snowflake(node, 'order'),
    run: next,
  }),
  probe({
    name: 'logical clocks',
    covers: ['hybridClock'],
    isExperimental: true,
    engines: ['redis'],
    define: ({ node }) => hybridClock(node, 'orders'),
    run: async (clock, _, { scene }) => checkUnique(scene, await clock.now()),
  }),
]

export const unprobed = {
  gaplessSequence:
    "It updates one row in the caller's own transaction, and has no callback, limit or background work.",
}
