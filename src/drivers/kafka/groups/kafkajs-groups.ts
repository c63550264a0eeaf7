/**
 * Consumer groups on the user's KafkaJS 2.2, whose consumer runs with its topic paused. KafkaJS passes its internal cluster to
 * each partition assigner, and the driver intercepts coordinator requests on that object.
 *
 * KafkaJS thus runs only the group protocol: join, sync and heartbeats. The intercepted requests call the
 * `ConsumerHooks` of `member.ts`, which can hold a join back until the handlers have returned. Records are read
 * elsewhere, and commits go through `createCoordinatorClient`.
 */
import { CapabilityMissingError } from '../../../core/errors/errors.ts'
import { isKafkaError } from '../client.ts'
import type { KafkaJs } from '../kafkajs-client.ts'
import {
  assignorNames,
  assignRanges,
  encodeAssignment,
  encodeSubscription,
  subscribedTopics,
} from './assignor.ts'
import type {
  ConsumerHooks,
  ConsumerSettings,
  CoordinatorClient,
  DescribedMember,
  Generation,
  GroupAddress,
  GroupClient,
  GroupConsumer,
} from './group-client.ts'

interface Consumer {
  readonly events: Readonly<Record<'GROUP_JOIN' | 'CRASH' | 'RECEIVED_UNSUBSCRIBED_TOPICS', string>>
  on<Payload>(event: string, listener: (event: { payload: Payload }) => void): unknown
  connect(): Promise<void>
  subscribe(options: { topics: string[] }): Promise<void>
  run(options: object): Promise<void>
  pause(topics: { topic: string }[]): void
  stop(): Promise<void>
}

interface Cluster {
  connect(): Promise<void>
  disconnect(): Promise<void>
  addMultipleTargetTopics(topics: string[]): Promise<void>
  findTopicPartitionMetadata(topic: string): readonly unknown[]
  findGroupCoordinator(which: { groupId: string }): Promise<Broker>
  getNodeIds(): string[]
  findBroker(which: { nodeId: string }): Promise<Broker>
}

interface Broker {
  isConnected(): boolean
  findGroupCoordinator(request: object): Promise<unknown>
  joinGroup(request: { memberId: string }): Promise<Generation>
  syncGroup(request: Generation): Promise<unknown>
  heartbeat(request: object): Promise<unknown>
  leaveGroup(request: object): Promise<unknown>
  offsetCommit(request: object): Promise<unknown>
  offsetFetch(
    request: object,
  ): Promise<{ responses: { partitions: { partition: number; offset: string }[] }[] }>
  describeGroups(request: object): Promise<{ groups: [{ members: DescribedMember[] }] }>
}

interface GroupJoinEvent {
  readonly isLeader: boolean
  readonly leaderId: string
  readonly memberAssignment: Readonly<Record<string, number[]>>
}

/** A paused consumer sleeps this long between its checks for a due heartbeat. */
const idleMs = 100
/** The member watches for added partitions itself. KafkaJS would rejoin once for each broker. */
const metadataMaxAge = 2 ** 31 - 1

const assigner = (name: string, cluster: Cluster): object => ({
  name,
  version: 0,
  protocol: ({ topics }: { topics: string[] }) => ({ name, metadata: encodeSubscription(topics) }),
  async assign({ members }: { members: { memberId: string; memberMetadata: Uint8Array }[] }) {
    const subscriptions = new Map(
      members.map((member) => [member.memberId, subscribedTopics(member.memberMetadata)]),
    )
    await cluster.addMultipleTargetTopics([...subscriptions.values()].flat())
    const count = (topic: string) => cluster.findTopicPartitionMetadata(topic).length
    return [...assignRanges(subscriptions, count)].map(([memberId, partitions]) => ({
      memberId,
      memberAssignment: encodeAssignment(partitions),
    }))
  },
})

function createConsumer(kafka: KafkaJs, options: object): { consumer: Consumer; cluster: Cluster } {
  let cluster: Cluster | undefined
  const partitionAssigners = assignorNames.map((name) => (context: { cluster: Cluster }) => {
    cluster = context.cluster
    return assigner(name, context.cluster)
  })
  const all = { ...options, partitionAssigners, metadataMaxAge, allowAutoTopicCreation: false }
  const consumer = kafka.consumer(all as never) as Consumer
  if (cluster !== undefined) return { consumer, cluster }
  throw new CapabilityMissingError(
    "this client of Kafka cannot delay a rebalance; expected KafkaJS 2.2 itself, or kafka(['host:port'])",
  )
}

/** A connection that fails to close is not used again either. */
const disconnect = (cluster: Cluster): void => void cluster.disconnect().catch(() => {})

/** KafkaJS discards the brokers' errors when it finds no coordinator. Repeating the lookup reveals whether access was denied. */
function coordinatorFinder(cluster: Cluster): Cluster['findGroupCoordinator'] {
  const find = cluster.findGroupCoordinator.bind(cluster)
  return async (which) => {
    try {
      return await find(which)
    } catch (error) {
      if (!isKafkaError(error, /GroupCoordinatorNotFound/)) throw error
      const lookUpAt = async (nodeId: string) =>
        (await cluster.findBroker({ nodeId })).findGroupCoordinator({
          ...which,
          coordinatorType: 0,
        })
      await Promise.any(cluster.getNodeIds().map(lookUpAt))
      throw error
    }
  }
}

export function kafkaJsGroups(kafka: KafkaJs): GroupClient {
  return {
    consumer: (address, settings, hooks) => groupConsumer(kafka, address, settings, hooks),
    coordinator: (address) =>
      createCoordinatorClient(createConsumer(kafka, address).cluster, address),
  }
}

function groupConsumer(
  kafka: KafkaJs,
  { groupId, topic }: GroupAddress,
  settings: ConsumerSettings,
  hooks: ConsumerHooks,
): GroupConsumer {
  const { sessionMs, heartbeatMs } = settings
  const { consumer, cluster } = createConsumer(kafka, {
    groupId,
    heartbeatInterval: heartbeatMs,
    maxWaitTimeInMs: idleMs,
    sessionTimeout: sessionMs,
    rebalanceTimeout: sessionMs,
    retry: { retries: 5, restartOnFailure: async () => false },
  })
  let { memberId } = settings
  /** From the last sync. KafkaJS's event of the assignment lacks the generation id. */
  let generation: Generation | undefined
  let joining: Promise<unknown> = Promise.resolve()
  /** The joins that have begun and have no response yet. */
  let joins = 0
  let otherTopics: readonly string[] = []
  let isClosed = false

  /** KafkaJS cannot abort a join and logs any error as a crash, so the requests of a closed consumer never settle. */
  async function whileOpen<Value>(step: Promise<Value>): Promise<Value> {
    await Promise.allSettled([step])
    if (!isClosed) return step
    disconnect(cluster)
    return new Promise(() => {})
  }

  async function join(broker: Broker, request: object): Promise<Generation> {
    try {
      const response = await broker.joinGroup({ ...request, memberId: memberId ?? '' })
      memberId = response.memberId
      return response
    } catch (error) {
      if (isKafkaError(error, /UNKNOWN_MEMBER_ID/)) memberId = undefined
      throw error
    } finally {
      joins -= 1
    }
  }

  const intercept = (broker: Broker): Partial<Broker> => ({
    isConnected: () => broker.isConnected(),
    offsetFetch: (request) => whileOpen(broker.offsetFetch(request)),
    async joinGroup(request) {
      joins += 1
      await whileOpen(hooks.beforeJoin())
      const response = join(broker, request)
      joining = response
      return whileOpen(response)
    },
    syncGroup(request) {
      generation = { memberId: request.memberId, generationId: request.generationId }
      otherTopics = []
      hooks.beforeSync()
      return whileOpen(broker.syncGroup(request))
    },
    async heartbeat(request) {
      if (isClosed) return
      const response = broker.heartbeat(request)
      hooks.heartbeat(response)
      await whileOpen(response)
    },
    // KafkaJS leaves when it crashes, while handlers may still run.
    async leaveGroup() {},
  })
  const find = coordinatorFinder(cluster)
  cluster.findGroupCoordinator = async (which) => intercept(await whileOpen(find(which))) as Broker

  consumer.on<{ error: unknown }>(consumer.events.CRASH, ({ payload }) =>
    hooks.failed(payload.error),
  )
  // KafkaJS removes them from the assignment that it announces.
  consumer.on<{ topicsNotSubscribed: string[] }>(
    consumer.events.RECEIVED_UNSUBSCRIBED_TOPICS,
    ({ payload }) => {
      otherTopics = payload.topicsNotSubscribed
    },
  )
  consumer.on<GroupJoinEvent>(consumer.events.GROUP_JOIN, ({ payload }) => {
    // Each of its fetchers can start a join, and the last one counts.
    if (joins > 0 || generation === undefined) return
    const count = cluster.findTopicPartitionMetadata(topic).length
    hooks.assigned({
      ...generation,
      partitions: payload.memberAssignment[topic] ?? [],
      partitionCount: payload.isLeader ? count : undefined,
      leaderId: payload.leaderId,
      otherTopics,
    })
  })

  async function start(): Promise<void> {
    await whileOpen(consumer.connect())
    await whileOpen(consumer.subscribe({ topics: [topic] }))
    const running = consumer.run({ autoCommit: false })
    consumer.pause([{ topic }])
    await running
  }
  start().catch(hooks.failed)

  return {
    memberId: () => memberId,
    async close() {
      isClosed = true
      const end = () => disconnect(cluster)
      void consumer.stop().then(end, end)
      // The member id arrives with the response to the first join.
      if (memberId === undefined) await Promise.allSettled([joining])
      end()
    },
  }
}

/** The consumer's `commitOffsets` would use whatever generation is current, and resolves without committing after a crash. */
function createCoordinatorClient(
  cluster: Cluster,
  { groupId, topic }: GroupAddress,
): CoordinatorClient {
  let lookup: Promise<Broker> | undefined
  let isClosed = false

  async function find(): Promise<Broker> {
    try {
      await cluster.connect()
      await cluster.addMultipleTargetTopics([topic])
      return await coordinatorFinder(cluster)({ groupId })
    } finally {
      if (isClosed) disconnect(cluster) // KafkaJS cannot abort an attempt to connect
    }
  }
  async function coordinator(): Promise<Broker> {
    lookup ??= find()
    const broker = await lookup
    if (isClosed) throw new Error('the client was closed')
    return broker
  }

  return {
    async committed(numbers) {
      const topics = [{ topic, partitions: numbers.map((partition) => ({ partition })) }]
      const { responses } = await (await coordinator()).offsetFetch({ groupId, topics })
      const withOffsets = responses[0]?.partitions.filter(({ offset }) => Number(offset) >= 0)
      return new Map(withOffsets?.map(({ partition, offset }) => [partition, Number(offset)]))
    },
    async commit({ memberId, generationId }, offsets) {
      const partitions = [...offsets].map(([partition, at]) => ({ partition, offset: String(at) }))
      await (await coordinator()).offsetCommit({
        groupId,
        memberId,
        groupGenerationId: generationId,
        topics: [{ topic, partitions }],
      })
    },
    async members() {
      const { groups } = await (await coordinator()).describeGroups({ groupIds: [groupId] })
      return groups[0].members
    },
    async leave(memberId) {
      await (await coordinator()).leaveGroup({ groupId, memberId })
    },
    close() {
      isClosed = true
      disconnect(cluster)
    },
  }
}
