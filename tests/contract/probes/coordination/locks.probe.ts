import { lock } from '../../../../src/coordination/index.ts'
import { probe } from '../../probe.ts'

const release = async (acquiring) => (await acquiring)?.release()

export const probes = [
  probe({
    name: 'locks',
    covers: ['lock'],
    callback: 'caller',
    keys: 'exclusive',
    define: ({ node, version }) => lock(node, 'account', { ttlMs: 60_000 * version }),
    run: (locks, { key, id }, { callback }) => locks.run(key, (held) => callback(id, held.signal)),
    waits: {
      'acquire: signal': (locks, key, limit) => release(locks.acquire(key, limit)),
      'tryAcquire: waitMs': (locks, key, limit) => release(locks.tryAcquire(key, limit)),
    },
    failing: {
      'shutdown/drain': 'A stop frees the key under running code.',
      'shutdown/busy': 'A stop frees the key under running code.',
      'deadlines/silent': '`waitMs` waits for a silent server.',
      'deadlines/long limit': 'An outage of ten seconds ends a longer `waitMs`.',
      'isolation/starvation': 'A process near the server can starve a distant one.',
    },
    reads: { list: (locks) => locks.list()[Symbol.asyncIterator]().next() },
  }),
]
