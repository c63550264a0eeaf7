/** 32 bits for tables in memory, where a collision costs a miss and nothing else. */
export function hashKey(key: string): number {
  let hash = 0
  for (let index = 0; index < key.length; index += 1)
    hash = Math.imul(hash ^ key.charCodeAt(index), 0x5bd1e995)
  return hash ^ (hash >>> 15)
}
