/**
 * Codecs for messages that are not JSON: Avro, Protobuf, text or raw bytes. Queues and topics accept them as `codec`.
 */

/** Turns payloads into the bytes of a message body, and back. `null` is sent without a body, and never reaches it. */
export interface ByteCodec<Value = unknown> {
  /** Sent as the header `content-type`, unless the message has its own. */
  readonly contentType?: string
  /** If it fails, `send` fails and nothing is stored. */
  serialize(value: Value): Uint8Array | Promise<Uint8Array>
  /**
   * If it throws, the message becomes a dead letter at once. If its promise rejects, the message is retried, because a
   * schema registry may be unavailable.
   * @param bytes a `Buffer`.
   */
  deserialize(bytes: Uint8Array): Value | Promise<Value>
}

export const isByteCodec = (codec: unknown): codec is ByteCodec =>
  typeof (codec as ByteCodec | undefined)?.serialize === 'function' &&
  typeof (codec as ByteCodec).deserialize === 'function'
