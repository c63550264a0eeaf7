/**
 * Consumer groups over the `Consumer` of `@platformatic/kafka`. Its own retries are off: after a failure it keeps the old
 * coordinator, and it would repeat a rejected commit in the next generation.
 *
 * The library runs only the group protocol: join, sync and heartbeats. These requests are intercepted to call the
 * `ConsumerHooks` of `member.ts`, which can hold a join back until the handlers have returned. Records are read
 * elsewhere, and commits go through `createCoordinatorClient`.
 */
import { CapabilityMissingError, ClosedError } from '../../../core/errors/errors.ts'
import type { Metadata, PlatformaticClient } from '../platformatic-api.ts'
import { createLazyClient } from '../platformatic-client.ts'
import type { PlatformaticSource } from '../source.ts'
import { assignorNames, assignRanges } from './assignor.ts'
import type {
  ConsumerHooks,
  ConsumerSettings,
  CoordinatorClient,
  DescribedMember,
  GroupAddress,
  GroupClient,
  GroupConsumer,
} from './group-client.ts'

interface GroupJoinEvent {
  readonly memberId: string
  readonly generationId: number
  readonly isLeader: boolean
  readonly assignments: readonly { topic: string; partitions: number[] }[]
}

interface Consumer extends PlatformaticClient {
  groupId: string
  memberId: string | null
  generationId: number
  readonly topics: { track(topic: string): unknown }
  on<Payload>(event: string, listener: (payload: Payload) => void): unknown
  clearMetadata(): void
  findGroupCoordinator(): Promise<number>
  connectToBrokers(ids: number[]): Promise<ReadonlyMap<number, object>>
  joinGroup(options: object): Promise<unknown>
  leaveGroup(): Promise<void>
  commit(options: object): Promise<void>
  listCommittedOffsets(options: object): Promise<ReadonlyMap<string, readonly bigint[]>>
}

type Callback<Value = unknown> = (error: unknown, value?: Value) => void
/** Takes a connection, the fields of the request, and a callback. */
type Api = (...values: unknown[]) => void
type GetApi = (name: string, callback: Callback<Api>) => void
/** Runs in place of a request, which `send` sends. */
type Interceptor = (send: () => Promise<unknown>) => Promise<unknown>

interface Library {
  readonly Consumer: new (options: object) => Consumer
  /** The key of the method that subclasses use to look up a request. */
  readonly kGetApi?: symbol
  readonly describeGroupsV5: {
    readonly api: {
      async(...fields: unknown[]): Promise<{ groups: [{ members: DescribedMember[] }] }>
    }
  }
}

interface ConsumerHandle {
  readonly ready: Promise<Consumer>
  close(): void
}

type OpenConsumer = (
  address: GroupAddress,
  options?: object,
  interceptors?: [string, Interceptor][],
) => ConsumerHandle

/** Disables the library's timeouts, because the driver has its own. */
const noTimeoutMs = 2 ** 31 - 1

/** Wraps the consumer's lookup of requests, so that those with an interceptor run through it. */
function intercept(consumer: Consumer, key: symbol, interceptors: Map<string, Interceptor>): void {
  const getApi = (Reflect.get(consumer, key) as GetApi).bind(consumer)
  const intercepting: GetApi = (name, callback) =>
    getApi(name, (error, api) => {
      const interceptor = interceptors.get(name)
      if (api === undefined || interceptor === undefined) return callback(error, api)
      callback(null, (...values) => {
        const done = values.pop() as Callback
        const send = () =>
          new Promise((resolve, reject) => {
            api(...values, (failure: unknown, response: unknown) =>
              failure ? reject(failure) : resolve(response),
            )
          })
        interceptor(send).then((response) => done(null, response), done)
      })
    })
  Reflect.set(consumer, key, intercepting)
}

/** A partition without a leader fails the whole request in the library, and must not stop the other partitions. */
const ignoreOfflinePartitions: Interceptor = (send) =>
  send().catch((error: { response?: { topics: { errorCode: number }[] } }) => {
    if (error.response?.topics.every(({ errorCode }) => errorCode === 0)) return error.response
    throw error
  })

function partitionAssigner(
  _leader: string,
  members: ReadonlyMap<string, { topics: string[] }>,
  _topics: unknown,
  metadata: Metadata,
): object[] {
  const subscriptions = new Map([...members].map(([id, { topics }]) => [id, topics]))
  const count = (topic: string) => metadata.topics.get(topic)?.partitions.length ?? 0
  return [...assignRanges(subscriptions, count)].map(([memberId, assigned]) => ({
    memberId,
    assignments: new Map(
      [...assigned].map(([topic, partitions]) => [topic, { topic, partitions }]),
    ),
  }))
}

export function platformaticGroups(source: PlatformaticSource): GroupClient {
  const library = source.library as unknown as Library
  const { kGetApi } = library
  if (kGetApi === undefined) {
    throw new CapabilityMissingError(
      "this version of @platformatic/kafka cannot delay a rebalance; expected 1.35, or groups: 'records'",
    )
  }

  const open: OpenConsumer = ({ groupId }, options = {}, interceptors = []) => {
    const all = new Map([['Metadata', ignoreOfflinePartitions], ...interceptors])
    const consumers: Consumer[] = []
    const { client, close } = createLazyClient(source, (common) => {
      const limits = { requestTimeout: noTimeoutMs, metadataMaxAge: noTimeoutMs }
      const consumer = new library.Consumer({ ...common, ...limits, ...options, groupId: 'unset' })
      consumer.groupId = groupId // the constructor refuses spaces, which Kafka allows
      intercept(consumer, kGetApi, all)
      consumers.push(consumer)
      return consumer
    })
    return {
      ready: client(),
      close() {
        for (const consumer of consumers) {
          // Without an id, `leaveGroup` sends nothing and only ends the heartbeats, so it cannot fail.
          consumer.memberId = null
          consumer.leaveGroup().catch(() => {})
        }
        close()
      },
    }
  }

  return {
    consumer: (address, settings, hooks) => groupConsumer(open, address, settings, hooks),
    coordinator: (address) => createCoordinatorClient(library, open(address), address),
  }
}

function groupConsumer(
  open: OpenConsumer,
  address: GroupAddress,
  settings: ConsumerSettings,
  hooks: ConsumerHooks,
): GroupConsumer {
  const { topic } = address
  const { sessionMs, heartbeatMs } = settings
  let { memberId } = settings
  let running: Consumer | undefined
  let leaderId = ''
  let isClosed = false

  const join: Interceptor = async (send) => {
    await hooks.beforeJoin()
    if (isClosed) throw new ClosedError('the consumer was closed')
    running?.clearMetadata() // the leader assigns the partitions that exist now
    const response = (await send()) as { leader: string }
    leaderId = response.leader
    return response
  }
  const sync: Interceptor = (send) => {
    hooks.beforeSync()
    return send()
  }
  const heartbeat: Interceptor = (send) => {
    const response = send()
    hooks.heartbeat(response)
    return response
  }
  const options = {
    partitionAssigner,
    heartbeatInterval: heartbeatMs,
    sessionTimeout: sessionMs,
    rebalanceTimeout: sessionMs,
    protocols: assignorNames.map((name) => ({ name, version: 0, metadata: Buffer.alloc(0) })),
  }
  const opened = open(address, options, [
    ['JoinGroup', join],
    ['SyncGroup', sync],
    ['Heartbeat', heartbeat],
  ])

  async function start(consumer: Consumer): Promise<void> {
    if (isClosed) return
    running = consumer
    consumer.memberId = memberId ?? null
    consumer.topics.track(topic)
    consumer.on('error', hooks.failed)
    // Also for a heartbeat that found no connection, and so was never sent.
    consumer.on<{ error: unknown }>('consumer:heartbeat:error', ({ error }) =>
      hooks.heartbeat(Promise.reject(error)),
    )
    consumer.on<GroupJoinEvent>('consumer:group:join', ({ assignments, isLeader, ...generation }) =>
      hooks.assigned({
        ...generation,
        partitions: assignments.find((assignment) => assignment.topic === topic)?.partitions ?? [],
        partitionCount: isLeader
          ? consumer.currentMetadata?.topics.get(topic)?.partitions.length
          : undefined,
        leaderId,
        otherTopics: assignments
          .filter((assignment) => assignment.topic !== topic && assignment.partitions.length > 0)
          .map((assignment) => assignment.topic),
      }),
    )
    await consumer.joinGroup({})
  }
  opened.ready.then(start).catch(hooks.failed)

  return {
    memberId: () => (running === undefined ? memberId : (running.memberId ?? undefined)),
    async close() {
      if (running !== undefined) memberId = running.memberId ?? undefined
      running = undefined
      isClosed = true
      opened.close()
    },
  }
}

/** A consumer that never joins. It commits and leaves in the name of the one that has. */
function createCoordinatorClient(
  library: Library,
  { ready, close }: ConsumerHandle,
  { groupId, topic }: GroupAddress,
): CoordinatorClient {
  return {
    async committed(partitions) {
      const byTopic = await (await ready).listCommittedOffsets({ topics: [{ topic, partitions }] })
      const offsets = partitions.map(
        (partition) => [partition, Number(byTopic.get(topic)?.[partition] ?? -1)] as const,
      )
      return new Map(offsets.filter(([, offset]) => offset >= 0))
    },
    async commit({ memberId, generationId }, byPartition) {
      const offsets = [...byPartition].map(([partition, offset]) => ({
        topic,
        partition,
        offset: BigInt(offset),
        leaderEpoch: -1,
      }))
      await Object.assign(await ready, { memberId, generationId }).commit({ offsets })
    },
    async members() {
      const consumer = await ready
      const [connection] = (
        await consumer.connectToBrokers([await consumer.findGroupCoordinator()])
      ).values()
      if (connection === undefined) throw new Error('the coordinator is not among the brokers')
      const { groups } = await library.describeGroupsV5.api.async(connection, [groupId], false)
      return groups[0].members
    },
    leave: async (memberId) => Object.assign(await ready, { memberId }).leaveGroup(),
    close,
  }
}
