/** A broker in memory, whose entries the test can remove. */
import type { Driver } from '../../../../src/core/ports/driver.ts'
import {
  type OffsetEntry,
  type OffsetLog,
  offsetLogStore,
} from '../../../../src/drivers/shared/logs/offset-log.ts'
import { requireWithinLog } from '../../../../src/drivers/shared/logs/offsets.ts'

export function lossyBroker(
  storedIn: (log: string, partition: number) => OffsetEntry[],
  partitions = 1,
): Driver<'logs'> {
  return {
    name: 'broker',
    offers: { logs: true },
    async open(context) {
      const broker: OffsetLog = {
        capabilities: { openTransactions: 'own', durability: 'nothing' },
        declare: async () => ({ partitions, retainMs: 86_400_000, lengthMax: 1_000 }),
        identity: async () => ({ partitions, id: 'log' }),
        async append(log, entries) {
          const appendedAtMs = context.runtime.clock.wallMs()
          return entries.map(({ entry, partition }) => {
            const stored = storedIn(log, partition)
            return stored.push({ entry, offset: stored.length, appendedAtMs }) - 1
          })
        },
        read: async (log, requests) =>
          requests.map((request) => {
            const stored = storedIn(log, request.partition)
            requireWithinLog(log, request, { end: stored.length })
            const entries = stored.slice(request.offset, request.offset + request.limit)
            return { entries, next: request.offset + entries.length, missed: false }
          }),
        bounds: async (log, numbers) =>
          numbers.map((partition) => ({ first: 0, end: storedIn(log, partition).length })),
        async offsetAt(log, partition, timeMs) {
          const stored = storedIn(log, partition)
          return stored.find(({ appendedAtMs }) => appendedAtMs >= timeMs)?.offset ?? stored.length
        },
        listen: () => () => {},
      }
      const logs = offsetLogStore(broker, context)
      return { logs, close: () => logs.close() }
    },
  }
}
