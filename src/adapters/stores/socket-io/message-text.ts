/**
 * Socket.IO's messages as JSON, with binary values in base64. A marker tells these from strings.
 */
const marker = '\u0001'
const markerInJson = '\\u0001'

export function encodeMessage(message: object): string {
  return JSON.stringify(message, function (this: Record<string, unknown>, key, value: unknown) {
    // `value` is the result of `toJSON`, which a Buffer has.
    const original = this[key]
    const view = original instanceof ArrayBuffer ? new Uint8Array(original) : original
    if (ArrayBuffer.isView(view)) {
      const bytes = Buffer.from(view.buffer, view.byteOffset, view.byteLength)
      return marker + bytes.toString('base64')
    }
    return typeof value === 'string' && value.startsWith(marker) ? marker + value : value
  })
}

export function decodeMessages<Message>(text: string): readonly Message[] {
  if (!text.includes(markerInJson)) return JSON.parse(text)
  return JSON.parse(text, (_, value: unknown) => {
    if (typeof value !== 'string' || !value.startsWith(marker)) return value
    return value[1] === marker ? value.slice(1) : Buffer.from(value.slice(1), 'base64')
  })
}
