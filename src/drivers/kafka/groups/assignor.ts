/**
 * The partition assignor, which the group's leader runs. The libraries' own ignore what other members subscribe to, and
 * each is known under one name only, which would keep us out of a group with members of another client.
 */

/**
 * The assignor names of Java and librdkafka, `@platformatic/kafka`, and KafkaJS. Members accept any assignment under these
 * names.
 */
export const assignorNames: readonly string[] = ['range', 'roundrobin', 'RoundRobinAssigner']

/** Partitions by topic. */
export type MemberPartitions = Map<string, number[]>

/**
 * Gives each subscriber of a topic a range of its partitions, as Kafka's range assignor does.
 * @param subscriptions the topics of each member.
 */
export function assignRanges(
  subscriptions: ReadonlyMap<string, readonly string[]>,
  partitionCount: (topic: string) => number,
): Map<string, MemberPartitions> {
  const members = [...subscriptions.keys()].sort()
  const assigned = new Map(members.map((id): [string, MemberPartitions] => [id, new Map()]))
  for (const topic of new Set([...subscriptions.values()].flat())) {
    const subscribers = members.filter((id) => subscriptions.get(id)?.includes(topic))
    const count = partitionCount(topic)
    let next = 0
    for (const [index, id] of subscribers.entries()) {
      const length = Math.ceil((count - next) / (subscribers.length - index))
      const range = Array.from({ length }, (_, offset) => next + offset)
      if (length > 0) assigned.get(id)?.set(topic, range)
      next += length
    }
  }
  return assigned
}

// KafkaJS leaves the encoding to a custom assigner, and its helpers cannot be reached from a client object.
// The formats are version 0 of Kafka's ConsumerProtocolSubscription and ConsumerProtocolAssignment.

function encodeInt(value: number, bytes: 2 | 4): Buffer {
  const buffer = Buffer.alloc(bytes)
  buffer.writeIntBE(value, 0, bytes)
  return buffer
}
const encodeString = (value: string): Buffer =>
  Buffer.concat([encodeInt(Buffer.byteLength(value), 2), Buffer.from(value)])
const encodeArray = (items: readonly Buffer[]): Buffer =>
  Buffer.concat([encodeInt(items.length, 4), ...items])
/** The version, the content, and no user data. */
const encodeMessage = (content: Buffer): Buffer =>
  Buffer.concat([encodeInt(0, 2), content, encodeInt(0, 4)])

export const encodeSubscription = (topics: readonly string[]): Buffer =>
  encodeMessage(encodeArray(topics.map(encodeString)))

export function encodeAssignment(assigned: MemberPartitions): Buffer {
  const topics = [...assigned].map(([topic, partitions]) =>
    Buffer.concat([
      encodeString(topic),
      encodeArray(partitions.map((partition) => encodeInt(partition, 4))),
    ]),
  )
  return encodeMessage(encodeArray(topics))
}

/** Reads every version, because later ones only append fields. @returns nothing for other bytes. */
export function subscribedTopics(subscription: Uint8Array): string[] {
  const bytes = Buffer.from(subscription)
  const count = bytes.length < 6 ? 0 : bytes.readInt32BE(2)
  const topics: string[] = []
  for (let at = 6; topics.length < count;) {
    const end = at + 2 + (at + 2 > bytes.length ? 0 : bytes.readUInt16BE(at))
    if (end > bytes.length) return []
    topics.push(bytes.toString('utf8', at + 2, end))
    at = end
  }
  return topics
}
