/**
 * Routes reads to the leaders of their partitions, and gives each request a time limit. After a failure the next request
 * gets a new client, since neither library leaves a paused broker by itself.
 */

import { ClosedError, UnavailableError } from '../../core/errors/errors.ts'
import type { Timers } from '../../core/runtime/clock.ts'
import { processHold } from '../../core/runtime/lifecycle/process-hold.ts'
import { sleep } from '../../core/runtime/sleep.ts'
import { awaitResponse } from '../shared/response-timeout.ts'
import {
  isKafkaError,
  isTimeout,
  type KafkaBroker,
  type KafkaClient,
  kafkaError,
  responseTimeoutMs,
  type TopicAccess,
  type TopicMetadata,
} from './client.ts'

type LeaderRequest<Reply> = (
  broker: KafkaBroker,
  partitions: readonly number[],
) => Promise<ReadonlyMap<number, Reply>>

/** All requests must be safe to repeat. */
export interface KafkaCluster {
  request<Reply>(
    access: TopicAccess,
    request: (client: KafkaClient) => Promise<Reply>,
  ): Promise<Reply>
  /** Fetches metadata without using the cache. */
  metadata(topic: string): Promise<TopicMetadata>
  /** All partitions, in one list for each leader. */
  byLeader(topic: string): Promise<readonly (readonly number[])[]>
  /** Sends one request to each leader and merges the responses. */
  read<Reply>(
    access: TopicAccess,
    partitions: readonly number[],
    request: LeaderRequest<Reply>,
  ): Promise<ReadonlyMap<number, Reply>>
  close(): void
}

interface Session {
  readonly client: KafkaClient
  readonly topics: Map<string, TopicMetadata>
  requests: number
}

export const outOfRange: RegExp = /OFFSET_OUT_OF_RANGE/
const permanentErrors = /OFFSET_OUT_OF_RANGE|UNKNOWN_TOPIC|TOPIC_ALREADY_EXISTS/

function groupByLeader({ leaders }: TopicMetadata, partitions: readonly number[]): number[][] {
  const ids = new Set(partitions.map((partition) => leaders.get(partition)))
  return [...ids].map((id) => partitions.filter((partition) => leaders.get(partition) === id))
}

/** @param retryDelaysMs The delays cover a change of leader. Callers report and retry longer outages. */
export function kafkaCluster(
  newClient: () => KafkaClient,
  timers: Timers,
  retryDelaysMs: readonly number[] = [20, 200, 800],
): KafkaCluster {
  const sessions = new Set<Session>()
  let current: Session | undefined
  let isClosed = false
  const hold = processHold(timers)

  /** A client that is replaced first finishes its other requests: their brokers may be healthy. */
  async function inSession<Reply>(work: (session: Session) => Promise<Reply>): Promise<Reply> {
    if (isClosed) throw new ClosedError('the logs were closed')
    current ??= { client: newClient(), topics: new Map(), requests: 0 }
    const session = current
    sessions.add(session)
    session.requests += 1
    hold.begin()
    try {
      return await work(session)
    } catch (error) {
      const isHealthy = isKafkaError(error, /OFFSET_OUT_OF_RANGE|AUTHORIZATION_FAILED/)
      if (current === session && !isHealthy) current = undefined
      throw error
    } finally {
      session.requests -= 1
      hold.end()
      if (session !== current && session.requests === 0) {
        sessions.delete(session)
        session.client.close()
      }
    }
  }

  async function withRetries<Reply>(work: (session: Session) => Promise<Reply>): Promise<Reply> {
    for (const pauseMs of retryDelaysMs) {
      try {
        return await inSession(work)
      } catch (error) {
        const isRetriable =
          error instanceof UnavailableError && !isKafkaError(error, permanentErrors)
        if (!isRetriable || isTimeout(error) || isClosed) throw error
      }
      await sleep(timers, pauseMs)
    }
    return inSession(work)
  }

  const withTimeout = <Reply>(access: TopicAccess, response: Promise<Reply>): Promise<Reply> =>
    awaitResponse(timers, responseTimeoutMs, response, () => {}).catch((cause: unknown) => {
      throw kafkaError(cause, 0, access)
    })

  async function refresh({ client, topics }: Session, topic: string): Promise<TopicMetadata> {
    const metadata = await withTimeout({ topic, right: 'Describe' }, client.metadata(topic))
    topics.set(topic, metadata)
    return metadata
  }
  const metadata = (topic: string) => withRetries((session) => refresh(session, topic))

  return {
    metadata,
    request: (access, request) => withRetries(({ client }) => withTimeout(access, request(client))),
    async byLeader(topic) {
      const current = await metadata(topic)
      return groupByLeader(current, [...current.leaders.keys()])
    },
    read: (access, partitions, request) =>
      withRetries(async (session) => {
        const { topic } = access
        let cached = session.topics.get(topic)
        if (cached === undefined || partitions.some((partition) => !cached?.leaders.has(partition)))
          cached = await refresh(session, topic)
        const { leaders } = cached
        const responses = groupByLeader(cached, partitions).map(async (list) => {
          const leader = leaders.get(list[0] ?? 0) ?? -1
          if (leader < 0)
            throw new UnavailableError(`partition ${list[0]} of "${topic}" has no leader in Kafka`)
          const broker = await withTimeout(access, session.client.broker(leader))
          return withTimeout(access, request(broker, list))
        })
        return new Map((await Promise.all(responses)).flatMap((response) => [...response]))
      }),
    close() {
      isClosed = true
      current = undefined
      for (const { client } of sessions) client.close()
    },
  }
}
