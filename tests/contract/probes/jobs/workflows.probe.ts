import { workflow } from '../../../../src/api/jobs.ts'
import { refuse } from '../../../../src/index.ts'
import { names } from '../../harness/checks.ts'
import { probe } from '../../probe.ts'
import { checkCostOfCallers } from '../../rules/cost.ts'
import {
  costOfWaiting,
  finishesAtStop,
  first,
  inOrder,
  jobReads,
  jobWaits,
  pauseThenResume,
} from './shared.ts'

const ttlMs = 60_000
const common = {
  name: 'workflows',
  callback: 'worker',
  callers: 70,
  isSimulated: true,
  excess: 'stored',
  run: (orders, { id, padding }) => orders.begin({ id, padding }, { id }),
} as const

/** Version 2 adds a step, and keeps version 1 defined for its runs. */
const defineVersions = ({ node, version: latest }, run) =>
  [1, 2]
    .slice(0, latest)
    .map((version) =>
      workflow(node, 'order', { version, ttlMs }, async ({ id }, flow) => {
        if (version === 2) await flow.step('check', () => {})
        return run(id, flow)
      }),
    )
    .at(-1)

const beginLater = (orders, id) => orders.begin(id, { id, delayMs: 3_600_000 })

export const probes = [
  probe({
    ...common,
    covers: ['workflow'],
    takesPadding: true,
    hasBackgroundWork: true,
    define: (setup) =>
      defineVersions(setup, async (id, flow) => {
        setup.observe(id)
        await flow.step(
          'pay',
          ({ signal }) => setup.callback(id, signal),
          setup.scene.tuning.retries,
        )
        setup.observe(id)
        await flow.step('ship', () => setup.observe(id))
      }),
    waits: {
      ...jobWaits,
      'ask: signal': (orders, key, limit) => orders.ask(key, 'total', undefined, limit),
      'stream: signal': (orders, key, limit) => first(orders.stream(key, 'lines', limit)),
      'export: signal': (orders, _, limit) => orders.export(limit),
    },
    reads: jobReads,
    writes: {
      methods: {
        begin: async (orders, id) => (await beginLater(orders, id)).isNew,
        signal: (orders, id, value) => orders.signal(id, 'note', value),
        signalOrBegin: (orders, id, value) => orders.signalOrBegin(id, 'note', value, id),
        cancel: (orders, id) => orders.cancel(id),
        retry: (orders, id) => orders.retry(id),
        force: (orders, id) => orders.force(id, 'a mistake'),
        discard: (orders, id) => orders.discard(id),
      },
      async state(orders, id) {
        const found = await orders.find(id)
        return [found?.status, found?.signals.map(({ payload }) => payload)]
      },
    },
    simulatedCases: {
      ...costOfWaiting((orders, id) => orders.run({ id }, { id })),
      async 'cost/signals'(scene) {
        const { node } = await scene.start()
        const tally = workflow(node, 'tally', { ttlMs }, async (count, flow) => {
          for (const _ of names('vote', count)) await flow.waitForSignal('vote')
        })
        await checkCostOfCallers(scene, async (count) => {
          const id = `of-${count}`
          await tally.begin(count, { id })
          await Promise.all(names('voter', count).map((voter) => tally.signal(id, 'vote', voter)))
          await tally.wait(id)
        })
      },
    },
    cases: {
      'shutdown/commands': finishesAtStop((orders) =>
        Promise.all([
          beginLater(orders, 'later'),
          orders.signal('later', 'note'),
          orders.cancel('later'),
        ]),
      ),
      'order/signals': inOrder(
        [
          beginLater,
          (orders, id) => orders.signal(id, 'note', 1),
          (orders, id) => orders.signalOrBegin(id, 'note', 2, id),
          (orders, id) => orders.signal(id, 'note', 3),
          (orders, id) => orders.signal(id, 'note', 4),
        ],
        async (orders, id) =>
          (await orders.find(id)).signals.map(({ payload }) => payload).join() === '1,2,3,4',
      ),
      'order/commands': inOrder(
        [
          beginLater,
          (orders, id) => orders.force(id, 'a mistake'),
          (orders, id) => orders.discard(id),
        ],
        async (orders, id) => (await orders.find(id)) === undefined,
      ),
      'order/pause': pauseThenResume,
    },
  }),
  probe({
    ...common,
    variant: 'compensation inside flow.exclusive',
    covers: [],
    engines: ['redis'],
    define: (setup) =>
      defineVersions(setup, (id, flow) =>
        flow.exclusive(`order/${id}`, async () => {
          const compensate = (_, { signal }) => setup.callback(id, signal)
          setup.observe(id)
          await flow.step('reserve', () => setup.observe(id), { compensate })
          return refuse('sold out')
        }),
      ),
    simulatedCases: {
      async 'cost/one key'(scene) {
        const { node } = await scene.start()
        let onTurn = () => {}
        const turns = workflow(node, 'turn', { ttlMs }, (_, flow) =>
          flow.exclusive('hot', () => flow.step('work', () => onTurn())),
        )
        await checkCostOfCallers(scene, async (count) => {
          let left = count
          const served = new Promise<void>((resolve) => {
            onTurn = () => void (--left === 0 && resolve())
          })
          await turns.beginAll(names(`of-${count}`, count).map((id) => ({ id, input: null })))
          await served
        })
      },
    },
  }),
]
