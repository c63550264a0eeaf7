/**
 * Names in Kafka. The log `orders` of the namespace `shop` is the topic `shop.orders`, and its group `billing` has the id
 * `shop.orders.billing`, unless the option `existing` names others. These names are formats.
 */
import { InvalidArgumentError } from '../../core/errors/errors.ts'
import { escapeName } from '../shared/names.ts'
import { type KafkaOptions, topicLengthMax } from './options.ts'

export interface KafkaNames {
  /** @throws {InvalidArgumentError} the name is too long for Kafka. */
  topic(log: string): string
  groupId(log: string, group: string): string
  isExisting(log: string): boolean
  /** Whether `existing` names group ids for it, as for a takeover. */
  hasNamedGroups(log: string): boolean
}

export function kafkaNames(namespace: string, existing: KafkaOptions['existing'] = {}): KafkaNames {
  const mapped = new Map(
    Object.entries(existing).map(([log, entry]) => {
      const { topic, groups = {} } = typeof entry === 'string' ? { topic: entry } : entry
      return [log, { topic, groups: new Map(Object.entries(groups)) }]
    }),
  )
  const defaultName = (log: string): string =>
    [namespace, ...log.split('.')].map(escapeName).join('.')
  return {
    topic(log) {
      const topic = mapped.get(log)?.topic ?? defaultName(log)
      if (topic.length <= topicLengthMax) return topic
      throw new InvalidArgumentError(
        `"${log}" needs a topic name of ${topic.length} characters in Kafka; expected at most ${topicLengthMax}`,
      )
    },
    groupId: (log, group) =>
      mapped.get(log)?.groups.get(group) ?? `${defaultName(log)}.${escapeName(group)}`,
    isExisting: (log) => mapped.has(log),
    hasNamedGroups: (log) => (mapped.get(log)?.groups.size ?? 0) > 0,
  }
}
