/**
 * The id of a topic, which tells it from a deleted one of the same name. KafkaJS stops at version 6 of the Metadata request,
 * and ids came with version 10, so this file encodes that request for a connection of KafkaJS.
 */
import { Buffer } from 'node:buffer'

export interface RawBroker {
  /** By API key. */
  readonly versions: Readonly<Record<number, { readonly maxVersion: number } | undefined>>
  readonly connectionPool: { send(exchange: object): Promise<unknown> }
}

const metadata = { apiKey: 3, apiVersion: 10, apiName: 'Metadata' }
const idBytes = 16
const noTags = 0

function encodeRequest(topic: string): Buffer {
  const name = Buffer.from(topic)
  // Compact lengths are varints of the length plus one. A name has at most 249 bytes.
  const length = name.length + 1
  const varint = length < 128 ? [length] : [(length & 127) | 128, length >> 7]
  const oneTopic = [2, ...Buffer.alloc(idBytes), ...varint, ...name, noTags]
  const createsTopic = 0
  const listsClusterRights = 0
  const listsTopicRights = 0
  // The first byte completes the header, of which KafkaJS writes an older version.
  return Buffer.of(noTags, ...oneTopic, createsTopic, listsClusterRights, listsTopicRights, noTags)
}

function decodeId(response: Buffer): string | undefined {
  let at = 0
  const skip = (bytes: number): void => {
    at += bytes
  }
  function varint(): number {
    const byte = response.readUInt8(at++)
    return byte < 128 ? byte : (byte & 127) + 128 * varint()
  }
  const skipString = (): void => skip(Math.max(0, varint() - 1))
  function skipTags(): void {
    for (let count = varint(); count > 0; count -= 1) {
      varint()
      skip(varint())
    }
  }
  skipTags()
  skip(4) // throttle time
  for (let brokers = varint() - 1; brokers > 0; brokers -= 1) {
    skip(4) // id
    skipString() // host
    skip(4) // port
    skipString() // rack
    skipTags()
  }
  skipString() // cluster id
  skip(4) // controller id
  varint() // one topic
  skip(2) // error code; with an error, the id is zero
  skipString() // name
  const hex = response.toString('hex', at, at + idBytes)
  // As `@platformatic/kafka` writes it, so that a group can change its client.
  return /^0+$/.test(hex) ? undefined : hex.replace(/(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-')
}

/** @returns `undefined` if the broker has no ids, or lacks the topic. */
export async function readTopicId(broker: RawBroker, topic: string): Promise<string | undefined> {
  if ((broker.versions[metadata.apiKey]?.maxVersion ?? 0) < metadata.apiVersion) return undefined
  const buffer = encodeRequest(topic)
  const response = await broker.connectionPool.send({
    request: { ...metadata, encode: () => ({ buf: buffer, buffer }) },
    response: { decode: (bytes: Buffer) => bytes, parse: (bytes: Buffer) => bytes },
  })
  return decodeId(response as Buffer)
}
