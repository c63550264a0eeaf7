/** The binary codec: MessagePack, by the user's msgpackr. It carries bytes and dates as they are. */

import { errorMessage } from '../../../core/errors/describe-error.ts'
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { requireFunction } from '../../../core/options/arguments.ts'
import {
  isStackOverflow,
  nestingError,
  requireDepth,
  requireEncodedDepth,
} from '../../../core/values/nesting.ts'
import { type Codec, payloadFormat, withFormat } from './codec.ts'

/** The part of msgpackr that is used: the module, or a `Packr` without shared structures. */
export interface Packer {
  pack(value: unknown): Uint8Array
  unpack(bytes: Uint8Array): unknown
}

export const msgpackName = 'msgpack/1'

/**
 * Creates the MessagePack codec, which preserves bytes and dates. Pass the `msgpackr` module or a `Packr` without shared
 * structures, and give the result to `service` as `codec`.
 */
export function msgpack(packer: Packer): Codec {
  requireFunction('pack of the msgpackr given to msgpack()', packer?.pack)
  requireFunction('unpack of the msgpackr given to msgpack()', packer.unpack)
  const changed = changedCollections(packer)
  return {
    name: msgpackName,
    encode(value) {
      let bytes: Uint8Array
      try {
        bytes = withFormat(payloadFormat.msgpack, packer.pack(value))
      } catch (cause) {
        requireDepth('the value', value)
        const message = `MessagePack cannot carry the value: ${errorMessage(cause)}`
        throw new InvalidArgumentError(message, { cause })
      }
      requireEncodedDepth('the value', value, bytes)
      const damage = changed.length > 0 ? findDamage(value, changed, 0) : undefined
      if (damage === undefined) return bytes
      const { path, what, becomes } = damage
      const found = path === '' ? `is ${what}` : `has ${what} at ${path}`
      throw new InvalidArgumentError(
        `the value ${found}, which this packer turns into ${becomes}; convert it, or use the default codec`,
        { details: { path } },
      )
    },
    decode(bytes) {
      if (bytes[0] !== payloadFormat.msgpack) {
        throw new InvalidArgumentError('the payload is not MessagePack')
      }
      let value: unknown
      try {
        value = packer.unpack(bytes.subarray(1))
      } catch (error) {
        throw isStackOverflow(error) ? nestingError('the value') : error
      }
      requireEncodedDepth('the value', value, bytes)
      return value
    },
  }
}

interface Damage {
  readonly path: string
  readonly what: string
  readonly becomes: string
}

type Collection = MapConstructor | SetConstructor

/** With its default options, msgpackr gives a `Map` back as an object and a `Set` as an array. */
function changedCollections(packer: Packer): readonly Collection[] {
  const survives = (sample: object): boolean => {
    try {
      return packer.unpack(packer.pack(sample)) instanceof sample.constructor
    } catch {
      return true // `encode` reports a value that cannot be packed
    }
  }
  return [...(survives(new Map([['a', 1]])) ? [] : [Map]), ...(survives(new Set([1])) ? [] : [Set])]
}

/** A packer that allows cycles also carries both collections, so this only bounds the stack. */
const depthMax = 64

function findDamage(
  value: unknown,
  changed: readonly Collection[],
  depth: number,
): Damage | undefined {
  if (typeof value !== 'object' || value === null || depth > depthMax) return undefined
  if (ArrayBuffer.isView(value)) return undefined
  const kind = changed.find((type) => value instanceof type)
  if (kind !== undefined) {
    return { path: '', what: `a ${kind.name}`, becomes: kind === Map ? 'an object' : 'an array' }
  }
  for (const key of Array.isArray(value) ? value.keys() : Object.keys(value)) {
    const damage = findDamage(Reflect.get(value, key), changed, depth + 1)
    if (damage === undefined) continue
    return { ...damage, path: damage.path === '' ? `${key}` : `${key}.${damage.path}` }
  }
  return undefined
}
