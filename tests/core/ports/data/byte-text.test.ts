import { describe, expect, it } from 'vitest'
import { bytesOfText, nullBody, textOfBytes } from '../../../../src/core/ports/data/byte-text.ts'

const utf8 = (text) => new TextEncoder().encode(text)

describe('bytes as text', () => {
  it.each(['', '{"a":1}', 'Grüße 🙂', '\ufeff{}'])('keeps the text %j readable', (text) => {
    expect(textOfBytes(utf8(text))).toBe(text)
    expect(bytesOfText(text)).toEqual(utf8(text))
  })

  it.each([
    ['a Java Long', Uint8Array.of(0, 0, 0, 0, 0, 0, 0, 42)],
    ['invalid UTF-8', Uint8Array.of(0xff, 0xfe, 0x41)],
    ['an encoded surrogate', Uint8Array.of(0xed, 0xa0, 0x80)],
    ['text that looks encoded', utf8('holdfast-base64:QUJD')],
    ['text that looks like no body', utf8(nullBody)],
    ['300 kB', Uint8Array.from({ length: 300_000 }, (_, index) => index * 7)],
  ])('gives %s back unchanged, from text that every store accepts', (_, bytes) => {
    const text = textOfBytes(bytes)
    expect(text.isWellFormed() && !text.includes('\0') && text !== nullBody).toBe(true)
    expect(Buffer.compare(bytesOfText(text), bytes)).toBe(0)
  })
})
