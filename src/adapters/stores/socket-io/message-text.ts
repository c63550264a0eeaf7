/**
 * Socket.IO's messages as JSON, with binary values in base64. A marker tells these from strings.
 */
import { requireDepth } from '../../../core/values/nesting.ts'

const marker = '\u0001'
const markerInJson = '\\u0001'

export function encodeMessage(message: object): string {
  requireDepth('a message of Socket.IO', message)
  const copies = new Map<object, object>()
  return JSON.stringify(message, (_, value: unknown) => {
    if (typeof value === 'string') return value.startsWith(marker) ? marker + value : value
    if (typeof value !== 'object' || value === null) return value
    const view = value instanceof ArrayBuffer ? new Uint8Array(value) : value
    if (ArrayBuffer.isView(view))
      return marker + Buffer.from(view.buffer, view.byteOffset, view.byteLength).toString('base64')
    if (!Object.values(value).some(Buffer.isBuffer)) return value
    // The same copy each time, so that `stringify` still detects a cycle.
    if (!copies.has(value)) copies.set(value, withoutBuffers(value))
    return copies.get(value)
  })
}

/** The `toJSON` of a Buffer runs before the replacer, and builds an array with a number for each byte. */
function withoutBuffers(holder: object): object {
  const toView = (member: unknown): unknown =>
    Buffer.isBuffer(member)
      ? new Uint8Array(member.buffer, member.byteOffset, member.byteLength)
      : member
  return Array.isArray(holder)
    ? holder.map(toView)
    : Object.fromEntries(Object.entries(holder).map(([key, member]) => [key, toView(member)]))
}

export function decodeMessages<Message>(text: string): readonly Message[] {
  if (!text.includes(markerInJson)) return JSON.parse(text)
  return JSON.parse(text, (_, value: unknown) => {
    if (typeof value !== 'string' || !value.startsWith(marker)) return value
    return value[1] === marker ? value.slice(1) : Buffer.from(value.slice(1), 'base64')
  })
}
