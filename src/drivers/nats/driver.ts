/**
 * NATS JetStream as a driver for `holdfast()`: `queues: nats(await connect({ servers }))`.
 */
import { InvalidArgumentError } from '../../errors.ts'
import { requireInteger, requireOptions } from '../../ports/arguments.ts'
import type { Driver } from '../../ports/driver.ts'
import { offsetLogStore } from '../shared/logs/offset-log.ts'
import { type NatsConnection, natsClient } from './client.ts'
import { natsLogs } from './logs.ts'
import { natsQueues } from './queues.ts'
import { natsStreams } from './streams.ts'

export interface NatsOptions {
  /** Copies of each new stream, 1 to 5. Default: 3 in a cluster, otherwise 1. */
  readonly replicas?: number
}

/**
 * Queues and logs on NATS 2.9 or newer.
 * @param connection yours, which you close after the node. Give it `maxReconnectAttempts: -1`: by default it gives up.
 */
export function nats(connection: NatsConnection, options?: NatsOptions): Driver<'queues' | 'logs'> {
  if (typeof connection?.request !== 'function' || typeof connection.status !== 'function') {
    // Not shown: it may be an address with a password.
    throw new InvalidArgumentError(
      'nats() got no connection; expected await connect({ servers }) of @nats-io/transport-node',
    )
  }
  requireOptions('options of nats()', options)
  const replicas = options?.replicas
  if (replicas !== undefined) requireInteger('replicas of nats()', replicas, 1, 5)
  return {
    name: 'nats',
    offers: { queues: true, logs: true },
    async open(context) {
      const client = natsClient(connection, context.runtime)
      const streams = natsStreams(client, () => replicas ?? (connection.info?.cluster ? 3 : 1))
      const queues = natsQueues(client, streams, context)
      const logs = offsetLogStore(natsLogs(client, streams, context), context)
      async function close(): Promise<void> {
        await Promise.all([queues.close(), logs.close()])
      }
      return { queues, logs, close }
    },
  }
}
