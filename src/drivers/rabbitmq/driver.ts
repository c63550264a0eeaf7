/**
 * RabbitMQ as a driver for `holdfast()`: `queues: rabbitmq('amqp://localhost')`.
 */

import { ConfigurationError } from '../../core/errors/errors.ts'
import type { Driver } from '../../core/ports/driver.ts'
import { driverOutages } from '../shared/connection/outages.ts'
import { noClientError, parseConnectionUrl } from '../shared/connection/url.ts'
import type { ConnectAmqp } from './client.ts'
import { isRefusedVirtualHost, refusedVirtualHost } from './errors.ts'
import {
  checkRabbitmqOptionNames,
  type RabbitmqOptions,
  requireRabbitmqOptions,
} from './options.ts'
import { rabbitmqQueues } from './queues.ts'

/**
 * Creates a driver for queues on RabbitMQ 3.10 or newer, with quorum queues and publisher confirms. It opens one
 * connection to publish, one for commands, and one for all consumers with the same `ttlMs`.
 * @param connect A URL, which needs the package `amqplib`. Or a function that opens a connection with the given
 * heartbeat, for rotating credentials, certificates or several addresses.
 * @example
 * const shop = holdfast({ namespace: 'shop', queues: rabbitmq('amqp://localhost'), otherwise: postgres(pool) })
 * @example
 * const existing = { orders: { queue: 'orders.incoming', exchange: 'sales', routingKey: 'order.placed' } }
 * const shop = holdfast({ namespace: 'shop', queues: rabbitmq('amqp://localhost', { existing }) })
 */
export function rabbitmq(
  connect: string | ConnectAmqp,
  options: RabbitmqOptions = {},
): Driver<'queues'> {
  const open = typeof connect === 'string' ? connectTo(connect) : connect
  if (typeof open !== 'function') {
    const expected = `'amqp://…' or (heartbeat) => amqplib.connect({ hostname, heartbeat })`
    throw noClientError('the argument of rabbitmq()', connect, expected)
  }
  const existing = requireRabbitmqOptions(options)
  const { rawBodies = false } = options
  return {
    name: 'rabbitmq',
    offers: { queues: true },
    async open(context) {
      checkRabbitmqOptionNames(context, options)
      const { runtime, namespace } = context
      const { outages, close: endReports } = driverOutages(context)
      const queues = rabbitmqQueues(open, { runtime, namespace, outages, existing, rawBodies })
      return {
        queues,
        close() {
          endReports()
          return queues.close()
        },
      }
    },
  }
}

function connectTo(address: string): ConnectAmqp {
  const { href } = parseConnectionUrl(address, {
    driver: 'rabbitmq()',
    schemes: ['amqp', 'amqps'],
    example: 'amqp://host:5672/vhost, or amqps:// for TLS',
    isHostOptional: true,
    isAtInPath: true,
  })
  return async (heartbeat) => {
    const withHeartbeat = new URL(href)
    withHeartbeat.searchParams.set('heartbeat', String(heartbeat))
    // All headers must fit into one frame, and older versions of amqplib ask for 4,096 bytes. This is the server's default.
    if (!withHeartbeat.searchParams.has('frameMax'))
      withHeartbeat.searchParams.set('frameMax', '131072')
    try {
      return await (await loadAmqplib()).connect(withHeartbeat.href)
    } catch (error) {
      if (!isRefusedVirtualHost(error)) throw error
      throw refusedVirtualHost(
        `the virtual host "${withHeartbeat.pathname.slice(1) || '/'}"`,
        error,
      )
    }
  }
}

interface Amqplib {
  connect(url: string): ReturnType<ConnectAmqp>
}

async function loadAmqplib(): Promise<Amqplib> {
  try {
    // Inside `try`, so that bundlers treat the package as optional.
    const loaded = (await import('amqplib')) as unknown as { readonly default: Amqplib }
    return loaded.default
  } catch (cause) {
    throw new ConfigurationError(
      'amqplib cannot be loaded: run "npm install amqplib", or give rabbitmq() a function that connects',
      { cause },
    )
  }
}
