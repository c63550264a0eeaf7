/**
 * Apache Kafka as a driver for `holdfast()`: `logs: kafka(['kafka-1:9092'])`.
 */
import { InvalidArgumentError } from '../../errors.ts'
import type { Driver } from '../../ports/driver.ts'
import { offsetLogStore } from '../shared/logs/offset-log.ts'
import type { KafkaClient } from './client.ts'
import { type KafkaJs, kafkaJsClient } from './kafkajs-client.ts'
import { kafkaLogs } from './logs.ts'
import { type KafkaCredentials, platformaticClients } from './platformatic-client.ts'

/**
 * Logs on Kafka. It opens connections of its own, and closes them with the node.
 * @param brokers addresses, for the `@platformatic/kafka` that is installed beside this package; or your `new Kafka(…)`
 * of KafkaJS, which brings its own credentials.
 */
export function kafka(
  brokers: readonly string[] | KafkaJs,
  credentials?: KafkaCredentials,
): Driver<'logs'> {
  const load = clientsOf(brokers, credentials)
  return {
    name: 'kafka',
    offers: { logs: true },
    async open(context) {
      const broker = kafkaLogs(await load(), context)
      const logs = offsetLogStore(broker, context)
      async function close(): Promise<void> {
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
  brokers: readonly string[] | KafkaJs,
  credentials: KafkaCredentials | undefined,
): () => Promise<() => KafkaClient> {
  if (!isKafkaJs(brokers)) return platformaticClients(brokers, credentials)
  if (credentials === undefined) return async () => () => kafkaJsClient(brokers)
  throw new InvalidArgumentError(
    'kafka() got a client and credentials; expected them in new Kafka({ ssl, sasl })',
  )
}
