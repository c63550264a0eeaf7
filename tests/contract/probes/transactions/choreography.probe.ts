import { topic } from '../../../../src/api/messaging.ts'
import { choreography } from '../../../../src/api/transactions.ts'
import { probe } from '../../probe.ts'
import { handOverStuckWork } from './application.ts'

export const probes = [
  probe({
    name: 'choreography',
    covers: ['choreography'],
    isSimulated: true,
    excess: 'stored',
    engines: ['redis'],
    callback: 'worker',
    hasBackgroundWork: true,
    define({ node, version, callback, observe }) {
      const events = topic(node, 'events', { partitions: 2 })
      const deliveries = choreography(node, 'delivery', {
        from: events,
        id: ({ id }) => id,
        end: ({ id }) => observe(id),
        ...(version === 2 && { step: () => 'ordered' }),
        timeoutMs: 1,
        overdue: (id, { signal }) => callback(id, signal),
      })
      return { events, deliveries }
    },
    run: ({ events }, { key, id }) => events.send({ id }, { key }),
    waits: { 'wait: signal': ({ deliveries }, key, limit) => deliveries.wait(key, limit) },
    reads: { find: ({ deliveries }, key) => deliveries.find(key) },
    cases: { 'shutdown/handover': handOverStuckWork },
  }),
]
