/**
 * Request routing: finds the leaders of partitions, and gives each request a time limit. After a failure the next request
 * gets a new client, since neither library leaves a paused broker by itself.
 */

import { ClosedError, UnavailableError } from '../../errors.ts'
import type { Timers } from '../../runtime/clock.ts'
import { answerWithin } from '../shared/answer-within.ts'
import { processHold } from '../shared/connection/process-hold.ts'
import {
  brokerTimeoutMs,
  isKafkaError,
  type KafkaBroker,
  type KafkaClient,
  kafkaError,
  type TopicMetadata,
} from './client.ts'

type LeaderRequest<Answer> = (
  broker: KafkaBroker,
  partitions: readonly number[],
) => Promise<ReadonlyMap<number, Answer>>

export interface KafkaCluster {
  /** For requests that are safe to repeat. */
  ask<Answer>(request: (client: KafkaClient) => Promise<Answer>): Promise<Answer>
  /** The partitions, in one list for each leader. Default: all. */
  byLeader(topic: string, partitions?: readonly number[]): Promise<readonly (readonly number[])[]>
  /** Asks each leader once, and merges the answers. */
  read<Answer>(
    topic: string,
    partitions: readonly number[],
    request: LeaderRequest<Answer>,
  ): Promise<ReadonlyMap<number, Answer>>
  /** For one list of `byLeader`. A failure after the connection was made is an unknown outcome. */
  write<Answer>(
    topic: string,
    partitions: readonly number[],
    request: LeaderRequest<Answer>,
  ): Promise<ReadonlyMap<number, Answer>>
  close(): void
}

interface Session {
  readonly client: KafkaClient
  readonly topics: Map<string, TopicMetadata>
  requests: number
}

const answerWithinMs = brokerTimeoutMs + 2_000
export const outOfRange: RegExp = /OFFSET_OUT_OF_RANGE/

export function kafkaCluster(newClient: () => KafkaClient, timers: Timers): KafkaCluster {
  const sessions = new Set<Session>()
  let current: Session | undefined
  let isClosed = false
  const hold = processHold(timers)

  /** A client that is replaced first finishes its other requests: their brokers may be healthy. */
  async function inSession<Answer>(work: (session: Session) => Promise<Answer>): Promise<Answer> {
    if (isClosed) throw new ClosedError('the logs were closed')
    current ??= { client: newClient(), topics: new Map(), requests: 0 }
    const session = current
    sessions.add(session)
    session.requests += 1
    hold.begin()
    try {
      return await work(session)
    } catch (error) {
      if (current === session && !isKafkaError(error, outOfRange)) current = undefined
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

  const answered = <Answer>(answer: Promise<Answer>, written = 0): Promise<Answer> =>
    answerWithin(timers, answerWithinMs, answer, () => {}).catch((cause: unknown) => {
      throw kafkaError(cause, written)
    })

  async function leadersOf(
    { client, topics }: Session,
    topic: string,
  ): Promise<TopicMetadata['leaders']> {
    const metadata = topics.get(topic) ?? (await answered(client.metadata(topic)))
    topics.set(topic, metadata)
    return metadata.leaders
  }

  const askLeader = <Answer>(
    topic: string,
    partitions: readonly number[],
    request: LeaderRequest<Answer>,
    written: number,
  ) =>
    inSession(async (session) => {
      const leader = (await leadersOf(session, topic)).get(partitions[0] ?? 0) ?? -1
      if (leader < 0)
        throw new UnavailableError(
          `partition ${partitions[0]} of "${topic}" has no leader in Kafka`,
        )
      const broker = await answered(session.client.broker(leader))
      return answered(request(broker, partitions), written)
    })

  const byLeader: KafkaCluster['byLeader'] = (topic, partitions) =>
    inSession(async (session) => {
      const leaders = await leadersOf(session, topic)
      const all = partitions ?? [...leaders.keys()]
      const ids = new Set(all.map((partition) => leaders.get(partition)))
      return [...ids].map((id) => all.filter((partition) => leaders.get(partition) === id))
    })

  return {
    byLeader,
    ask: (request) => inSession(({ client }) => answered(request(client))),
    async read(topic, partitions, request) {
      const lists = await byLeader(topic, partitions)
      const answers = await Promise.all(lists.map((list) => askLeader(topic, list, request, 0)))
      return new Map(answers.flatMap((answer) => [...answer]))
    },
    write: (topic, partitions, request) => askLeader(topic, partitions, request, partitions.length),
    close() {
      isClosed = true
      current = undefined
      for (const { client } of sessions) client.close()
    },
  }
}
