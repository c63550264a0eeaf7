/**
 * What consumer groups need of a client library. Its consumer runs the group protocol: join, sync and heartbeat. Neither
 * library waits for running handlers before it rejoins, so each adapter holds the join request back (`beforeJoin`).
 */

import { errorMessage } from '../../../core/errors/describe-error.ts'
import {
  ConfigurationError,
  isHoldfastError,
  OutcomeUnknownError,
  outcomeOf,
} from '../../../core/errors/errors.ts'
import { isKafkaError, kafkaError } from '../client.ts'

/** Methods throw the library's errors, and have no deadlines. */
export interface GroupClient {
  /** Starts a consumer that joins the group and stays in it. It fetches no records and commits nothing. */
  consumer(address: GroupAddress, settings: ConsumerSettings, hooks: ConsumerHooks): GroupConsumer
  /** On a connection of its own, because a join blocks the consumer's until the rebalance ends. */
  coordinator(address: GroupAddress): CoordinatorClient
}

export interface GroupAddress {
  readonly groupId: string
  readonly topic: string
}

export interface ConsumerSettings {
  /** Also the rebalance timeout. */
  readonly sessionMs: number
  readonly heartbeatMs: number
  /** The member id of the consumer that this one replaces. Without it, the group would wait for the old session to time out. */
  readonly memberId: string | undefined
}

export interface ConsumerHooks {
  /** Delays the join request, after which others may get this member's partitions. Never rejects. */
  beforeJoin(): Promise<void>
  /** Kafka starts the member's session no earlier than this. */
  beforeSync(): void
  assigned(assignment: Assignment): void
  /** Called when a heartbeat is sent. */
  heartbeat(response: Promise<unknown>): void
  /** The consumer has given up. */
  failed(error: unknown): void
}

/** Kafka rejects the commits of an earlier generation. */
export interface Generation {
  readonly memberId: string
  readonly generationId: number
}

export interface Assignment extends Generation {
  readonly partitions: readonly number[]
  /** Only for the group's leader: how many partitions of the topic it has assigned. */
  readonly partitionCount: number | undefined
  readonly leaderId: string
  /** Topics of which the leader has assigned partitions, although this member does not subscribe to them. */
  readonly otherTopics: readonly string[]
}

export interface GroupConsumer {
  memberId(): string | undefined
  /**
   * Ends requests and hooks at once, without leaving the group.
   * @returns resolves when `memberId` is final, which can take until a rebalance ends. Never rejects.
   */
  close(): Promise<void>
}

/** By partition: the offset of the next record to handle. */
export type GroupOffsets = ReadonlyMap<number, number>

export interface DescribedMember {
  readonly memberId: string
  /** The encoded subscription. It is empty during a rebalance. */
  readonly memberMetadata: Uint8Array
}

export interface CoordinatorClient {
  /** Leaves out partitions without a committed offset. */
  committed(partitions: readonly number[]): Promise<GroupOffsets>
  /** One call at a time. */
  commit(generation: Generation, offsets: GroupOffsets): Promise<void>
  members(): Promise<readonly DescribedMember[]>
  leave(memberId: string): Promise<void>
  close(): void
}

/** Whether the group has removed this member or moved to a new generation. */
export const isExpelled = (error: unknown): boolean =>
  isKafkaError(error, /UNKNOWN_MEMBER_ID|ILLEGAL_GENERATION|STALE_MEMBER_EPOCH|FENCED_MEMBER/)

export const isRebalancing = (error: unknown): boolean =>
  isKafkaError(error, /REBALANCE_IN_PROGRESS/)

/** Another broker coordinates the group now, or will soon. */
export const hasCoordinatorMoved = (error: unknown): boolean =>
  isKafkaError(error, /NOT_COORDINATOR|COORDINATOR_NOT_AVAILABLE|LOAD_IN_PROGRESS|CoordinatorNotF/)

function explainRefusal(cause: unknown, { groupId, topic }: GroupAddress): string | undefined {
  const reasons: readonly (readonly [RegExp, string])[] = [
    [/GROUP_AUTHORIZATION/, `the user needs the right Read on the group "${groupId}"`],
    [/TOPIC_AUTHORIZATION/, `the user needs the right Read on the topic "${topic}"`],
    [
      /INVALID_SESSION_TIMEOUT/,
      "ttlMs must lie between the broker's group.min.session.timeout.ms and group.max.session.timeout.ms",
    ],
    [
      /INCONSISTENT_GROUP_PROTOCOL/,
      'its other members offer neither the range nor the round-robin assignor; stop them first',
    ],
    [/GROUP_MAX_SIZE/, "it has as many members as the broker's group.max.size allows"],
  ]
  return reasons.find(([names]) => isKafkaError(cause, names))?.[1]
}

/** @param isWrite the request may have changed something. */
export function groupError(cause: unknown, address: GroupAddress, isWrite = false): Error {
  if (isHoldfastError(cause)) return cause
  const { groupId } = address
  const reason = explainRefusal(cause, address)
  if (reason !== undefined)
    return new ConfigurationError(`Kafka refuses the group "${groupId}": ${reason}`, { cause })
  const error = kafkaError(cause, 0)
  if (!isWrite || outcomeOf(error) === 'invalid') return error
  return new OutcomeUnknownError(
    `the offsets of the group "${groupId}" may have been committed: ${errorMessage(error)}`,
    { cause },
  )
}
