/**
 * Randomness from the system's cryptographic generator. Stream labels matter only to the simulator, and are ignored here.
 */
import { randomFillSync } from 'node:crypto'
import { InvalidArgumentError } from '../../errors/errors.ts'
import type { RandomSource } from '../random.ts'

const lengthMax = 65_536
const idBytes = 16

export function nodeRandom(): RandomSource {
  // One call to the system serves many fractions.
  const pool = new Uint32Array(512)
  let left = 0
  // Ids are pooled too. Each lock needs one, and a system call would be half of the lock's cost.
  const ids = Buffer.alloc(256 * idBytes)
  let nextId = ids.length

  return {
    fraction() {
      if (left === 0) {
        randomFillSync(pool)
        left = pool.length
      }
      left -= 2
      // 53 bits are what a number holds, so the result stays below 1.
      const high = (pool[left] ?? 0) >>> 5
      const low = (pool[left + 1] ?? 0) >>> 6
      return (high * 2 ** 26 + low) / 2 ** 53
    },
    bytes(_stream, length) {
      if (!(Number.isSafeInteger(length) && length >= 0 && length <= lengthMax)) {
        throw new InvalidArgumentError(`length is ${length}; expected 0 to ${lengthMax}`)
      }
      return randomFillSync(new Uint8Array(length))
    },
    id() {
      if (nextId === ids.length) {
        randomFillSync(ids)
        nextId = 0
      }
      nextId += idBytes
      return ids.toString('hex', nextId - idBytes, nextId)
    },
  }
}
