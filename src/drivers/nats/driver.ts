/**
 * NATS JetStream as a driver for `holdfast()`: `queues: nats('nats://localhost')`.
 */

import type { Driver } from '../../core/ports/driver.ts'
import { driverOutages } from '../shared/connection/outages.ts'
import { noClientError } from '../shared/connection/url.ts'
import { requireVersion } from '../shared/connection/versions.ts'
import { natsClient, reportConnection } from './client.ts'
import type { NatsConnection } from './connection.ts'
import { destination } from './existing/destination.ts'
import { logsWithExisting } from './existing/groups.ts'
import { natsLogs } from './logs.ts'
import { checkNames, type NatsOptions, parseOptions } from './options.ts'
import { natsQueues } from './queues.ts'
import { natsStreams } from './streams.ts'
import { type OwnedConnection, urlConnection } from './url-connection.ts'

/**
 * Creates a driver for queues and topics on NATS JetStream 2.9 or newer. Message ids and consumer groups are kept in
 * the node's `records`.
 * @param server A `nats://` or `tls://` URL, which needs the package `@nats-io/transport-node`: the driver disconnects
 * when the node stops. Or your connection, which you close after the node. Give it `maxReconnectAttempts: -1`, or it
 * stops reconnecting.
 * @example
 * const broker = nats('nats://localhost:4222', { existing: { orders: { stream: 'ORDERS', subject: 'orders.>' } } })
 * const shop = holdfast({ namespace: 'shop', queues: broker, logs: broker, otherwise: postgres(pool) })
 */
export function nats(
  server: string | NatsConnection,
  options?: NatsOptions,
): Driver<'queues' | 'logs'> {
  const connect = typeof server === 'string' ? urlConnection(server) : borrowConnection(server)
  const existingOptions = parseOptions(options)
  const isPlain = options?.format === 'plain'
  return {
    name: 'nats',
    offers: { queues: true, logs: true },
    async open(context) {
      checkNames(context, options, existingOptions)
      const { connection, close: disconnect } = await connect(context.runtime.timers)
      try {
        requireVersion('this NATS server', connection.info?.version ?? '', '2.9')
      } catch (error) {
        await disconnect()
        throw error
      }
      const { outages, close: endReports } = driverOutages(context)
      const client = natsClient(connection, context.runtime, outages)
      const unwatch = reportConnection(client, outages('the connection to NATS'))
      const streams = natsStreams(client, context, options ?? {})
      const existing = new Map(
        [...existingOptions].map(([name, entry]) => [
          name,
          destination(streams, context.namespace, name, entry, options?.domain),
        ]),
      )
      const queues = natsQueues(client, streams, context, { existing, isPlain })
      const managedLogs = natsLogs(client, streams, context, isPlain)
      const logs = logsWithExisting({ client, streams, context, existing }, managedLogs)
      async function close(): Promise<void> {
        endReports()
        unwatch()
        await Promise.all([queues.close(), logs.close()]).finally(client.close).finally(disconnect)
      }
      return { queues, logs, close }
    },
  }
}

function borrowConnection(connection: NatsConnection): () => Promise<OwnedConnection> {
  if (typeof connection?.request !== 'function' || typeof connection.status !== 'function') {
    const expected = 'await connect({ servers }) of @nats-io/transport-node, or a nats:// URL'
    throw noClientError('connection of nats()', connection, expected)
  }
  return async () => ({ connection, close: async () => {} })
}
