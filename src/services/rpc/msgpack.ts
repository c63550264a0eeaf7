/** The binary codec: MessagePack, by the user's msgpackr. It carries bytes and dates as they are. */
import { InvalidArgumentError } from '../../errors.ts'
import { requireFunction } from '../../ports/arguments.ts'
import { type Codec, payloadFormat, withFormat } from './codec.ts'

/** The part of msgpackr that is used: the module, or a `Packr` without shared structures. */
export interface Packer {
  pack(value: unknown): Uint8Array
  unpack(bytes: Uint8Array): unknown
}

export const msgpackName = 'msgpack/1'

export function msgpack(packer: Packer): Codec {
  requireFunction('pack of the msgpackr given to msgpack()', packer?.pack)
  requireFunction('unpack of the msgpackr given to msgpack()', packer.unpack)
  return {
    name: msgpackName,
    encode(value) {
      try {
        return withFormat(payloadFormat.msgpack, packer.pack(value))
      } catch (cause) {
        throw new InvalidArgumentError('MessagePack cannot carry the value', { cause })
      }
    },
    decode(bytes) {
      if (bytes[0] !== payloadFormat.msgpack) {
        throw new InvalidArgumentError('the payload is not MessagePack')
      }
      return packer.unpack(bytes.subarray(1))
    },
  }
}
