/**
 * The envelope of a message between peers: format, group, sender and receiver. Without TLS, the node's secrets encrypt and
 * authenticate it. That does not prevent replays.
 */
import { CorruptDataError } from '../../errors/errors.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import { formatVersion, toPeer } from './address-book.ts'
import type { Peer } from './types.ts'

export interface EnvelopeCodec<Message> {
  /** @param to a process; empty for any process at that address. */
  encode(from: Peer, to: string, message: Message, requestsStream?: boolean): Uint8Array
  /**
   * @returns `undefined` if the message is for a previous user of this address.
   * @throws if it cannot be read.
   */
  decode(bytes: Uint8Array): DecodedEnvelope<Message> | undefined
}

export interface DecodedEnvelope<Message> {
  readonly from: Peer
  readonly message: Message
  /** The sender gets no datagrams from this process. */
  readonly requestsStream: boolean
}

const encoder = new TextEncoder()
const decoder = new TextDecoder()
const place = ['peer']

export function createEnvelopeCodec<Message>(
  node: HoldfastNode,
  group: string,
): EnvelopeCodec<Message> {
  const { encryption, endpoint, runtime } = node
  const isSecured = endpoint.tls !== undefined
  return {
    encode({ process, incarnation, address }, to, message, requestsStream) {
      const text = JSON.stringify([
        formatVersion,
        group,
        to,
        process,
        incarnation,
        address,
        message,
        ...(requestsStream ? [true] : []),
      ])
      return encoder.encode(isSecured ? text : encryption.encrypt(text, place))
    },
    decode(bytes) {
      const text = decoder.decode(bytes)
      const [format, senderGroup, to, process, incarnation, address, message, streamFlag] =
        JSON.parse(isSecured ? text : encryption.decrypt(text, place)) as unknown[]
      const from = toPeer(process, incarnation, address)
      if (format !== formatVersion || from === undefined) {
        throw new CorruptDataError(`expected a message of format ${formatVersion} with its sender`)
      }
      const isOurs = senderGroup === group && (to === '' || to === runtime.identity.process)
      return isOurs
        ? { from, message: message as Message, requestsStream: streamFlag === true }
        : undefined
    },
  }
}
