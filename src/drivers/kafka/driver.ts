/**
 * Apache Kafka as a driver for `holdfast()`: `logs: kafka('kafka://kafka-1:9092')`.
 */

import { InvalidArgumentError } from '../../errors.ts'
import type { Driver } from '../../ports/driver.ts'
import { optionNames } from '../../ports/options/option-names.ts'
import { driverOutages } from '../shared/connection/outages.ts'
import { serversOf } from '../shared/connection/servers.ts'
import { checkCredentialNames } from '../shared/credentials.ts'
import { offsetLogStore } from '../shared/logs/offset-log.ts'
import type { KafkaClient } from './client.ts'
import { type KafkaJs, kafkaJsClient } from './kafkajs-client.ts'
import { kafkaLogs } from './logs.ts'
import { type KafkaCredentials, platformaticClients } from './platformatic-client.ts'

const names = optionNames<KafkaCredentials>(
  { tls: true, user: true, password: true, mechanism: true },
  { ssl: 'tls', sasl: 'user', username: 'user' },
)

/**
 * Creates a driver for topics on Apache Kafka. Consumer groups are kept in the node's `records`. The driver opens its
 * own connections and closes them when the node stops.
 * @param brokers A `kafka://` or `kafka+ssl://` URL or a list of `host:port`, which need the package
 * `@platformatic/kafka`. Or your `new Kafka(…)` of KafkaJS, with its own credentials.
 * @example
 * const shop = holdfast({ namespace: 'shop', logs: kafka('kafka://localhost:9092'), otherwise: postgres(pool) })
 */
export function kafka(
  brokers: string | readonly string[] | KafkaJs,
  credentials?: KafkaCredentials,
): Driver<'logs'> {
  const load = clientsOf(brokers, credentials)
  return {
    name: 'kafka',
    offers: { logs: true },
    async open(context) {
      checkCredentialNames(context, 'kafka()', credentials, names)
      const newClient = await load()
      const { outages, close: endReports } = driverOutages(context)
      const broker = kafkaLogs(newClient, context, outages)
      const logs = offsetLogStore(broker, context)
      async function close(): Promise<void> {
        endReports()
        broker.close() // first, so that no member waits for a silent broker
        await logs.close()
      }
      return { logs, close }
    },
  }
}

const isKafkaJs = (given: unknown): given is KafkaJs =>
  typeof (given as KafkaJs | undefined)?.consumer === 'function'

function clientsOf(
  brokers: string | readonly string[] | KafkaJs,
  credentials: KafkaCredentials | undefined,
): () => Promise<() => KafkaClient> {
  if (typeof brokers === 'string') return clientsOfUrl(brokers, credentials)
  if (!isKafkaJs(brokers)) return platformaticClients(brokers, credentials)
  if (credentials === undefined) return async () => () => kafkaJsClient(brokers)
  throw new InvalidArgumentError(
    'kafka() got a client and credentials; expected them in new Kafka({ ssl, sasl })',
  )
}

function clientsOfUrl(
  given: string,
  extra: KafkaCredentials = {},
): () => Promise<() => KafkaClient> {
  const { url, addresses, credentials } = serversOf(given, extra, {
    driver: 'kafka()',
    schemes: ['kafka', 'kafka+ssl'],
    example: 'kafka://host-1:9092,host-2:9092, or kafka+ssl:// for TLS',
    parameters: ['mechanism'],
    portDefault: 9092,
  })
  const mechanism = url.query.get('mechanism')?.toUpperCase() as KafkaCredentials['mechanism']
  return platformaticClients(addresses, {
    ...(url.scheme === 'kafka+ssl' && { tls: true }),
    ...(mechanism && { mechanism }),
    // An `undefined` must not turn off what the URL asks for.
    ...Object.fromEntries(Object.entries(credentials).filter(([, value]) => value !== undefined)),
  })
}
