import { saga } from '../../../../src/transactions/index.ts'
import { probe } from '../../probe.ts'

export const probes = [
  probe({
    name: 'sagas',
    covers: ['saga'],
    callback: 'worker',
    hasBackgroundWork: true,
    define: ({ node, callback }) =>
      saga(node, 'order', { version: 1, ttlMs: 60_000 }).step('pay', {
        run: ({ id }, { signal }) => callback(id, signal),
        timeoutMs: 60_000,
      }),
    run: (orders, { id }) => orders.begin({ id }, { id }),
    waits: { 'wait: signal': (orders, key, limit) => orders.wait(key, limit) },
    reads: { find: (orders, key) => orders.find(key) },
  }),
]
