import { topic } from '../../../../src/api/messaging.ts'
import { eventually, names } from '../../harness/checks.ts'
import { probe } from '../../probe.ts'
import { finishesAtStop, first, idOf, payloadOf, versioned } from '../jobs/shared.ts'

const options = { concurrency: 4, ttlMs: 60_000 }
const inOnePartition =
  'A partition is handled in order, so a message that hangs delays the other keys of its partition. On Postgres, an open transaction that has written delays all partitions.'

export const probes = [
  probe({
    name: 'topics',
    covers: ['topic'],
    engines: ['redis', 'postgres', 'mysql'],
    callback: 'worker',
    keys: 'exclusive',
    hasBackgroundWork: true,
    define({ node, version, callback }) {
      const placed = topic(node, 'placed', { partitions: 4, ...versioned(version) })
      const group = placed.group('mail')
      group.consume((payload, { signal }) => callback(idOf(version, payload), signal), options)
      return { placed, group }
    },
    run: ({ placed }, { key, id }, { version }) => placed.send(payloadOf(version, id), { key }),
    waits: { 'deadLetters: signal': ({ group }, _, limit) => first(group.deadLetters(limit)) },
    reads: {
      stats: ({ group }) => group.stats(),
      deadLetters: ({ group }) => first(group.deadLetters()),
    },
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
    exempt: { 'isolation/hanging key': inOnePartition },
  }),
]
