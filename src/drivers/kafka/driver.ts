/**
 * Apache Kafka as a driver for `holdfast()`: `logs: kafka('kafka://kafka-1:9092')`.
 */

import type { Driver } from '../../core/ports/driver.ts'
import { driverOutages } from '../shared/connection/outages.ts'
import { offsetLogStore } from '../shared/logs/offset-log.ts'
import { withKafkaGroups } from './groups/kafka-groups.ts'
import type { KafkaJs } from './kafkajs-client.ts'
import { kafkaLogs } from './logs.ts'
import { kafkaNames } from './names.ts'
import { checkKafkaOptionNames, type KafkaOptions, requireKafkaOptions } from './options.ts'
import { kafkaSource } from './source.ts'

/**
 * Creates a driver for topics on Apache Kafka. Consumer groups are Kafka's own with `groups: 'kafka'`, and otherwise kept in
 * the node's `records`. The driver opens its own connections and closes them when the node stops.
 * @param brokers A `kafka://` or `kafka+ssl://` URL or a list of `host:port`, which need the package
 * `@platformatic/kafka`. Or your `new Kafka(…)` of KafkaJS, with its own credentials.
 * @example
 * const shop = holdfast({ namespace: 'shop', logs: kafka('kafka://localhost:9092'), otherwise: postgres(pool) })
 */
export function kafka(
  brokers: string | readonly string[] | KafkaJs,
  options?: KafkaOptions,
): Driver<'logs'> {
  requireKafkaOptions(options)
  const load = kafkaSource(brokers, options)
  return {
    name: 'kafka',
    offers: { logs: true },
    async open(context) {
      checkKafkaOptionNames(context, options)
      const source = await load()
      const names = kafkaNames(context.namespace, options?.existing)
      const { outages, close: endReports } = driverOutages(context)
      const broker = kafkaLogs({ source, names, outages, retryForMs: options?.retryForMs }, context)
      const store = offsetLogStore(broker, context)
      const logs =
        options?.groups === 'kafka'
          ? withKafkaGroups(store, { source, names, broker, context })
          : store
      async function close(): Promise<void> {
        endReports()
        broker.close() // first, so that no member waits for a silent broker
        await logs.close()
      }
      return { logs, close }
    },
  }
}
