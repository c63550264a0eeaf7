/**
 * A notification topic is a fixed-size hash of a name, because topics are limited to 200 characters, while names can be longer
 * and hold any character. A collision only causes a spurious notification, which listeners must tolerate anyway.
 */

/** FNV-1a over UTF-16 units, twice with different starts: 64 bits in 16 hex digits. */
export function hashTopic(kind: string, namespace: string, name: string): string {
  const text = `${namespace}\n${name}`
  return `${kind}:${hash(text, 0x811c9dc5)}${hash(text, 0x050c5d1f)}`
}

function hash(text: string, start: number): string {
  let value = start
  for (let index = 0; index < text.length; index += 1) {
    value = Math.imul(value ^ text.charCodeAt(index), 0x01000193)
  }
  return (value >>> 0).toString(16).padStart(8, '0')
}
