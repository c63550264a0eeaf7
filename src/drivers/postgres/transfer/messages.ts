/**
 * Helpers that the transfers of queues and logs share on Postgres.
 */
import type { MessageTables } from '../../shared/transfer/message-tables.ts'
import type { PostgresTransferContext } from './context.ts'

export const messageTables = ({ database, namespace }: PostgresTransferContext): MessageTables => ({
  database,
  namespace,
  query: async (text, values) => (await database.run({ text, values })).rows,
})

/** Before Postgres 14, `extract` gives a float, which can lie just below the millisecond. */
export const toEpochMs = (time: string): string =>
  `floor(round(extract(epoch from ${time}) * 1000000) / 1000)::float8`

export const toTimestamp = (ms: string): string => `(timestamptz 'epoch' + ${ms} * interval '1 ms')`
