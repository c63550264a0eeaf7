/**
 * RabbitMQ as a driver for `holdfast()`: `queues: rabbitmq('amqp://localhost')`.
 */
import { ConfigurationError, InvalidArgumentError } from '../../errors.ts'
import { requireText, shownValue } from '../../ports/arguments.ts'
import type { Driver } from '../../ports/driver.ts'
import type { ConnectAmqp } from './client.ts'
import { rabbitmqQueues } from './queues.ts'

/**
 * Queues on RabbitMQ 3.10 or newer, over your amqplib. It opens connections of its own: one to send, and one for
 * consumers of the same `ttlMs`.
 * @param connect a URL, for the amqplib that is installed beside this package; or a function that opens a connection
 * with the heartbeat that it is given: for credentials that change, certificates and several addresses.
 */
export function rabbitmq(connect: string | ConnectAmqp): Driver<'queues'> {
  const open = typeof connect === 'string' ? connectTo(connect) : connect
  if (typeof open !== 'function') {
    throw new InvalidArgumentError(
      `rabbitmq() got ${shownValue(connect)}; expected 'amqp://…' or (heartbeat) => amqplib.connect({ hostname, heartbeat })`,
    )
  }
  return {
    name: 'rabbitmq',
    offers: { queues: true },
    async open({ runtime, namespace }) {
      const queues = rabbitmqQueues(open, { runtime, namespace })
      return { queues, close: queues.close }
    },
  }
}

function connectTo(address: string): ConnectAmqp {
  requireText('address of rabbitmq()', address, 2_048)
  const url = URL.canParse(address) ? new URL(address) : undefined
  if (url === undefined || !/^amqps?:$/.test(url.protocol)) {
    // Not shown: it may have a password.
    throw new InvalidArgumentError(
      'the address of rabbitmq() is no URL of RabbitMQ; expected amqp://…',
    )
  }
  return async (heartbeat) => {
    const withHeartbeat = new URL(url)
    withHeartbeat.searchParams.set('heartbeat', String(heartbeat))
    return (await loadAmqplib()).connect(withHeartbeat.href)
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
