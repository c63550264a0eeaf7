import type { BackgroundRow } from '../background-row.ts'

/** Each row has only the driver's own background work: no feature above it could report in its place. */
export const rows: Record<string, BackgroundRow> = {
  'driver: notifications of records': {
    start: async ({ node }) => (await node.port('records')).watch('orders', () => {}),
  },
  'driver: notifications of the database': {
    only: 'postgres',
    start: async ({ node }) => (await node.port('database')).listen('orders', () => {}),
  },
  'driver: cache invalidations': {
    only: 'redis',
    start: async ({ node }) => (await node.port('cache')).watch('prices', () => {}),
  },
  'driver: heartbeat of a registry session': {
    only: 'redis',
    start: async ({ node }) =>
      (await node.port('registry')).openSession({ ttlMs: 24_000, owner: 'one' }),
  },
}
