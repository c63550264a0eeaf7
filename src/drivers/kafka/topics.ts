/**
 * Creates and configures Holdfast's topics. Topics named in the option `existing` are only inspected.
 */
import { CapabilityMissingError, ConfigurationError } from '../../core/errors/errors.ts'
import type { DriverContext } from '../../core/ports/driver.ts'
import type { LogShape } from '../../core/ports/log-store.ts'
import { sleep } from '../../core/runtime/sleep.ts'
import { logDefaults, requireRetention } from '../shared/logs/log-arguments.ts'
import { defaultReplicas, isKafkaError, latest, type TopicConfigs, unknownTopic } from './client.ts'
import type { KafkaCluster } from './cluster.ts'
import type { KafkaNames } from './names.ts'
import { offsetsAt } from './reading/pages.ts'

export interface KafkaTopics {
  declare(log: string, settings: Partial<LogShape>): Promise<LogShape>
  /** `undefined` if the user may not read the settings of the topic. */
  batchBytesMax(topic: string): number | undefined
}

/** The port's largest values stand for "no limit". */
const unlimited = { retainMs: 315_576_000_000, lengthMax: 1_000_000_000 }
/** The brokers learn of a change one after the other. */
const propagationErrors = /UNKNOWN_TOPIC|LEADER|OFFSET_NOT_AVAILABLE/
const propagationTimeoutMs = 10_000

/** The cluster has too few brokers, or its operator prescribes another number. */
const replicasRefused = /INVALID_REPLICATION_FACTOR|POLICY_VIOLATION/

/** Such an election loses acknowledged messages. It is not set at creation, because some services forbid naming it. */
const uncleanElections = 'unclean.leader.election.enable'

/** Kafka removes whole segments, so a segment must not stay open for longer than its records are kept. */
const retention = (retainMs: number): TopicConfigs => ({
  'retention.ms': String(retainMs),
  'segment.ms': String(Math.min(retainMs, logDefaults.retainMs)),
})

export function kafkaTopics(
  cluster: KafkaCluster,
  names: KafkaNames,
  { runtime, namespace, observer }: DriverContext,
): KafkaTopics {
  const { clock, timers } = runtime
  const batchBytes = new Map<string, number>()
  const compared = new Set<string>()

  /**
   * The replication factors to try, in order. Kafka's default is 1 on a cluster of any size. Three is tried also while two brokers
   * run, because Kafka counts those that are restarting.
   */
  async function replicaChoices(topic: string): Promise<readonly number[]> {
    const access = { topic, right: 'Describe' }
    const brokers = await cluster.request(access, (client) => client.countBrokers(topic))
    if (brokers < 2) return [defaultReplicas]
    // Few users may read these, and some services hide them. Two replicas could then be fewer than the default.
    const configs = await cluster
      .request(access, (client) => client.brokerConfigs(topic))
      .catch((): TopicConfigs => ({}))
    const byDefault = Number(configs['default.replication.factor'] ?? 2)
    return [...[3, 2].filter((replicas) => replicas > byDefault), defaultReplicas]
  }

  /**
   * Checks first, because a user may be allowed to use a topic but not to create it.
   * @returns Whether the topic is new.
   */
  async function createIfMissing(topic: string, settings: Partial<LogShape>): Promise<boolean> {
    const { partitions = logDefaults.partitions, retainMs = logDefaults.retainMs } = settings
    const configs = {
      ...retention(retainMs),
      'cleanup.policy': 'delete',
      'message.timestamp.type': 'LogAppendTime',
    }
    try {
      await cluster.metadata(topic)
      return false
    } catch (missing) {
      if (!isKafkaError(missing, unknownTopic)) throw missing
    }
    for (const replicas of await replicaChoices(topic)) {
      try {
        await cluster.request({ topic, right: 'Create' }, (client) =>
          client.create(topic, partitions, replicas, configs),
        )
        break
      } catch (error) {
        if (isKafkaError(error, /TOPIC_ALREADY_EXISTS/)) break
        if (replicas === defaultReplicas || !isKafkaError(error, replicasRefused)) throw error
      }
    }
    return true
  }

  /** @param needsConfigs otherwise the usual permissions of a producer or consumer are enough. */
  async function describe(topic: string, needsConfigs: boolean) {
    const { leaders } = await cluster.metadata(topic)
    const configs = await cluster
      .request({ topic, right: 'DescribeConfigs' }, (client) => client.configs(topic))
      .catch((error: unknown): TopicConfigs => {
        if (needsConfigs || !isKafkaError(error, /AUTHORIZATION_FAILED/)) throw error
        return {}
      })
    const bytesMax = Number(configs['max.message.bytes'])
    if (bytesMax > 0) batchBytes.set(topic, bytesMax)
    const retainMs = Number(configs['retention.ms'] ?? -1)
    const shape = { partitions: leaders.size, ...unlimited, ...(retainMs < 0 ? {} : { retainMs }) }
    const isCompacted = configs['cleanup.policy']?.includes('compact') === true
    return { shape, isCompacted, electsUnclean: configs[uncleanElections] === 'true' }
  }

  /** Polls until the change has reached the brokers. */
  async function awaitPropagation<Result>(
    request: () => Promise<Result>,
    isPropagated = (_: Result) => true,
  ) {
    const endMs = clock.monotonicMs() + propagationTimeoutMs
    while (clock.monotonicMs() < endMs) {
      try {
        const result = await request()
        if (isPropagated(result)) return result
      } catch (error) {
        if (!isKafkaError(error, propagationErrors)) throw error
      }
      await sleep(timers, 100)
    }
    return request()
  }

  async function declareExisting(log: string, settings: Partial<LogShape>): Promise<LogShape> {
    const topic = names.topic(log)
    const { shape } = await describe(topic, false).catch((cause: unknown) => {
      if (!isKafkaError(cause, unknownTopic)) throw cause
      throw new ConfigurationError(
        `Kafka has no topic "${topic}", which existing.${log} of kafka() names; create it, or correct the name`,
        { cause },
      )
    })
    requireRetention(`the existing topic "${topic}"`, settings, shape.retainMs)
    return shape
  }

  /** Users expect `order_events` to be `shop.order_events`, where other programs may write. */
  async function warnOfUnescaped(log: string, escaped: string): Promise<void> {
    const plain = `${namespace}.${log}`
    if (plain === escaped || !/^[\w.-]+$/.test(plain) || compared.has(log)) return
    compared.add(log)
    // A topic that is missing, or that this user may not see, needs no warning.
    const result = await cluster.metadata(plain).catch(() => undefined)
    if (result !== undefined) observer.event('topicNameEscaped', { topic: log, escaped, plain })
  }

  async function declareOwn(log: string, settings: Partial<LogShape>): Promise<LogShape> {
    const topic = names.topic(log)
    const isNew = await createIfMissing(topic, settings)
    await warnOfUnescaped(log, topic)
    const { shape, isCompacted, electsUnclean } = await awaitPropagation(async () => {
      // Each leader must serve its partitions.
      if (isNew) await offsetsAt(cluster, topic, (await cluster.byLeader(topic)).flat(), latest)
      return describe(topic, settings.retainMs !== undefined)
    })
    if (isCompacted) {
      throw new CapabilityMissingError(
        `the topic "${topic}" is compacted, which drops entries unread; expected cleanup.policy=delete, or the topic in the option existing of kafka()`,
      )
    }
    if (electsUnclean) {
      await cluster.request({ topic, right: 'AlterConfigs' }, (client) =>
        client.configure(topic, { [uncleanElections]: 'false' }),
      )
      // KafkaJS's next change would restore what it reads.
      await awaitPropagation(
        () => describe(topic, true),
        (result) => !result.electsUnclean,
      )
    }
    const { retainMs = shape.retainMs } = settings
    if (retainMs === shape.retainMs) return shape
    await cluster.request({ topic, right: 'AlterConfigs' }, (client) =>
      client.configure(topic, retention(retainMs)),
    )
    const changed = await awaitPropagation(
      () => describe(topic, true),
      (result) => result.shape.retainMs === retainMs,
    )
    return changed.shape
  }

  return {
    async declare(log, settings) {
      if (settings.lengthMax === undefined)
        return names.isExisting(log) ? declareExisting(log, settings) : declareOwn(log, settings)
      throw new CapabilityMissingError(
        'Kafka does not offer lengthMax; set retention.bytes of the topic',
      )
    },
    batchBytesMax: (topic) => batchBytes.get(topic),
  }
}
