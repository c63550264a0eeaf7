/**
 * Bytes as text. Stores keep the body, key and headers of a message as text, and brokers keep bytes. Valid UTF-8 is stored
 * as it is, and anything else in Base64 behind a prefix, so every engine can hold any message.
 */

const prefix = 'holdfast-base64:'

/** The body of a message that has none, such as a tombstone in Kafka. Handlers get `null`. No bytes give this text. */
export const nullBody = 'holdfast-base64:-'

const strictDecoder = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true })
const encoder = new TextEncoder()

/** Whether the text stands for bytes that are not text. */
export const isBinary = (text: string): boolean => text.startsWith(prefix)

/** `bytesOfText` gives the same bytes back. The result has no NUL and no lone surrogate. */
export function textOfBytes(bytes: Uint8Array): string {
  const text = bytes.includes(0) ? undefined : tryDecodeUtf8(bytes)
  return text !== undefined && !isBinary(text) ? text : base64TextOf(bytes)
}

/** Encodes bytes in the prefixed Base64 form, even if they are valid text. */
export function base64TextOf(bytes: Uint8Array): string {
  return prefix + bytes.toBase64()
}

/** The bytes that `textOfBytes` was given. Any other text gives its UTF-8. */
export function bytesOfText(text: string): Uint8Array {
  const bytes = isBinary(text) ? tryDecodeBase64(text.slice(prefix.length)) : undefined
  return bytes ?? encoder.encode(text)
}

function tryDecodeUtf8(bytes: Uint8Array): string | undefined {
  try {
    return strictDecoder.decode(bytes)
  } catch {
    return undefined // not text
  }
}

function tryDecodeBase64(text: string): Uint8Array | undefined {
  try {
    return Uint8Array.fromBase64(text)
  } catch {
    return undefined // text that only begins with the prefix
  }
}
