/**
 * NATS JetStream as a driver for `holdfast()`: `queues: nats('nats://localhost')`.
 */

import { requireInteger, requireOptions } from '../../ports/arguments.ts'
import type { Driver } from '../../ports/driver.ts'
import { checkOptionNames, optionNames } from '../../ports/options/option-names.ts'
import { driverOutages } from '../shared/connection/outages.ts'
import { noClientError } from '../shared/connection/url.ts'
import { offsetLogStore } from '../shared/logs/offset-log.ts'
import { type NatsConnection, natsClient, reportConnection } from './client.ts'
import { natsLogs } from './logs.ts'
import { natsQueues } from './queues.ts'
import { natsStreams } from './streams.ts'
import { type OwnedConnection, urlConnection } from './url-connection.ts'

export interface NatsOptions {
  /**
   * The number of replicas of each new stream, 1 to 5.
   * @defaultValue 3 in a cluster, otherwise 1
   */
  readonly replicas?: number
}

const names = optionNames<NatsOptions>({ replicas: true }, { num_replicas: 'replicas' })

/**
 * Creates a driver for queues and topics on NATS JetStream 2.9 or newer. Message ids and consumer groups are kept in
 * the node's `records`.
 * @param server A `nats://` or `tls://` URL, which needs the package `@nats-io/transport-node`: the driver disconnects
 * when the node stops. Or your connection, which you close after the node. Give it `maxReconnectAttempts: -1`, or it
 * stops reconnecting.
 * @example
 * const broker = nats('nats://localhost:4222')
 * const shop = holdfast({ namespace: 'shop', queues: broker, logs: broker, otherwise: postgres(pool) })
 */
export function nats(
  server: string | NatsConnection,
  options?: NatsOptions,
): Driver<'queues' | 'logs'> {
  const connect = typeof server === 'string' ? urlConnection(server) : borrowed(server)
  requireOptions('options of nats()', options)
  const replicas = options?.replicas
  if (replicas !== undefined) requireInteger('replicas of nats()', replicas, 1, 5)
  return {
    name: 'nats',
    offers: { queues: true, logs: true },
    async open(context) {
      checkOptionNames(context, 'nats()', options, names)
      const { connection, close: disconnect } = await connect(context.runtime.timers)
      const { outages, close: endReports } = driverOutages(context)
      const client = natsClient(connection, context.runtime, outages)
      const unwatch = reportConnection(client, outages('the connection to NATS'))
      const streams = natsStreams(client, () => replicas ?? (connection.info?.cluster ? 3 : 1))
      const queues = natsQueues(client, streams, context)
      const logs = offsetLogStore(natsLogs(client, streams, context), context)
      async function close(): Promise<void> {
        endReports()
        unwatch()
        await Promise.all([queues.close(), logs.close()]).finally(disconnect)
      }
      return { queues, logs, close }
    },
  }
}

function borrowed(connection: NatsConnection): () => Promise<OwnedConnection> {
  if (typeof connection?.request !== 'function' || typeof connection.status !== 'function') {
    const expected = 'await connect({ servers }) of @nats-io/transport-node, or a nats:// URL'
    throw noClientError('connection of nats()', connection, expected)
  }
  return async () => ({ connection, close: async () => {} })
}
