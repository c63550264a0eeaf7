/**
 * The partition that Kafka's Java producer picks for a key: 32-bit MurmurHash2 with its seed, without the sign bit.
 */

const seed = 0x9747b28c
const factor = 0x5bd1e995

export function javaPartition(key: Buffer, partitions: number): number {
  const rest = key.length % 4
  const whole = key.length - rest
  let hash = seed ^ key.length
  for (let at = 0; at < whole; at += 4) {
    const word = Math.imul(key.readInt32LE(at), factor)
    hash = Math.imul(hash, factor) ^ Math.imul(word ^ (word >>> 24), factor)
  }
  if (rest > 0) hash = Math.imul(hash ^ key.readUIntLE(whole, rest), factor)
  hash = Math.imul(hash ^ (hash >>> 13), factor)
  return ((hash ^ (hash >>> 15)) & 0x7fffffff) % partitions
}
