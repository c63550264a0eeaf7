import { topic } from '../../../../src/api/messaging.ts'
import { eventually, names } from '../../harness/checks.ts'
import { probe } from '../../probe.ts'
import { checkLateStart } from '../../rules/visibility.ts'
import { finishesAtStop, first, idOf, payloadOf, versioned } from '../jobs/shared.ts'

const options = { concurrency: 4, ttlMs: 60_000 }
const inOnePartition =
  'A partition is handled in order, so a message that hangs, or is retried without a key, delays the rest of its partition. On Postgres, an open transaction that has written delays all partitions.'

const common = {
  name: 'topics',
  isSimulated: true,
  excess: 'stored',
  callback: 'worker',
  hasBackgroundWork: true,
  define({ node, scene, version, callback }) {
    const placed = topic(node, 'placed', { partitions: 8, ...versioned(version) })
    const group = placed.group('mail')
    group.consume((payload, { signal }) => callback(idOf(version, payload), signal), {
      ...options,
      ...scene.tuning.retries,
    })
    return { placed, group }
  },
  waits: { 'deadLetters: signal': ({ group }, _, limit) => first(group.deadLetters(limit)) },
  reads: {
    stats: ({ group }) => group.stats(),
    deadLetters: ({ group }) => first(group.deadLetters()),
  },
} as const

const run =
  (isKeyed: boolean) =>
  ({ placed }, { key, id, padding }, { version }) =>
    placed.send(payloadOf(version, id, padding), isKeyed ? { key } : {})

const exempt = {
  'isolation/hanging key': inOnePartition,
  'isolation/three silent keys': inOnePartition,
  'isolation/three slow keys': inOnePartition,
}

export const probes = [
  probe({
    ...common,
    covers: ['topic'],
    engines: ['redis', 'postgres', 'mysql', 'nats', 'kafka'],
    keys: 'exclusive',
    run: run(true),
    cases: {
      'shutdown/batches': finishesAtStop(({ placed }) =>
        Promise.all(names('later', 1_500).map((id) => placed.send(id))),
      ),
      async 'isolation/partitions and groups'(scene) {
        const own = await scene.start()
        const audited = new Set()
        own.feature.placed.group('audit').consume((id) => void audited.add(id), options)
        scene.block('bad')
        await own.run('bad')
        await scene.entered('bad')
        await Promise.all(names('good', 20).map((key) => own.run(key)))
        await eventually(() => scene.calls.length > 10, 'the other partitions stopped')
        await eventually(() => audited.size === 21, 'another group stopped')
      },
    },
    simulatedCases: {
      'visibility/late start of a new group': (scene) =>
        checkLateStart(scene, ({ feature }, round) => {
          const received = []
          const group = feature.placed.group(`web-${round}`, { start: 'newest' })
          group.consume((id) => void received.push(id))
          return (id) => received.includes(id)
        }),
    },
    exempt: { ...exempt, 'isolation/crowded key': inOnePartition },
  }),
  probe({
    ...common,
    variant: 'without keys',
    takesPadding: true,
    covers: [],
    engines: ['nats', 'redis', 'postgres', 'mysql'],
    run: run(false),
    exempt: { ...exempt, 'isolation/failing key': inOnePartition },
  }),
]
