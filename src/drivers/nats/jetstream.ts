/**
 * `@nats-io/jetstream` on top of our client. The library accepts only connections of its own version, so it gets an
 * adapter with the three members that it uses for requests. Its version is pinned for that reason.
 */
import {
  JetStreamApiError,
  type JetStreamManager,
  jetstreamManager,
  type PubAck,
} from '@nats-io/jetstream'
import { ConfigurationError } from '../../core/errors/errors.ts'
import type { NatsClient } from './client.ts'
import type { NatsMessage, WireHeaders } from './connection.ts'
import { isNoResponders } from './errors.ts'

export interface JetStream {
  publish(
    subject: string,
    data: string | Uint8Array,
    headers: WireHeaders | undefined,
  ): Promise<PubAck>
  manager(domain: string | undefined): Promise<JetStreamManager>
}

export const apiPrefixOf = (domain: string | undefined): string =>
  domain === undefined ? '$JS.API' : `$JS.${domain}.API`

function adapter(request: NatsClient['request']): Parameters<typeof jetstreamManager>[0] {
  // The server refuses what it is too old for.
  const features = { get: () => ({ ok: true }) }
  return { options: {}, features, request } as unknown as Parameters<typeof jetstreamManager>[0]
}

const decoder = new TextDecoder()

function parseAck({ data }: NatsMessage): PubAck {
  const ack = JSON.parse(decoder.decode(data))
  if (ack.error) throw new JetStreamApiError(ack.error)
  if (!ack.stream) throw new Error('the reply is no acknowledgement of a stream')
  return ack
}

export function createJetStream(client: NatsClient): JetStream {
  const managers = new Map<string | undefined, Promise<JetStreamManager>>()

  /** In a cluster, other servers may have JetStream, and only be starting. */
  function throwExplained(error: unknown, domain: string | undefined): never {
    const info: { cluster?: string | undefined; jetstream?: boolean } | undefined =
      client.connection.info
    const isOff = info !== undefined && !info.jetstream && !info.cluster && domain === undefined
    if (!isOff || !isNoResponders(error)) throw error
    throw new ConfigurationError(
      'JetStream is not enabled on this NATS server; start it with -js, or give nats() the option domain',
      { cause: error },
    )
  }

  return {
    async publish(subject, data, headers) {
      await client.nextTick()
      return parseAck(await client.request(subject, data, { headers }))
    },
    manager(domain) {
      const cached = managers.get(domain)
      if (cached !== undefined) return cached
      const connection = adapter((subject, data) =>
        client
          .request(subject, data, { isWrite: false })
          .catch((error) => throwExplained(error, domain)),
      )
      const created = jetstreamManager(connection, {
        apiPrefix: apiPrefixOf(domain),
        checkAPI: false,
      })
      managers.set(domain, created)
      return created
    },
  }
}
