import { setTimeout as pause } from 'node:timers/promises'
import type { Pool } from 'pg'
import { postgres } from '../../../src/api/drivers/postgres.ts'
import { idempotency, saga } from '../../../src/api/transactions.ts'
import { responseTables } from '../../../src/features/transactions/idempotency/response-table.ts'
import type { BackgroundRow } from '../background-row.ts'

const aborted = ({ signal }: { readonly signal: AbortSignal }) =>
  new Promise((resolve) => signal.addEventListener('abort', resolve))

export const rows: Record<string, BackgroundRow> = {
  // Its only slot is taken, so it does not poll.
  'saga heartbeat': {
    start: ({ node }) =>
      saga(node, 's', { version: 1, ttlMs: 6_000, concurrency: 1 })
        .step('a', { run: (_, context) => aborted(context), timeoutMs: 600_000 })
        .begin(1),
  },
  'idempotency heartbeat': {
    start({ node }) {
      const charges = idempotency(node, 'charge', { ttlMs: 6_000 })
      void (async () => {
        while (!node.signal.aborted)
          await charges
            .run('1', 1, (attempt) =>
              aborted(attempt).then(() => Promise.reject(new Error('lost'))),
            )
            .catch(() => pause(200))
      })()
    },
  },
  'cleanup of kept answers': {
    only: 'postgres',
    async start({ node, client }) {
      for (const text of responseTables.postgres) await (client as Pool).query(text)
      const database = postgres(client as Pool)
      const charges = idempotency(node, 'charge', { ttlMs: 2_000, retainMs: 4_000 })
      await charges.run('1', 1, (attempt) => database.transaction((tx) => attempt.keep(tx, 1)))
    },
  },
}
